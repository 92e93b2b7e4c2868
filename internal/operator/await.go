package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
)

// The interval between two attempts of Poll is a fifth of the time waited so far, within these bounds: every attempt connects to
// the nodes again.
const (
	pollInterval    = 20 * time.Millisecond
	pollIntervalMax = 250 * time.Millisecond
)

// probeTimeout is the short timeout for each attempt of a polling loop, so that a paused process does not stall the loop.
const probeTimeout = 500 * time.Millisecond

// AwaitHealthy waits until all replicas of every group serve and have caught up. If ctx ends first, the error says
// what was missing.
func AwaitHealthy(ctx context.Context, groups []Group, dial ...grpc.DialOption) error {
	return Poll(ctx, func() error {
		if assessment := Assess(Survey(ctx, groups, dial...)); assessment.Health != Healthy {
			return errors.New(assessment.Sentence)
		}
		return nil
	})
}

// AwaitPrimary waits until a replica of a group serves as primary, and returns it.
func AwaitPrimary(ctx context.Context, group Group, dial ...grpc.DialOption) (replica uint32, err error) {
	err = Poll(ctx, func() error {
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		health := Assess(Survey(limited, []Group{group}, dial...)).Groups[0]
		if replica = health.Primary; replica == 0 {
			return fmt.Errorf("operator: %s has no serving primary", health.name())
		}
		return nil
	})
	return replica, err
}

// Final wraps an error that Poll must not retry.
type Final struct{ Err error }

// Error returns the text of the wrapped error.
func (f Final) Error() string { return f.Err.Error() }

// Unwrap returns the wrapped error.
func (f Final) Unwrap() error { return f.Err }

// Poll repeats a function, with backoff, until it succeeds, returns a Final, or ctx ends. In the last case it returns
// the context's error and the last error that the context did not cause.
func Poll(ctx context.Context, try func() error) error {
	start := time.Now()
	var last error
	for {
		err := try()
		var final Final
		if err == nil || errors.As(err, &final) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-time.After(min(max(time.Since(start)/5, pollInterval), pollIntervalMax)):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		}
	}
}
