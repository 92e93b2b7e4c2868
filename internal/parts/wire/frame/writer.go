package frame

import (
	"context"
	"sync"

	"github.com/viewline/viewline/internal/base/env"
)

// Writer is a bounded queue with one goroutine that flushes it. Items are flushed in the order in which they were
// accepted. Create it with NewWriter and release it with Close.
type Writer[T any] struct {
	options Options[T]
	flush   func([]T) error
	done    chan struct{}
	wake    chan struct{} // capacity 1; wakes the goroutine if it is idle

	mu     sync.Mutex
	idle   bool // the goroutine waits for wake, which is empty
	items  []T  // Invariant: len(items) <= ItemsMax, and their sizes add up to bytes <= BytesMax.
	bytes  int
	closed bool // Invariant: once set, items only shrinks.
	err    error
}

// NewWriter starts a writer. flush gets the items of one frame, at least one, in order. It is called only from the
// writer's goroutine and may block. It may use the slice only until it returns, and must not call Close. An error
// from flush ends the writer: the remaining items are dropped, and Err returns the error.
func NewWriter[T any](options Options[T], flush func([]T) error) *Writer[T] {
	w := &Writer[T]{options: options.withDefaults(), flush: flush, done: make(chan struct{}), wake: make(chan struct{}, 1)}
	w.options.Env.Go(w.run)
	return w
}

// Put adds an item without blocking. It returns false, and does not accept the item, if the queue is full or the writer
// has ended.
func (w *Writer[T]) Put(item T) bool {
	size := w.options.Size(item)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.items) >= w.options.ItemsMax || size > w.options.BytesMax-w.bytes {
		return false
	}
	w.items = append(w.items, item)
	w.bytes += size
	w.wakeIfIdle()
	return true
}

// wakeIfIdle wakes the goroutine if it is idle. The caller holds the lock.
func (w *Writer[T]) wakeIfIdle() {
	if w.idle {
		w.idle = false
		w.wake <- struct{}{}
	}
}

// Close accepts no more items, flushes the accepted ones, and returns when the goroutine has ended. If flush may
// block without limit, the caller must first make it fail. Closing twice is harmless.
func (w *Writer[T]) Close() {
	w.mu.Lock()
	w.end(nil)
	w.wakeIfIdle()
	w.mu.Unlock()
	env.Receive(context.Background(), w.options.Env, w.done)
}

// Done returns a channel that is closed when the writer's goroutine has ended, after Close or after an error from
// flush.
func (w *Writer[T]) Done() <-chan struct{} { return w.done }

// Err returns the error from flush that ended the writer, or nil.
func (w *Writer[T]) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Waiting returns the number of waiting items and their size.
func (w *Writer[T]) Waiting() (items, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.items), w.bytes
}

// end stops accepting items. The caller holds the lock.
func (w *Writer[T]) end(err error) {
	if w.err == nil {
		w.err = err
	}
	w.closed = true
}

func (w *Writer[T]) run() {
	defer close(w.done)
	var spare []T
	for w.wait() {
		// Yield, so that goroutines which are about to call Put do so before the queue is taken.
		env.Yield(w.options.Env)
		batch, bytes := w.take(spare)
		if err := w.flushAll(batch, bytes); err != nil {
			w.fail(err)
			return
		}
		clear(batch)
		spare = batch[:0]
	}
}

// wait returns true as soon as there is an item, and false if there will be no more.
func (w *Writer[T]) wait() bool {
	for {
		w.mu.Lock()
		some := len(w.items) > 0
		w.idle = !some && !w.closed
		idle := w.idle
		w.mu.Unlock()
		if !idle {
			return some
		}
		env.Receive(context.Background(), w.options.Env, w.wake)
	}
}

// take empties the queue and gives it the spare slice.
func (w *Writer[T]) take(spare []T) (batch []T, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	batch, bytes = w.items, w.bytes
	w.items, w.bytes = spare, 0
	return batch, bytes
}

func (w *Writer[T]) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.end(err)
	w.items, w.bytes = nil, 0
}

// flushAll flushes a batch, in several calls if it exceeds the limits of one.
func (w *Writer[T]) flushAll(batch []T, bytes int) error {
	for len(batch) > 0 {
		count := w.nextFlushSize(batch, bytes)
		if count < len(batch) {
			for _, item := range batch[:count] {
				bytes -= w.options.Size(item)
			}
		}
		if err := w.flush(batch[:count:count]); err != nil {
			return err
		}
		batch = batch[count:]
	}
	return nil
}

// nextFlushSize returns the number of items for the next flush; bytes is the total size of all items.
func (w *Writer[T]) nextFlushSize(batch []T, bytes int) int {
	most := w.options.FlushBytesMax
	if most <= 0 || bytes <= most {
		return len(batch)
	}
	total := 0
	for i, item := range batch {
		total += w.options.Size(item)
		if total > most {
			return max(i, 1)
		}
	}
	return len(batch)
}
