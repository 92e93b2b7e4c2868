package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
)

// What remains after an interrupt.
const (
	cleanedUp   = "everything is cleaned up"
	runAgain    = "run it again to go on: what is stored stays"
	nothingElse = ""
)

// errInterrupted: the user interrupted the command.
type errInterrupted struct {
	err  error
	hint string
}

// Error says so.
func (e errInterrupted) Error() string { return "interrupted" }

// Unwrap returns the error that the interrupt caused.
func (e errInterrupted) Unwrap() error { return e.err }

// interrupted marks an error that was caused by an interrupt.
func interrupted(ctx context.Context, err error, hint string) error {
	if err != nil && ctx.Err() != nil {
		return errInterrupted{err, hint}
	}
	return err
}

// IsInterrupted reports whether err was marked as caused by an interrupt.
func IsInterrupted(err error) bool {
	_, is := errors.AsType[errInterrupted](err)
	return is
}

// interruptedUse is interrupted for a single transaction. If its outcome is unknown, the message must say so.
func interruptedUse(ctx context.Context, err error) error {
	if errors.Is(err, clerk.ErrOutcomeUnknown) {
		return err
	}
	return interrupted(ctx, err, nothingElse)
}

// untilOutputCloses makes a closed output, as with `| head -1`, end a command like an interrupt. Otherwise the next
// write would kill the process without any cleanup. The signal alone is not enough, because a broken network
// connection sends it too.
func (a *app) untilOutputCloses(cmd *cobra.Command) (stop func()) {
	survived := make(chan os.Signal, 1)
	signal.Notify(survived, syscall.SIGPIPE)
	ctx, cancel := context.WithCancel(cmd.Context())
	cmd.SetContext(ctx)
	if out, ok := a.out.(*output); ok {
		out.failed = cancel
	}
	return func() {
		cancel()
		signal.Stop(survived)
	}
}

// surviveSignals keeps a node running after the SIGHUP of a certificate renewal hook, and after the reader of its log has exited.
func surviveSignals() (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGHUP, syscall.SIGPIPE)
	return func() { signal.Stop(ignored) }
}

// await runs a function that cannot be interrupted, such as reading from a terminal, and returns without it when
// ctx ends. The process ends soon after.
func await[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		value, err := do()
		answers <- answer{value, err}
	}()
	select {
	case got := <-answers:
		return got.value, got.err
	case <-ctx.Done():
		var none T
		return none, interrupted(ctx, context.Cause(ctx), nothingElse)
	}
}
