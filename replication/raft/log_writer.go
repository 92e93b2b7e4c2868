package raft

import (
	"math"
	"runtime"
	"slices"
	"sync"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
)

// hashicorp/raft writes entries in its main loop, and sends them only afterwards. Here StoreLogs merely queues them,
// so a leader syncs at the same time as its followers, and a follower syncs several requests at once. The library takes
// queued entries for durable, so everything from which it could derive a commit is delayed:
//
//   - A follower responds to entries once its log is durable (rpc.sendResponse).
//   - A leader passes a response to the library once its own copy of the entries is durable (rpc.awaitOwnCopy).
//   - A sole voter commits without a response, so it writes synchronously. So does every replica for a configuration,
//     which may make it the sole voter (guard.mayQueue).
//
// Applying, snapshots and the followers' commit index all follow from the leader's commit index. Votes need no delay:
// queued entries only make a voter stricter, and a new leader commits nothing before it has written them.

// waitersMax bounds the delayed responses of a follower whose disk stalls.
const waitersMax = 64

// allEntries is an index above every entry.
const allEntries = math.MaxUint64

// logWriter writes queued entries in the background. A write starts when the entries have been sent, or when something
// waits for them. An earlier fsync could block the thread that is about to send them.
type logWriter struct {
	// write makes entries durable, or stops the replica.
	write func([]*hraft.Log) error
	// flushTransport returns when the messages that were sent have left.
	flushTransport func()
	worker         worker

	mu      sync.Mutex   // guards the fields below
	changed sync.Cond    // broadcast after each write
	queued  []*hraft.Log // consecutive entries that are not durable yet, including those being written
	due     uint64       // the entries up to this index are to be written now
	sent    bool         // messages were sent that should leave before the next write
	running bool
	waiters []durableWaiter // by index
	err     error           // of a failed write; nothing becomes durable afterwards
}

type durableWaiter struct {
	index uint64
	done  func()
}

func newLogWriter(write func([]*hraft.Log) error) *logWriter {
	w := &logWriter{write: write, flushTransport: func() {}, worker: make(worker)}
	w.changed.L = &w.mu
	return w
}

// add queues the next entries of the log.
func (w *logWriter) add(logs []*hraft.Log) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queued = append(w.queued, logs...)
}

// lacks reports whether an entry up to index is not durable. The caller holds mu.
func (w *logWriter) lacks(index uint64) bool { return len(w.queued) > 0 && w.queued[0].Index <= index }

// request starts writing the entries up to index, and returns the last of them, or 0 if all are durable. The caller
// holds mu.
func (w *logWriter) request(index uint64) uint64 {
	if !w.lacks(index) {
		return 0
	}
	index = min(index, w.queued[len(w.queued)-1].Index)
	if !w.running && w.err == nil {
		w.running, w.due = true, 0
		w.worker.start(w.run)
	}
	w.due = max(w.due, index)
	return index
}

// recordSent reports that the entries up to index were passed to the transport.
func (w *logWriter) recordSent(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = w.request(index) > 0 || w.sent
}

// await waits until the entries up to index are durable.
func (w *logWriter) await(index uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The request is repeated, because the log may have been truncated and extended again before this call wakes up.
	for index = w.request(index); index > 0; index = w.request(index) {
		if w.err != nil {
			return w.err
		}
		w.changed.Wait()
	}
	return nil
}

// awaitCurrentWrite waits for the end of the write in progress, if there is one.
func (w *logWriter) awaitCurrentWrite() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running {
		w.changed.Wait()
	}
}

// whenDurable calls done once all entries so far are durable, and never if a write fails.
func (w *logWriter) whenDurable(done func()) {
	w.mu.Lock()
	for len(w.waiters) >= waitersMax && w.running {
		w.changed.Wait()
	}
	index := w.request(allEntries)
	if index > 0 {
		w.waiters = append(w.waiters, durableWaiter{index, done})
	}
	w.mu.Unlock()
	if index == 0 {
		done()
	}
}

// close writes the remaining entries, and waits until the writer's goroutine is done.
func (w *logWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.request(allEntries); w.running; {
		w.changed.Wait()
	}
}

// run writes until no entry is due.
func (w *logWriter) run() {
	env.GrowStack()
	for more := true; more; {
		runtime.Gosched() // lets requests that have arrived join this write, and the other followers get theirs
		w.mu.Lock()
		batch, sent := w.queued, w.sent
		w.sent = false
		w.mu.Unlock()
		if sent {
			w.flushTransport()
		}
		released := w.complete(len(batch), w.write(batch))
		for _, waiter := range released {
			waiter.done()
		}
		w.mu.Lock()
		more = w.err == nil && w.lacks(w.due)
		w.running, w.sent = more, more && (w.sent || len(released) > 0)
		w.changed.Broadcast()
		w.mu.Unlock()
	}
}

// complete records the result of writing the oldest entries, and returns the waiters that it releases.
func (w *logWriter) complete(count int, err error) (released []durableWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
	if err != nil {
		return nil
	}
	w.queued = slices.Delete(w.queued, 0, count)
	n := 0
	for n < len(w.waiters) && !w.lacks(w.waiters[n].index) {
		n++
	}
	released, w.waiters = w.waiters[:n], w.waiters[n:]
	return released
}
