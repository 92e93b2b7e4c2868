package group

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// image is one state of a disk.
type image struct {
	hardState  core.HardState
	checkpoint checkpoint
	// entries are the log, without a gap. Invariant: the first is at most one above the checkpoint.
	entries []core.Entry
	// truncated are the entries that were removed from the start of the log. They are only appended to.
	truncated []core.Entry
	// end is the op-number of the last entry: the next entry follows it, unless the log continues from a checkpoint.
	end core.OpNumber
	damage
}

// disk is the storage of one replica.
//
// With DurabilitySync the image is the durable state. Batches that are written but not synced survive if only the
// process dies; a power failure loses a suffix of them.
//
// Both log stores of replication/vr/storage stay within this model: a batch is atomic (a bbolt transaction, or one
// checksummed record in a segment), a crash loses only a suffix of the batches, and whatever Load has returned
// survives. In both, entries that a batch removed from the start of the log may still exist. The segmented log may lose
// more in one case, which is not simulated: acknowledged batches that are damaged on disk before its mark covers them
// (docs/internals/FORMATS.md).
//
// With DurabilityAsync and DurabilityMemory the image is the written state, and afterCrash is the state that survives a
// crash. With DurabilityAsync a prefix of the later batches also survives. With DurabilityMemory it is the state at the
// last clean shutdown, plus the views that were promised since.
type disk struct {
	image
	durability core.Durability
	afterCrash image
	// part is a partly received checkpoint of another replica.
	part partialCheckpoint
	// unsynced are written batches in their order.
	unsynced []core.Batch
	newest   core.Batch // in async and memory
	// used: the disk has been written to. clean: the last shutdown was clean, and the replica has not started since.
	used, clean bool
	// inspect, if set, is called with each batch before it changes the image.
	inspect func(*core.Batch)
	// failed is the error of the first invalid batch.
	failed error
}

// write gives a batch to the operating system, or, unless the durability is DurabilitySync, to the storage.
func (d *disk) write(b core.Batch) {
	d.used = true
	if d.durability != core.DurabilityMemory {
		d.unsynced = append(d.unsynced, b)
	}
	if d.durability != core.DurabilitySync {
		d.newest = b
		d.applyTo(&d.image, &d.newest, true)
	}
}

// sync makes all writes durable; with DurabilityMemory, only the views.
func (d *disk) sync() error { return d.makeDurable(len(d.unsynced)) }

// crash discards the unsynced batches, except the oldest survivors.
func (d *disk) crash(survivors int) error {
	if d.durability != core.DurabilityMemory {
		_ = d.makeDurable(survivors)
	}
	d.unsynced = d.unsynced[:0]
	if d.durability != core.DurabilitySync {
		d.image = d.afterCrash.clone(d.entries)
	}
	return d.failed
}

// shutDown makes everything durable and sets the shutdown marker.
func (d *disk) shutDown() {
	_ = d.makeDurable(len(d.unsynced))
	d.afterCrash, d.clean = d.clone(d.afterCrash.entries), true
}

// promised returns the hard state whose views survive any crash.
func (d *disk) promised() *core.HardState {
	if d.durability == core.DurabilitySync {
		return &d.hardState
	}
	return &d.afterCrash.hardState
}

// lossy reports whether a replica that starts from this disk has to recover.
func (d *disk) lossy() bool {
	return d.durability != core.DurabilitySync && d.used && !d.clean && d.promised().LastNormalView > 0
}

// install makes a checkpoint the newest, and durable except with DurabilityMemory. It is a separate file, so it may
// be durable while earlier batches are lost.
func (d *disk) install(c checkpoint) {
	d.image.install(c)
	if d.part.exists && d.part.identity.Meta.Op <= c.meta.Op {
		d.part = partialCheckpoint{}
	}
	if d.durability == core.DurabilityAsync {
		d.afterCrash.install(c)
	}
}

func (d *disk) makeDurable(count int) error {
	if d.durability == core.DurabilityMemory {
		d.afterCrash.hardState.View, d.afterCrash.hardState.LastNormalView = d.hardState.View, d.hardState.LastNormalView
		d.afterCrash.hardState.Membership = d.hardState.Membership
		return d.failed
	}
	for i := range count {
		if d.durability == core.DurabilitySync {
			d.applyTo(&d.image, &d.unsynced[i], true)
		} else {
			d.applyTo(&d.afterCrash, &d.unsynced[i], false)
		}
	}
	d.unsynced = append(d.unsynced[:0], d.unsynced[count:]...)
	return d.failed
}

func (d *disk) applyTo(on *image, b *core.Batch, inspected bool) {
	if inspected && d.inspect != nil {
		d.inspect(b)
	}
	if err := on.applyBatch(b); err != nil && d.failed == nil {
		d.failed = err
	}
}

// emptied returns a new disk that reuses this one's memory.
func (d *disk) emptied() disk {
	return disk{
		image: image{entries: d.entries[:0]}, afterCrash: image{entries: d.afterCrash.entries[:0]}, unsynced: d.unsynced[:0],
	}
}

// clone copies an image, reusing the memory of entries that are no longer needed.
func (img *image) clone(into []core.Entry) image {
	return image{
		hardState: img.hardState, checkpoint: img.checkpoint, entries: append(into[:0], img.entries...), end: img.end,
		truncated: slices.Clip(img.truncated), damage: img.damage,
	}
}

// applyBatch applies one batch. It returns an error for a batch that no log store could apply.
func (img *image) applyBatch(b *core.Batch) error {
	if b.HardState != nil {
		img.hardState = *b.HardState
	}
	if b.Replace != nil {
		img.entries, img.damage, img.end = img.entries[:0], damage{}, b.Replace.Op
	}
	if b.Truncate {
		img.keepTo(b.TruncateAbove)
		img.end = min(img.end, b.TruncateAbove)
	}
	if b.TruncateBelow > img.end+1 && (len(b.Entries) == 0 || b.Entries[0].Op != img.end+1) {
		img.entries, img.end = img.entries[:0], b.TruncateBelow-1 // the log continues from a checkpoint
	}
	if len(b.Entries) > 0 {
		if first := b.Entries[0].Op; first != img.end+1 {
			return fmt.Errorf("entry %d written where %d belongs", first, img.end+1)
		}
		img.end = b.Entries[len(b.Entries)-1].Op
	}
	joint := len(img.entries)
	img.entries = append(img.entries, b.Entries...)
	for i := max(joint, 1); i < len(img.entries); i++ {
		if img.entries[i].Op != img.entries[i-1].Op+1 {
			return fmt.Errorf("entry %d written after entry %d", img.entries[i].Op, img.entries[i-1].Op)
		}
	}
	if b.TruncateBelow > 0 {
		img.keepFrom(b.TruncateBelow)
	}
	if len(img.entries) > 0 && img.entries[0].Op > img.checkpoint.meta.Op+1 {
		return fmt.Errorf("the log begins at entry %d with nothing below but checkpoint %d", img.entries[0].Op, img.checkpoint.meta.Op)
	}
	return nil
}

func (img *image) keepTo(op core.OpNumber) {
	for len(img.entries) > 0 && img.entries[len(img.entries)-1].Op > op {
		img.entries = img.entries[:len(img.entries)-1]
	}
}

func (img *image) keepFrom(op core.OpNumber) {
	drop := 0
	for drop < len(img.entries) && img.entries[drop].Op < op {
		drop++
	}
	img.truncated = append(img.truncated, img.entries[:drop]...)
	img.entries = img.entries[:copy(img.entries, img.entries[drop:])] // no other reader exists: a restart gets a copy
}

// last is the op-number of the last entry.
func (img *image) last() (op core.OpNumber, any bool) {
	if len(img.entries) == 0 {
		return 0, false
	}
	return img.entries[len(img.entries)-1].Op, true
}

// entry returns the entry of an op-number, or nil.
func (img *image) entry(op core.OpNumber) *core.Entry {
	if len(img.entries) == 0 || op < img.entries[0].Op {
		return nil
	}
	at := int(op - img.entries[0].Op)
	if at >= len(img.entries) {
		return nil
	}
	return &img.entries[at]
}

// holds reports whether the disk has the operation with this hash, in the log or in the checkpoint.
func (img *image) holds(op core.OpNumber, hash core.Hash) bool {
	if op <= img.checkpoint.meta.Op {
		return true
	}
	entry := img.entry(op)
	return entry != nil && entry.Hash == hash
}

// durableTo returns the op-number up to which nothing is missing.
func (img *image) durableTo() core.OpNumber {
	if last, any := img.last(); any {
		return max(last, img.checkpoint.meta.Op)
	}
	return img.checkpoint.meta.Op
}

// restored returns the state that a replica starts from.
func (d *disk) restored() core.Restored {
	entries, damaged := d.readIntact()
	return core.Restored{
		HardState:  d.hardState,
		Checkpoint: d.checkpoint.meta,
		Entries:    append([]core.Entry(nil), entries...),
		Damaged:    damaged,
		Recover:    d.durability != core.DurabilitySync && d.used && !d.clean,
	}
}
