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
	"github.com/viewline/viewline/internal/base/sentinel"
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

func TestCauseMatchesOnlyTheProgramsErrors(t *testing.T) {
	limit, specific := &txn.LimitError{Name: "keys"}, sentinel.Errorf("%w: specific", txn.ErrWrite)
	derived := fmt.Errorf("the program's value: %w", txn.ErrWrite)
	targets := []error{
		context.Canceled, context.DeadlineExceeded, io.EOF, derived, txn.ErrWrite, txn.ErrLimit, specific, limit,
	}
	for name, c := range map[string]struct {
		cause   error
		matches []error // besides context.Canceled
	}{
		"none":                   {nil, nil},
		"a program's":            {io.EOF, []error{io.EOF}},
		"a program's timeout":    {fmt.Errorf("dial: %w", context.DeadlineExceeded), []error{context.DeadlineExceeded}},
		"a value":                {txn.ErrWrite, nil},
		"a value that wraps":     {specific, nil},
		"a type":                 {limit, nil},
		"another call's timeout": {fmt.Errorf("%w: %w", txn.ErrWrite, context.DeadlineExceeded), nil},
		"ours in a program's":    {derived, []error{derived}},
		"both":                   {&programError{errors.Join(limit, io.EOF)}, []error{io.EOF}},
		"not comparable":         {errorList{limit, io.EOF}, []error{io.EOF}},
		"filtered before":        {fmt.Errorf("get: %w", ctxerr.Cause(cancelled(t.Context(), derived))), []error{derived}},
	} {
		ctx := cancelled(t.Context(), c.cause)
		err := ctxerr.Cause(ctx)
		assert.ErrorContains(t, err, context.Cause(ctx).Error(), name)
		assert.ErrorIs(t, err, ctxerr.Cause(ctx), name)
		var matches []error
		for _, target := range targets {
			if errors.Is(err, target) {
				matches = append(matches, target)
			}
		}
		assert.Equal(t, append([]error{context.Canceled}, c.matches...), matches, name)
		assert.NotErrorAs(t, err, new(*txn.LimitError), name)
	}
}

func TestCauseOfAContextWithoutOne(t *testing.T) {
	require.NoError(t, ctxerr.Cause(t.Context()))
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	require.Equal(t, context.DeadlineExceeded, ctxerr.Cause(expired))
}

func TestTextMarksTheErrorOfAnotherCall(t *testing.T) {
	assert.EqualError(t, ctxerr.Cause(cancelled(t.Context(), io.EOF)), "EOF")
	assert.EqualError(t, ctxerr.Cause(cancelled(t.Context(), txn.ErrWrite)),
		"context canceled, caused by: "+txn.ErrWrite.Error())
}

func TestAsFindsOnlyTheProgramsErrors(t *testing.T) {
	cause := &programError{errors.Join(&txn.LimitError{}, context.DeadlineExceeded)}
	err := ctxerr.Cause(cancelled(t.Context(), cause))
	found, _ := errors.AsType[*programError](err)
	assert.Same(t, cause, found)
	assert.NotErrorAs(t, err, new(*fs.PathError))
	assert.NotErrorAs(t, err, new(interface{ Timeout() bool }), "the timeout of another call")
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

func TestFilterChangesOnlyErrorsThatExposeOurs(t *testing.T) {
	cause := fmt.Errorf("put: %w", txn.ErrWrite)
	ctx := cancelled(t.Context(), cause)
	exposing := fmt.Errorf("%w: %w", io.EOF, cause)
	filtered := ctxerr.Filter(ctx, exposing)
	assert.EqualError(t, filtered, "context canceled, caused by: "+exposing.Error())
	assert.NotErrorIs(t, filtered, txn.ErrWrite)
	assert.ErrorIs(t, filtered, io.EOF)
	assert.True(t, ctxerr.Caused(ctx, filtered))

	own := fmt.Errorf("add: %w", txn.ErrWrite)
	assert.Same(t, own, ctxerr.Filter(ctx, own))
	assert.False(t, ctxerr.Caused(ctx, own))
	assert.Same(t, exposing, ctxerr.Filter(t.Context(), exposing))
	assert.Same(t, exposing, ctxerr.Filter(cancelled(t.Context(), io.EOF), exposing))
	assert.True(t, ctxerr.Caused(cancelled(t.Context(), io.EOF), exposing))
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
