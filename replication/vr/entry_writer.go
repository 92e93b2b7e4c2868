package vr

import (
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication/vr/core"
)

// deferredBatchesMax bounds the batches queued for the entry writer.
const deferredBatchesMax = 64

// entryWriter writes a primary's deferred entries on its own goroutine, while the event loop sends the next operations
// to the backups. All entries that arrive during one fsync form the next write.
type entryWriter struct {
	mu sync.Mutex // guards what follows
	// next merges the batches queued since the last write began.
	next    Batch
	batches uint64
	writing bool // run is running, or has failed
	// written counts the durable batches since Open, and last is the op-number of their last entry.
	written uint64
	last    core.OpNumber
	failure error
	spare   []core.Entry // memory for next
}

// writeDeferred queues a batch for the entry writer.
func (l *eventLoop) writeDeferred(batch Batch) {
	b := &l.writer
	b.mu.Lock()
	defer b.mu.Unlock()
	b.next.HardState, b.next.Entries, b.next.Sync = batch.HardState, append(b.next.Entries, batch.Entries...), batch.Sync
	b.batches++
	if !b.writing {
		b.writing = true
		l.writes.Go(l.env, func() { b.run(l.Replica) })
	}
}

// run writes until nothing is left, or until a write fails.
func (w *entryWriter) run(r *Replica) {
	env.GrowStack()
	for more := true; more; {
		env.Yield(r.env) // lets the event loop add batches, and act on the previous write
		w.mu.Lock()
		batch, batches := w.next, w.batches
		w.next, w.batches, w.spare = Batch{Entries: w.spare}, 0, nil
		w.mu.Unlock()
		r.flushTransport() // these entries' PREPAREs are already queued
		began := r.env.Now()
		err := r.options.Storage.Write(batch)
		if err == nil {
			r.recordWrite(began)
			r.counters.entriesPersisted.Add(uint64(len(batch.Entries)))
		}
		w.mu.Lock()
		w.written, w.last, w.failure = w.written+batches, batch.Entries[len(batch.Entries)-1].Op, err
		clear(batch.Entries)
		w.spare = batch.Entries[:0]
		more = w.batches > 0 && err == nil
		w.writing = more || err != nil
		w.mu.Unlock()
		r.mailbox.post(func(*work) {})
	}
}

// flusher is a Transport that queues messages.
type flusher interface{ Flush() }

// flushTransport lets queued messages leave before a write blocks this thread, which may be the process's only one. The
// backups then sync at the same time as the primary. See Transport for the optional method.
func (r *Replica) flushTransport() {
	if transport, queues := r.options.Transport.(flusher); queues {
		transport.Flush()
	}
}

// pollWrites picks up the entry writer's progress, or its error.
func (l *eventLoop) pollWrites() error {
	l.writer.mu.Lock()
	written, last, err := l.writer.written, l.writer.last, l.writer.failure
	l.writer.mu.Unlock()
	if err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	if written > l.written {
		l.written = written
		l.trace(TraceEvent{Kind: TraceDurable, Durable: last})
	}
	return nil
}

// awaitWrites waits until the entry writer has written everything.
func (l *eventLoop) awaitWrites() error {
	l.writes.Wait(l.env)
	return l.pollWrites()
}

// recordWrite follows a durable write.
func (r *Replica) recordWrite(began time.Time) {
	took := r.env.Now().Sub(began)
	r.counters.durableWrites.Add(took)
	r.lastWrite.Store(int64(took))
}
