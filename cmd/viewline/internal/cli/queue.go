package cli

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
)

// queuedOutput is standard output behind a queue.
type queuedOutput struct {
	output io.Writer
	queue  logqueue.Queue
	log    *logqueue.Queue
	cancel func()
	err    atomic.Pointer[error] // of the first write that failed
}

// Write runs on the queue's goroutine. Earlier warnings go first, because they often share a terminal.
func (o *queuedOutput) Write(text []byte) (int, error) {
	o.log.Wait()
	n, err := o.output.Write(text)
	if err != nil {
		o.err.CompareAndSwap(nil, &err)
		o.cancel()
	}
	return n, err
}

// flush waits briefly for the queue, and returns the error of a write.
func (o *queuedOutput) flush() error {
	o.queue.Flush()
	o.cancel()
	if err := o.err.Load(); err != nil {
		return *err
	}
	return nil
}

// closeLog waits briefly for the lines that are queued for Err.
func (a *App) closeLog() {
	a.Log.Flush()
	if a.ignored != nil {
		signal.Stop(a.ignored)
	}
}

// QueueOutput is for commands that run a server: afterwards, no write to Out or Err blocks. It returns a logger for
// Err, and a context that ends if a write to Out fails. Run then returns that error. Until Run returns, the process
// also survives the exit of the reader of its log, and the SIGHUP of a certificate renewal hook.
func (a *App) QueueOutput(
	ctx context.Context, newHandler func(io.Writer) slog.Handler,
) (context.Context, *slog.Logger) {
	a.ignored = make(chan os.Signal, 1)
	signal.Notify(a.ignored, syscall.SIGHUP, syscall.SIGPIPE)
	logger := a.Log.Logger(newHandler(a.Err))
	a.Err = a.Log.Writer(a.Err)
	if out, ok := a.Out.(*outputWriter); ok {
		a.queuedOut = &queuedOutput{output: out.Writer, log: a.Log}
		ctx, a.queuedOut.cancel = context.WithCancel(ctx)
		out.Writer = a.queuedOut.queue.Writer(a.queuedOut)
	}
	return ctx, logger
}
