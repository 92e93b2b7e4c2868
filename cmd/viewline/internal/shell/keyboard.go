package shell

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/viewline/viewline/internal/base/env"
)

const (
	ctrlC = 3
	// typeAheadBytesMax limits the input that waits for a running command.
	typeAheadBytesMax = 16 << 20
)

// errLineCanceled means that Ctrl-C was pressed at the prompt.
var errLineCanceled = errors.New("line canceled")

// keyboard queues the input of a terminal in raw mode. Ctrl-C is a byte there, not a signal that would end the process,
// so the terminal must be read even while a command runs.
type keyboard struct {
	wake chan struct{} // capacity 1

	mu        sync.Mutex
	pending   []byte
	err       error              // ends the input after pending
	interrupt context.CancelFunc // cancels the current line, from its prompt to the end of its command
}

// pump reads the terminal until that fails. A read cannot be canceled, so the last one ends with the process.
func (k *keyboard) pump(from io.Reader) {
	buffer := make([]byte, 4096)
	for {
		n, err := from.Read(buffer)
		if !k.receive(buffer[:n], err) {
			return
		}
	}
}

// receive queues input, and reports whether more may follow. Ctrl-C discards the queue, so that it also stops the rest
// of a paste.
func (k *keyboard) receive(input []byte, err error) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if at := bytes.LastIndexByte(input, ctrlC); at >= 0 {
		k.pending, input = nil, input[at+1:]
		if k.interrupt != nil {
			k.interrupt()
		}
	}
	if k.pending, k.err = append(k.pending, input...), err; len(k.pending) > typeAheadBytesMax {
		k.pending, k.err = nil, fmt.Errorf("more than %d MiB of input is waiting: use a script", typeAheadBytesMax>>20)
	}
	env.Notify(k.wake)
	return k.err == nil
}

// nextLine returns a context that the next Ctrl-C cancels.
func (k *keyboard) nextLine(ctx context.Context) (context.Context, context.CancelFunc) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ctx, k.interrupt = context.WithCancel(ctx)
	return ctx, k.interrupt
}

// hasPending reports whether more input has already arrived, as in a paste.
func (k *keyboard) hasPending() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.pending) > 0
}

// read returns one byte, so that the line editor never buffers input that Ctrl-C must discard.
func (k *keyboard) read(ctx context.Context, into []byte) (int, error) {
	for {
		if n, err := k.take(ctx, into); n > 0 || err != nil {
			return n, err
		}
		select {
		case <-k.wake:
		case <-ctx.Done():
		}
	}
}

func (k *keyboard) take(ctx context.Context, into []byte) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case ctx.Err() != nil, len(into) == 0: // an endless escape sequence fills the editor's buffer
		return 0, errLineCanceled
	case len(k.pending) == 0:
		return 0, k.err
	}
	into[0], k.pending = k.pending[0], k.pending[1:]
	return 1, nil
}
