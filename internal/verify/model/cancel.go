package model

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/recipes/lease"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

// Some calls are cancelled as in an errgroup, with the error of another call as the cause. The workload reads their
// errors as the guide tells a program to. If one matched its cause, the model would see an absent key that exists, or
// miss a commit.

// limitCall returns a context with a random timeout, which may also be cancelled soon.
func (w *Workload) limitCall(parent context.Context) (_ context.Context, stop func()) {
	if w.load != nil && w.load.NoFaults {
		return parent, func() {}
	}
	timeoutMax := pick(w, 300*time.Millisecond, 3*time.Second, 3*time.Second)
	limited, release := context.WithTimeout(parent, w.between(time.Millisecond, timeoutMax))
	ctx, cancel := w.cancelSometimes(limited)
	return ctx, func() {
		cancel()
		release()
	}
}

// cancelSometimes returns a context that may be cancelled soon.
func (w *Workload) cancelSometimes(parent context.Context) (_ context.Context, stop func()) {
	if w.below(5) > 0 {
		return parent, func() {}
	}
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(w.between(0, pick(w, 15*time.Millisecond, 150*time.Millisecond)), func() {
		w.Count("calls cancelled with a cause")
		cancel(w.chooseCause())
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

func (w *Workload) chooseCause() error {
	if last := w.lastError.Load(); last != nil && w.below(2) == 0 {
		return *last
	}
	return pick(w, clerk.ErrNotFound, clerk.ErrBounds, clerk.ErrOverloaded, clerk.ErrUnavailable, table.ErrDuplicate,
		tree.ErrNotFound, lease.ErrHeld, error(&clerk.AbortedError{}), error(&clerk.ConditionError{}))
}

// unknownOutcome returns the transaction whose outcome an error leaves open, or false if the error promises that the
// call had no effect. Like a program, it lets the specific errors take precedence.
func unknownOutcome(err error) (*clerk.UnknownError, bool) {
	unknown, isUnknown := errors.AsType[*clerk.UnknownError](err)
	return unknown, isUnknown && matching(err, clerk.ErrNotFound, clerk.ErrCondition, clerk.ErrBounds,
		clerk.ErrOverloaded, clerk.ErrUnavailable, clerk.ErrAborted) == nil
}
