package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
)

// Hints for Interrupted.
const (
	HintCleanedUp = "everything was cleaned up"
	NoHint        = ""
)

// interruptedError marks an error as caused by an interrupt.
type interruptedError struct {
	err  error
	hint string
}

// Error implements error.
func (e interruptedError) Error() string { return "interrupted" }

// Unwrap returns the error that the interrupt caused.
func (e interruptedError) Unwrap() error { return e.err }

// Interrupted marks err as caused by an interrupt if ctx, the command's context, has ended. hint tells the user what
// state remains.
func Interrupted(ctx context.Context, err error, hint string) error {
	if err != nil && ctx.Err() != nil {
		return interruptedError{err, hint}
	}
	return err
}

// IsInterrupted reports whether err was marked as caused by an interrupt.
func IsInterrupted(err error) bool {
	_, is := errors.AsType[interruptedError](err)
	return is
}

// InterruptedRequest is Interrupted for a single request. An unknown outcome is returned unchanged, because the user
// must learn of it.
func InterruptedRequest(ctx context.Context, err error) error {
	if errors.Is(err, clerk.ErrOutcomeUnknown) {
		return err
	}
	return Interrupted(ctx, err, NoHint)
}

// CancelOnClosedOutput makes a closed standard output, as with `| head -1`, cancel the command like an interrupt.
// Otherwise SIGPIPE would kill the process without cleanup. The failed write cancels, not the signal, because a broken
// network connection raises SIGPIPE too.
func (a *App) CancelOnClosedOutput(cmd *cobra.Command) (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGPIPE)
	ctx, cancel := context.WithCancel(cmd.Context())
	cmd.SetContext(ctx)
	if out, ok := a.Out.(*outputWriter); ok {
		out.onError = cancel
	}
	return func() {
		cancel()
		signal.Stop(ignored)
	}
}
