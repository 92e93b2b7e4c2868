// Package ctxerr reports why a context has ended, without passing one call's result off as another's.
//
// A context's cause is often the error of another call: errgroup.WithContext cancels a group with its first error. If
// the cancelled calls wrapped that cause, they would match ErrNotFound for a key that exists, or ErrAborted for a
// transaction that has committed. So this module uses Cause instead of context.Cause, which internal/testutil/archtest checks.
//
// An error belongs to this module if its type does. That includes the values of package sentinel.
package ctxerr

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Cause returns nil until ctx ends, and then an error with the text of its cause. For errors.Is and errors.As, that
// error matches ctx.Err() and the program's own errors in the cause, but none of this module's.
func Cause(ctx context.Context) error {
	ended := ctx.Err()
	if ended == nil {
		return nil
	}
	return filter(context.Cause(ctx), ended)
}

// OwnCause is Cause for a context that the caller has derived from parent, and that it cancels with its own failures.
// It returns such a failure unchanged.
func OwnCause(ctx, parent context.Context) error {
	if cause := context.Cause(ctx); !same(cause, context.Cause(parent)) {
		return cause
	}
	return Cause(ctx)
}

// Filter is for the error of a program's function, which may wrap context.Cause(ctx), as the errors of net/http do. If
// that exposes an error of this module, Filter hides it as Cause does. It returns any other error unchanged.
func Filter(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	if !contains(context.Cause(ctx), isOurs) || !wrapsCause(ctx, err) {
		return err
	}
	return filter(err, ctx.Err())
}

// Caused reports whether ctx has ended, and err wraps its error or its cause.
func Caused(ctx context.Context, err error) bool {
	return ctx.Err() != nil && (errors.Is(err, ctx.Err()) || wrapsCause(ctx, err))
}

func wrapsCause(ctx context.Context, err error) bool {
	cause := context.Cause(ctx)
	return contains(err, func(part error) bool { return same(part, cause) })
}

func filter(cause, ended error) error {
	if same(cause, ended) {
		return ended
	}
	if already, ok := cause.(*filteredError); ok && same(already.ended, ended) { //nolint:errorlint // only the outermost
		return already
	}
	return &filteredError{cause: cause, ended: ended}
}

// filteredError is the error of a context that has ended with a cause.
type filteredError struct{ cause, ended error }

// Error returns the text of the cause. If that may be another call's result, it first says that the context has ended.
func (e *filteredError) Error() string {
	if contains(e.cause, isOurs) {
		return fmt.Sprintf("%v, caused by: %v", e.ended, e.cause)
	}
	return e.cause.Error()
}

// Unwrap returns the context's error. The cause is reachable only through Is and As.
func (e *filteredError) Unwrap() error { return e.ended }

// Is matches the visible errors in the cause, and other results of Cause for the same cause.
func (e *filteredError) Is(target error) bool {
	if other, ok := target.(*filteredError); ok && same(e.cause, other.cause) {
		return true
	}
	return e.isVisible(target) && errors.Is(e.cause, target)
}

// As finds a visible error in the cause.
func (e *filteredError) As(target any) bool {
	destination := reflect.ValueOf(target).Elem()
	found := reflect.New(destination.Type())
	if !errors.As(e.cause, found.Interface()) {
		return false
	}
	if err, ok := found.Elem().Interface().(error); ok && !e.isVisible(err) {
		return false
	}
	destination.Set(found.Elem())
	return true
}

// isVisible reports whether an error in the cause may match. If the cause is the result of a call of this module, a
// context's error in it describes that call too: it may have timed out, whereas this one was cancelled.
func (e *filteredError) isVisible(err error) bool {
	if same(err, context.Canceled) || same(err, context.DeadlineExceeded) {
		return !contains(e.cause, isOurs)
	}
	return !isOurs(err)
}

// isOurs reports whether this module declares the type of an error. External test packages count as programs.
func isOurs(err error) bool {
	errorType := reflect.TypeOf(err)
	if errorType.Kind() == reflect.Pointer {
		errorType = errorType.Elem()
	}
	module := strings.TrimSuffix(reflect.TypeFor[filteredError]().PkgPath(), "internal/base/ctxerr")
	path := errorType.PkgPath()
	return strings.HasPrefix(path, module) && !strings.HasSuffix(path, "_test")
}

// contains reports whether an error, or any that it wraps, satisfies match.
func contains(err error, match func(error) bool) bool {
	if err == nil {
		return false
	}
	var wrapped []error
	switch wrapper := err.(type) { //nolint:errorlint // it walks the tree itself
	case interface{ Unwrap() error }:
		wrapped = []error{wrapper.Unwrap()}
	case interface{ Unwrap() []error }:
		wrapped = wrapper.Unwrap()
	}
	return match(err) || slices.ContainsFunc(wrapped, func(inner error) bool { return contains(inner, match) })
}

// same is a == b. For values that are not comparable, such as slices of errors, it compares the types and the texts.
func same(a, b error) bool {
	if a == nil || b == nil || reflect.ValueOf(a).Comparable() {
		return a == b //nolint:errorlint // the exact value
	}
	return reflect.TypeOf(a) == reflect.TypeOf(b) && a.Error() == b.Error()
}
