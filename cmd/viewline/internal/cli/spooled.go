package cli

import (
	"context"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/spool"
)

const (
	// spoolMemoryBytes is how much output waits in memory before it moves to a temporary file.
	spoolMemoryBytes = 1 << 20
	// spoolChunkBytes is the unit of a write. It always fits into an empty spool.
	spoolChunkBytes = 256 << 10
)

// SpooledWriter writes in the background, so that a slow reader, such as a pager, cannot make a command outlast its
// timeout or its snapshot. What the reader has not taken waits in a temporary file. Only if that has no room does Write
// wait for the reader.
type SpooledWriter struct {
	running sync.WaitGroup

	mu       sync.Mutex
	changed  sync.Cond
	waiting  *spool.Spool
	isClosed bool
	err      error // of the output
}

// NewSpooledWriter returns a writer to out, which discards the rest when ctx ends. The caller must call Close.
func NewSpooledWriter(ctx context.Context, out io.Writer) *SpooledWriter {
	w := &SpooledWriter{waiting: spool.New("", spoolMemoryBytes)}
	w.changed.L = &w.mu
	w.running.Go(func() {
		err := w.drain(ctx, out)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = err
		w.changed.Broadcast()
	})
	return w
}

// Write queues text, unless an earlier write has failed.
func (w *SpooledWriter) Write(text []byte) (written int, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for chunk := range slices.Chunk(text, spoolChunkBytes) {
		for w.err == nil && w.waiting.Append(chunk) != nil {
			w.changed.Wait()
		}
		if w.err != nil {
			return written, w.err
		}
		written += len(chunk)
		w.changed.Broadcast()
	}
	return written, nil
}

// Close waits until all is written.
func (w *SpooledWriter) Close() error {
	w.mu.Lock()
	w.isClosed = true
	w.changed.Broadcast()
	w.mu.Unlock()
	w.running.Wait()
	w.waiting.Discard()
	return w.err
}

// drain writes one spool while Write fills the other.
func (w *SpooledWriter) drain(ctx context.Context, out io.Writer) error {
	taken := spool.New("", spoolMemoryBytes)
	for {
		taken = w.exchange(taken)
		if taken.Size() == 0 {
			return nil
		}
		err := copySpool(ctx, out, taken)
		taken.Discard()
		if err != nil {
			return err
		}
	}
}

// exchange waits for output, and returns it in place of an empty spool. The result is empty only after Close.
func (w *SpooledWriter) exchange(empty *spool.Spool) (taken *spool.Spool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.waiting.Size() == 0 && !w.isClosed {
		w.changed.Wait()
	}
	taken, w.waiting = w.waiting, empty
	w.changed.Broadcast()
	return taken
}

func copySpool(ctx context.Context, out io.Writer, from *spool.Spool) error {
	for offset := int64(0); offset < from.Size(); offset += spoolChunkBytes {
		if err := ctxerr.Cause(ctx); err != nil {
			return err
		}
		if _, err := io.Copy(out, from.Section(offset, min(spoolChunkBytes, from.Size()-offset))); err != nil {
			return err
		}
	}
	return nil
}
