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

// What remains after an interrupt.
const (
	HintCleanedUp = "everything is cleaned up"
	NoHint        = ""
)

// errInterrupted: the user interrupted the command.
type interruptedError struct {
	err  error
	hint string
}

// Error says so.
func (e interruptedError) Error() string { return "interrupted" }

// Unwrap returns the error that the interrupt caused.
func (e interruptedError) Unwrap() error { return e.err }

// Interrupted marks an error that was caused by an interrupt.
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

// InterruptedRequest is interrupted for a single transaction. If its outcome is unknown, the message must say so.
func InterruptedRequest(ctx context.Context, err error) error {
	if errors.Is(err, clerk.ErrOutcomeUnknown) {
		return err
	}
	return Interrupted(ctx, err, NoHint)
}

// CancelOnClosedOutput makes a closed output, as with `| head -1`, end a command like an interrupt. Otherwise the next
// write would kill the process without any cleanup. The signal alone is not enough, because a broken network
// connection sends it too.
func (a *App) CancelOnClosedOutput(cmd *cobra.Command) (stop func()) {
	survived := make(chan os.Signal, 1)
	signal.Notify(survived, syscall.SIGPIPE)
	ctx, cancel := context.WithCancel(cmd.Context())
	cmd.SetContext(ctx)
	if out, ok := a.Out.(*outputWriter); ok {
		out.onError = cancel
	}
	return func() {
		cancel()
		signal.Stop(survived)
	}
}
