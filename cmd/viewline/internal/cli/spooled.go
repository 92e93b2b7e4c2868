package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/spool"
)

const (
	// spoolMemoryBytes is how much output waits in memory before it moves to a temporary file.
	spoolMemoryBytes = 1 << 20
	// spoolFallbackBytes replaces it if that file cannot be created, as in a container with a read-only root.
	spoolFallbackBytes = 1 << 30
	// spoolChunkBytes is the unit of a write. It always fits into an empty spool.
	spoolChunkBytes = 256 << 10
)

// SpooledWriter writes in the background, so that a slow reader, such as a pager, cannot make a command outlast its
// timeout or its snapshot. What the reader has not taken waits in a temporary file, or else in memory. Only if that has
// no room does Write wait for the reader.
type SpooledWriter struct {
	running       sync.WaitGroup
	fallbackBytes int

	mu       sync.Mutex
	changed  sync.Cond
	waiting  *spool.Spool
	isClosed bool
	err      error // of the output
	noRoom   error // why Write has waited
}

// NewSpooledWriter returns a writer to out, which discards the rest when ctx ends. The caller must call Close.
func NewSpooledWriter(ctx context.Context, out io.Writer) *SpooledWriter {
	w := &SpooledWriter{waiting: spool.New("", spoolMemoryBytes), fallbackBytes: spoolFallbackBytes}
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
		for w.err == nil && !w.queue(chunk) {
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

// queue reports whether there was room for a chunk. The caller holds the lock.
func (w *SpooledWriter) queue(chunk []byte) bool {
	err := w.waiting.Append(chunk)
	if err == nil {
		return true
	}
	w.waiting.SetMemoryMax(w.fallbackBytes)
	if w.waiting.Append(chunk) == nil {
		return true
	}
	w.noRoom = err
	return false
}

// Explain adds to the error of a command that it has had to wait for its reader, if that is so.
func (w *SpooledWriter) Explain(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.noRoom == nil {
		return err
	}
	return fmt.Errorf("it had to wait for its reader, because TMPDIR has no room (%s); then: %w", w.noRoom.Error(), err)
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
