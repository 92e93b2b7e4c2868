// Package ctxerr reports why a context has ended, without passing one call's result off as another's.
//
// A context's cause is often the error of another call: errgroup.WithContext cancels a group with its first error. If
// the cancelled calls wrapped that cause, they would match ErrNotFound for a key that exists, or a program's
// "insufficient funds" for a payment that has committed. So this module uses Cause instead of context.Cause, which
// internal/testing/archtest checks.
package ctxerr

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// Cause returns nil until ctx ends, and then an error that matches ctx.Err(). The cause appears only in its text.
func Cause(ctx context.Context) error {
	ended := ctx.Err()
	if ended == nil {
		return nil
	}
	return hide(context.Cause(ctx), ended)
}

// OwnCause is Cause for a context that the caller has derived from parent, and that it cancels with its own failures.
// It returns such a failure unchanged.
func OwnCause(ctx, parent context.Context) error {
	if !SameCause(ctx, parent) {
		return context.Cause(ctx)
	}
	return Cause(ctx)
}

// SameCause reports whether two contexts have the very same cause, as when one has ended because the other has.
func SameCause(a, b context.Context) bool { return same(context.Cause(a), context.Cause(b)) }

// Filter is for the error of a program's function, which may wrap context.Cause(ctx), as the errors of net/http do.
// Filter hides such an error as Cause does. It returns any other error unchanged.
func Filter(ctx context.Context, err error) error {
	ended := ctx.Err()
	if err == nil || ended == nil {
		return err
	}
	cause := context.Cause(ctx)
	if same(cause, ended) || !contains(err, cause) {
		return err
	}
	return hide(err, ended)
}

// Caused reports whether ctx has ended, and err wraps its error. The error of a function must pass Filter first.
func Caused(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ctx.Err())
}

func hide(cause, ended error) error {
	if same(cause, ended) {
		return ended
	}
	if already, ok := cause.(*endedError); ok && same(already.ended, ended) { //nolint:errorlint // only the outermost
		return already
	}
	return &endedError{cause: cause, ended: ended}
}

// endedError is the error of a context that has ended with a cause.
type endedError struct{ cause, ended error }

// Error says that the context has ended, because the cause may read like the call's own result.
func (e *endedError) Error() string { return fmt.Sprintf("%v, caused by: %v", e.ended, e.cause) }

// Unwrap returns the context's error.
func (e *endedError) Unwrap() error { return e.ended }

// Is matches other results of Cause for the same cause. A context that is cancelled with context.DeadlineExceeded
// itself has timed out: that is how the deadlines of package env end.
func (e *endedError) Is(target error) bool {
	if other, ok := target.(*endedError); ok {
		return same(e.cause, other.cause)
	}
	return same(target, context.DeadlineExceeded) && same(e.cause, target)
}

// contains reports whether err is target, or wraps it. Unlike errors.Is, it also finds values that are not comparable.
func contains(err, target error) bool {
	var wrapped []error
	switch wrapper := err.(type) { //nolint:errorlint // it walks the tree itself
	case interface{ Unwrap() error }:
		wrapped = []error{wrapper.Unwrap()}
	case interface{ Unwrap() []error }:
		wrapped = wrapper.Unwrap()
	}
	return same(err, target) || slices.ContainsFunc(wrapped, func(inner error) bool { return contains(inner, target) })
}

// same is a == b. For values that are not comparable, such as slices of errors, it compares the types and the texts.
func same(a, b error) bool {
	if a == nil || b == nil || reflect.ValueOf(a).Comparable() {
		return a == b //nolint:errorlint // the exact value
	}
	return reflect.TypeOf(a) == reflect.TypeOf(b) && a.Error() == b.Error()
}
