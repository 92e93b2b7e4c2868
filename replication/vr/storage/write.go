package storage

import (
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// bufferBytesMax is the largest buffer that is kept for the next batch.
const bufferBytesMax = 1 << 20

// Write makes a batch durable atomically. A batch without Sync that has only hints (the commit-number, truncation of
// the log's head) is deferred until the next batch.
func (d *Disk) Write(batch vr.Batch) error {
	if err := d.checkWritable(); err != nil {
		return err
	}
	return d.writeAt(batch, d.checkpointMeta())
}

// writeAt writes a batch that was created when checkpoint was the newest one.
func (d *Disk) writeAt(batch vr.Batch, checkpoint core.CheckpointMeta) error {
	if d.hintsOnly(&batch) {
		d.deferHints(&batch)
		return nil
	}
	c := change{batch: batch, checkpoint: checkpoint, marker: shutdownMarker{durability: d.durability, status: statusRunning}}
	if batch.Replace == nil {
		return d.write(&c)
	}
	return d.replace(&c)
}

// MarkClean writes pending hints and the shutdown marker.
func (d *Disk) MarkClean() error {
	if err := d.checkWritable(); err != nil {
		return err
	}
	next := shutdownMarker{durability: d.durability, status: statusClean}
	if d.marker.status == statusFresh {
		next.status = statusFresh
	}
	return d.write(&change{checkpoint: d.checkpointMeta(), marker: next})
}

// change is an atomic update of the disk.
type change struct {
	batch vr.Batch
	// checkpoint is the newest one that the batch may refer to.
	checkpoint core.CheckpointMeta
	marker     shutdownMarker
	// newBounds, if set, is the extent of an empty log that replaces the stored one before the batch is applied.
	newBounds *extent
	// afterLoad means that the change follows a load, and makes the loaded state durable.
	afterLoad bool

	// Disk.write sets these. hardState is the hard state after the change. needsTxn means that the change must update
	// replica.db: it follows a load, or changes a promise, the shutdown marker or the format.
	hardState core.HardState
	needsTxn  bool
}

// write makes a change durable, together with pending hints.
func (d *Disk) write(c *change) error {
	d.mergeHints(&c.batch)
	c.hardState = d.hardState
	if c.batch.HardState != nil {
		c.hardState = *c.batch.HardState
	}
	if c.hardState.Membership == "" {
		c.hardState.Membership = d.hardState.Membership // a membership is never removed
	}
	c.needsTxn = c.afterLoad || c.marker != d.marker || !samePromises(&c.hardState, &d.hardState)
	bytes := 0
	for i := range c.batch.Entries {
		bytes += len(c.batch.Entries[i].Payload)
	}
	err := diskwatch.Of(d.space.Meter).Do(diskwatch.Write, bytes, func() error {
		return d.log.write(c, func(state *bbolt.Bucket) error { return d.putRecords(state, c) })
	})
	if err != nil {
		if !errors.Is(err, ErrGap) && !errors.Is(err, errNotLoaded) && !errors.Is(err, errNotRepaired) {
			err = d.fail(fmt.Errorf("storage: write %s: %w", d.directory, err))
		}
		return err
	}
	d.marker, d.hardState = c.marker, c.hardState
	d.hints, d.written = pendingHints{}, true
	return nil
}

// hintsOnly reports whether a batch may be deferred. One that restarts the log at a checkpoint may not. The log is
// asked last, because that waits for its background writes, and only write times such a wait.
func (d *Disk) hintsOnly(batch *vr.Batch) bool {
	return !batch.Sync && !batch.Truncate && batch.Replace == nil && len(batch.Entries) == 0 &&
		(batch.HardState == nil || samePromises(batch.HardState, &d.hardState)) &&
		(batch.TruncateBelow == 0 || batch.TruncateBelow <= d.log.extent().last+1)
}

// samePromises reports whether two hard states differ only in hints.
func samePromises(a, b *core.HardState) bool {
	return a.View == b.View && a.LastNormalView == b.LastNormalView && a.Membership == b.Membership
}

func (d *Disk) deferHints(batch *vr.Batch) {
	if batch.HardState != nil {
		state := *batch.HardState
		d.hints.hardState = &state
	}
	d.hints.truncateBelow = max(d.hints.truncateBelow, batch.TruncateBelow)
}

func (d *Disk) mergeHints(batch *vr.Batch) {
	if batch.HardState == nil {
		batch.HardState = d.hints.hardState
	}
	batch.TruncateBelow = max(batch.TruncateBelow, d.hints.truncateBelow)
}

// flush writes pending hints.
func (d *Disk) flush() error {
	if d.hints == (pendingHints{}) {
		return nil
	}
	return d.Write(vr.Batch{Sync: true})
}

// putRecords writes the hard state, and the other metadata records that have changed.
func (d *Disk) putRecords(state *bbolt.Bucket, c *change) error {
	err := state.Put([]byte(keyHardState), encodeHardState(c.hardState))
	if membership := c.hardState.Membership; membership != d.hardState.Membership {
		err = errors.Join(err, state.Put([]byte(keyMembership), encodeMembership(membership)))
	}
	if c.marker != d.marker {
		err = errors.Join(err, state.Put([]byte(keyMarker), encodeMarker(c.marker)))
	}
	return err
}
