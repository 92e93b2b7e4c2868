package storage

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

const (
	// Queued batches are flushed in the background after flushInterval, or once they reach flushBytes.
	flushInterval = 100 * time.Millisecond
	flushBytes    = 4 << 20
	// queuedBytesMax bounds the queue: a Write that reaches the limit flushes synchronously.
	queuedBytesMax = 4 * flushBytes
	// The memory overhead of a batch and of an entry, excluding payloads.
	batchBytes = 128
	entryBytes = 48
)

var _ vr.Storage = (*asyncDisk)(nil)

// asyncDisk implements DurabilityAsync: it queues batches in memory and flushes them together. Each batch is written
// atomically, synced, and in order, so the disk always holds an earlier state of the storage, and never a hard state
// without its log.
//
// Disabling bbolt's fsync and keeping the hard state and shutdown marker in a separate file would be worse: a power
// loss could corrupt the tree, and recovery would have to handle every combination of a hard state with an older log.
type asyncDisk struct {
	*Disk

	// Used by Write only.
	lastHardState core.HardState // of the last Write
	markedRunning bool           // the shutdown marker on disk says that the log is in use

	writeMu sync.Mutex // held while writing to the disk

	mu      sync.Mutex // guards the fields below; lock writeMu first
	batches []queuedBatch
	bytes   int
	timer   *time.Timer
}

// queuedBatch is one or more merged batches, with the newest checkpoint at the time of their Write.
type queuedBatch struct {
	vr.Batch
	checkpoint core.CheckpointMeta
}

func newAsyncDisk(disk *Disk) *asyncDisk {
	d := &asyncDisk{Disk: disk}
	// The first queued batch starts the timer, so it cannot fire before d.timer is assigned. If the flush fails, the
	// next Write returns the error.
	d.timer = time.AfterFunc(math.MaxInt64, func() { _ = d.flush() })
	return d
}

// Load flushes the queue, and then loads from the disk.
func (d *asyncDisk) Load() (vr.Loaded, error) {
	if err := d.flush(); err != nil {
		return vr.Loaded{}, err
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	loaded, err := d.Disk.Load()
	d.lastHardState, d.markedRunning = loaded.HardState, d.marker.status == statusRunning
	return loaded, err
}

// Write queues a batch, and flushes the queue if the batch has Sync or contains a promise. The first batch after Create
// or a clean shutdown is also flushed at once, to clear the shutdown marker.
func (d *asyncDisk) Write(batch vr.Batch) error {
	if err := d.checkWritable(); err != nil {
		return err
	}
	promise := batch.Sync || !d.markedRunning
	if state := batch.HardState; state != nil {
		promise = promise || !samePromises(state, &d.lastHardState)
		d.lastHardState = *state
	}
	batch.Sync = promise
	if queued := d.enqueue(&batch); !promise && queued < queuedBytesMax {
		return nil
	}
	err := d.flush()
	d.markedRunning = err == nil
	return err
}

// enqueue queues a batch, and returns the size of the queue in bytes.
func (d *asyncDisk) enqueue(batch *vr.Batch) int {
	newest := d.checkpointMeta()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bytes == 0 {
		d.timer.Reset(flushInterval)
	}
	before := d.bytes
	d.bytes += batchBytes
	for i := range batch.Entries {
		d.bytes += entryBytes + len(batch.Entries[i].Payload)
	}
	if before < flushBytes && d.bytes >= flushBytes {
		d.timer.Reset(0)
	}
	if last := len(d.batches) - 1; last < 0 || !d.batches[last].tryMerge(batch, newest) {
		batch.Entries = slices.Clone(batch.Entries) // the caller may reuse the slice after Write has returned
		d.batches = append(d.batches, queuedBatch{Batch: *batch, checkpoint: newest})
	}
	return d.bytes
}

// tryMerge merges other into b if one write has the same effect as both, and reports whether it did. It does not merge
// a batch that truncates the end of the log. Nor does it merge one that truncates the head beyond b's last entry,
// because that batch may restart the log at a checkpoint.
func (b *queuedBatch) tryMerge(other *vr.Batch, newest core.CheckpointMeta) bool {
	last := core.OpNumber(0)
	if len(b.Entries) > 0 {
		last = b.Entries[len(b.Entries)-1].Op
	}
	hints := !b.Truncate && len(b.Entries) == 0 && len(other.Entries) == 0
	if other.Truncate || other.Replace != nil || b.checkpoint != newest || other.TruncateBelow > last && !hints {
		return false
	}
	if other.HardState != nil {
		b.HardState = other.HardState
	}
	b.Entries = append(b.Entries, other.Entries...)
	b.TruncateBelow = max(b.TruncateBelow, other.TruncateBelow)
	b.Sync = b.Sync || other.Sync
	return true
}

// flush writes the queued batches. Any error is permanent, because Write has already accepted them.
func (d *asyncDisk) flush() error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if err := d.checkWritable(); err != nil {
		return err
	}
	d.mu.Lock()
	batches := d.batches
	d.batches, d.bytes = nil, 0
	d.timer.Stop()
	d.mu.Unlock()
	for i := range batches {
		if err := d.writeAt(batches[i].Batch, batches[i].checkpoint); err != nil {
			return d.fail(err)
		}
	}
	return nil
}

// MarkClean flushes the queue, and then writes the shutdown marker.
func (d *asyncDisk) MarkClean() error {
	if err := d.flush(); err != nil {
		return err
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.markedRunning = false
	return d.Disk.MarkClean()
}

// Close flushes the queue, unless a write has failed, and closes the files.
func (d *asyncDisk) Close() error {
	var err error
	if d.checkWritable() == nil {
		err = d.flush()
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	d.timer.Stop()
	if closing := d.Disk.Close(); err == nil {
		err = closing
	}
	return err
}
