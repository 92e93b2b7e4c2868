// Package bulk writes many keys to a cluster in batches, for restore and import.
package bulk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

const (
	// A transaction has at most batchKeys keys, and is closed after the key that exceeds BatchBytes.
	batchKeys = 2000
	// BatchBytes is the size at which a batch is sent.
	BatchBytes = 256 << 10
	// writeOverhead is the approximate size of a write without its key and value.
	writeOverhead = 64
	// bufferedMax bounds the bytes of all batches that are not sent yet.
	bufferedMax = 32 << 20
)

// Writer groups writes by shard, and keeps one transaction in flight for each. The writes of a key commit in order,
// also if its slot moves. A Writer must be used by one goroutine.
type Writer struct {
	parent   context.Context // of ctx
	ctx      context.Context // ends when a transaction has failed
	fail     context.CancelCauseFunc
	clerk    *clerk.Clerk
	timeout  time.Duration
	shards   map[uint32]*shardQueue
	buffered int // bytes in all unsent batches
	senders  sync.WaitGroup

	mu      sync.Mutex
	pending map[string]pendingKey
	wrote   atomic.Bool
}

// pendingKey counts the uncommitted writes of a key, which are all in one queue.
type pendingKey struct {
	queue  *shardQueue
	writes int
}

// shardQueue holds the writes for one shard.
type shardQueue struct {
	batch    []txn.WriteEntry
	bytes    int
	queue    chan []txn.WriteEntry
	inFlight sync.WaitGroup
}

// NewWriter returns a Writer that the caller must close. timeout limits each transaction; 0 means no limit.
func NewWriter(ctx context.Context, c *clerk.Clerk, timeout time.Duration) *Writer {
	w := &Writer{parent: ctx, clerk: c, timeout: timeout}
	w.shards, w.pending = map[uint32]*shardQueue{}, map[string]pendingKey{}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	return w
}

// Put queues a write, and retains the value. An expiry of 0 means none. The error may be that of an earlier write.
func (w *Writer) Put(key string, value []byte, expires txn.Timestamp) error {
	return w.add(txn.WriteEntry{OID: key, Kind: txn.Put, Value: value, Until: expires})
}

// Delete queues the deletion of a key.
func (w *Writer) Delete(key string) error { return w.add(txn.WriteEntry{OID: key, Kind: txn.Delete}) }

// assign returns the queue for a write of a key: that of its earlier writes until they have committed, and otherwise
// that of its shard.
func (w *Writer) assign(key string) *shardQueue {
	w.mu.Lock()
	defer w.mu.Unlock()
	pending, found := w.pending[key]
	if !found {
		pending.queue = w.queueOf(w.clerk.ShardOf(key))
	}
	pending.writes++
	w.pending[key] = pending
	return pending.queue
}

// release undoes assign for the writes of a batch that has ended.
func (w *Writer) release(batch []txn.WriteEntry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, write := range batch {
		if pending := w.pending[write.OID]; pending.writes > 1 {
			w.pending[write.OID] = pendingKey{pending.queue, pending.writes - 1}
		} else {
			delete(w.pending, write.OID)
		}
	}
}

func (w *Writer) queueOf(shard uint32) *shardQueue {
	to := w.shards[shard]
	if to == nil {
		to = &shardQueue{queue: make(chan []txn.WriteEntry, 1)}
		w.shards[shard] = to
		w.senders.Go(func() { w.send(to) })
	}
	return to
}

func (w *Writer) add(write txn.WriteEntry) error {
	to := w.assign(write.OID)
	size := len(write.OID) + len(write.Value) + writeOverhead
	to.batch, to.bytes, w.buffered = append(to.batch, write), to.bytes+size, w.buffered+size
	if len(to.batch) >= batchKeys || to.bytes >= BatchBytes {
		return w.enqueue(to)
	}
	if w.buffered < bufferedMax {
		return nil
	}
	return w.enqueueAll()
}

// enqueue hands a shard's current batch to its goroutine.
func (w *Writer) enqueue(to *shardQueue) error {
	if len(to.batch) == 0 {
		return ctxerr.OwnCause(w.ctx, w.parent)
	}
	to.inFlight.Add(1)
	select {
	case to.queue <- to.batch:
	case <-w.ctx.Done():
		to.inFlight.Done()
		return ctxerr.OwnCause(w.ctx, w.parent)
	}
	w.buffered -= to.bytes
	to.batch, to.bytes = nil, 0
	return nil
}

func (w *Writer) enqueueAll() error {
	for _, to := range w.shards {
		if err := w.enqueue(to); err != nil {
			return err
		}
	}
	return nil
}

// Flush waits until all writes have committed, or returns the first error.
func (w *Writer) Flush() error {
	_ = w.enqueueAll() // it fails only with the cause that is returned below
	for _, to := range w.shards {
		to.inFlight.Wait()
	}
	return ctxerr.OwnCause(w.ctx, w.parent)
}

// Wrote reports whether a batch has committed, or may have. It is final after Close.
func (w *Writer) Wrote() bool { return w.wrote.Load() }

// Close calls Flush and stops the goroutines.
func (w *Writer) Close() error {
	err := w.Flush()
	for _, to := range w.shards {
		close(to.queue)
	}
	w.senders.Wait()
	w.fail(nil)
	return err
}

// send commits the batches of a shard in order.
func (w *Writer) send(to *shardQueue) {
	for batch := range to.queue {
		if w.ctx.Err() == nil {
			if err := w.commit(batch); err != nil {
				w.fail(err)
			}
		}
		w.release(batch)
		to.inFlight.Done()
	}
}

func (w *Writer) commit(batch []txn.WriteEntry) error {
	ctx := w.ctx
	if w.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	err := w.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, write := range batch {
			switch {
			case write.Kind == txn.Delete:
				err = errors.Join(err, tx.Delete(write.OID))
			case write.Until != 0:
				err = errors.Join(err, tx.PutUntil(write.OID, write.Value, write.Until))
			default:
				err = errors.Join(err, tx.Put(write.OID, write.Value))
			}
		}
		return err
	})
	if err == nil || errors.Is(err, clerk.ErrOutcomeUnknown) {
		w.wrote.Store(true)
	}
	if err != nil {
		return fmt.Errorf("writing %.100q and %d more: %w", batch[0].OID, len(batch)-1, err)
	}
	return nil
}
