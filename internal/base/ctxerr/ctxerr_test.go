package ctxerr_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// programError is a type of a program that wraps another error.
type programError struct{ error }

func (e *programError) Unwrap() error { return e.error }

// errorList is not comparable.
type errorList []error

func (l errorList) Error() string   { return fmt.Sprint([]error(l)) }
func (l errorList) Unwrap() []error { return l }

func cancelled(parent context.Context, cause error) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	cancel(cause)
	return ctx
}

func TestCauseMatchesOnlyTheContextsError(t *testing.T) {
	limit, specific := &txn.LimitError{Name: "keys"}, fmt.Errorf("%w: specific", txn.ErrWrite)
	targets := []error{context.DeadlineExceeded, io.EOF, txn.ErrWrite, txn.ErrLimit, specific, limit}
	for name, cause := range map[string]error{
		"none":                   nil,
		"a program's":            io.EOF,
		"a program's timeout":    fmt.Errorf("dial: %w", context.DeadlineExceeded),
		"a value":                txn.ErrWrite,
		"a value that wraps":     specific,
		"a type":                 limit,
		"another call's timeout": fmt.Errorf("%w: %w", txn.ErrWrite, context.DeadlineExceeded),
		"both":                   &programError{errors.Join(limit, io.EOF)},
		"not comparable":         errorList{limit, io.EOF},
		"filtered before":        fmt.Errorf("get: %w", ctxerr.Cause(cancelled(t.Context(), specific))),
	} {
		ctx := cancelled(t.Context(), cause)
		err := ctxerr.Cause(ctx)
		assert.ErrorContains(t, err, context.Cause(ctx).Error(), name)
		assert.ErrorIs(t, err, ctxerr.Cause(ctx), name)
		assert.ErrorIs(t, err, context.Canceled, name)
		for _, target := range targets {
			assert.NotErrorIs(t, err, target, name)
		}
		assert.NotErrorAs(t, err, new(*txn.LimitError), name)
		assert.NotErrorAs(t, err, new(*programError), name)
		assert.NotErrorAs(t, err, new(interface{ Timeout() bool }), name)
	}
}

func TestCancellationByADeadlineIsATimeout(t *testing.T) {
	assert.ErrorIs(t, ctxerr.Cause(cancelled(t.Context(), context.DeadlineExceeded)), context.DeadlineExceeded)
}

func TestCauseOfAContextWithoutOne(t *testing.T) {
	require.NoError(t, ctxerr.Cause(t.Context()))
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	require.Equal(t, context.DeadlineExceeded, ctxerr.Cause(expired))
}

func TestTextMarksTheErrorOfAnotherCall(t *testing.T) {
	assert.EqualError(t, ctxerr.Cause(cancelled(t.Context(), io.EOF)), "context canceled, caused by: EOF")
	assert.EqualError(t, ctxerr.Cause(cancelled(t.Context(), txn.ErrWrite)),
		"context canceled, caused by: "+txn.ErrWrite.Error())
}

func TestOwnCause(t *testing.T) {
	parent, cancel := context.WithCancelCause(t.Context())
	running, stop := context.WithCancel(parent)
	defer stop()
	require.NoError(t, ctxerr.OwnCause(running, parent))
	failed := cancelled(parent, txn.ErrWrite)
	cancel(txn.ErrLimit)
	assert.Equal(t, txn.ErrWrite, ctxerr.OwnCause(failed, parent))
	assert.ErrorIs(t, ctxerr.OwnCause(running, parent), context.Canceled)
	assert.NotErrorIs(t, ctxerr.OwnCause(running, parent), txn.ErrLimit)
}

func TestFilterChangesOnlyErrorsThatExposeTheCause(t *testing.T) {
	cause := fmt.Errorf("put: %w", txn.ErrWrite)
	ctx := cancelled(t.Context(), cause)
	exposing := fmt.Errorf("%w: %w", io.EOF, cause)
	filtered := ctxerr.Filter(ctx, exposing)
	assert.EqualError(t, filtered, "context canceled, caused by: "+exposing.Error())
	assert.NotErrorIs(t, filtered, txn.ErrWrite)
	assert.True(t, ctxerr.Caused(ctx, filtered))

	own := fmt.Errorf("add: %w", txn.ErrWrite)
	assert.Same(t, own, ctxerr.Filter(ctx, own))
	assert.False(t, ctxerr.Caused(ctx, own))
	assert.Same(t, exposing, ctxerr.Filter(t.Context(), exposing))
	assert.NotErrorIs(t, ctxerr.Filter(cancelled(t.Context(), io.EOF), exposing), io.EOF)

	plain := fmt.Errorf("%w: %w", io.EOF, context.Canceled)
	assert.Same(t, plain, ctxerr.Filter(cancelled(t.Context(), nil), plain))
	assert.True(t, ctxerr.Caused(cancelled(t.Context(), nil), plain))
}

// funcError is not comparable, and not even deeply equal to itself.
type funcError struct{ unwrap func() error }

func (e funcError) Error() string { return e.unwrap().Error() }
func (e funcError) Unwrap() error { return e.unwrap() }

// valueError has a comparable type, but comparing two values may panic.
type valueError struct{ error }

func (e valueError) Unwrap() error { return e.error }

func TestCausesThatAreNotComparable(t *testing.T) {
	for _, inner := range []error{txn.ErrWrite, io.EOF} {
		for _, cause := range []error{funcError{func() error { return inner }}, valueError{errorList{inner}}} {
			ctx := cancelled(t.Context(), cause)
			filtered := ctxerr.Filter(ctx, fmt.Errorf("get: %w", cause))
			assert.NotErrorIs(t, filtered, txn.ErrWrite)
			assert.True(t, ctxerr.Caused(ctx, filtered))
			assert.False(t, ctxerr.Caused(ctx, valueError{errorList{fs.ErrExist}}))
		}
	}
}
