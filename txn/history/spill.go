package history

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// This file moves keys between memory and the base. A key of a spilled state is in memory while it has a version above
// the horizon. Spilling is local to a replica: no verdict, read or hash depends on it.

const (
	// foldBytesMax is the size at which pending rows are frozen, unless a quarter of the memory limit is less.
	foldBytesMax = 64 << 20
	// evictKeysMax limits the keys that one call of Evict examines.
	evictKeysMax = 4096
)

// SpillStatus describes how far the replica has spilled, and what its driver must do next.
func (p *Primary) SpillStatus() rows.Status {
	s, limit := p.state, p.options.MemoryMax
	b, fileBytes := s.versions.base, s.versions.liveFileBytes()
	if b == nil {
		outgrown := limit > 0 && p.outgrown || isOutgrown(s.DataBytes(), limit)
		return rows.Status{
			SpillDue: outgrown && p.disk == rows.DiskAvailable, Saturated: p.isSaturated(), FileBytes: fileBytes,
			LogicalBytes: s.versions.logicalBytes,
		}
	}
	foldBytes := int64(foldBytesMax)
	if limit > 0 {
		foldBytes = min(foldBytes, limit/4)
	}
	// A fold removes only a limited number of expired rows.
	unfinished := b.stored.hasExpiryUpTo(b.stored.point.horizon)
	return rows.Status{
		Spilled: b.spilled, Frozen: b.frozen != nil, UnfoldedBytes: b.bytes(), Saturated: p.isSaturated(),
		FreezeDue:   max(b.pending.bytes, b.pending.replayBytes) > foldBytes || unfinished,
		Reclaimable: b.pending.hasDeletes() || b.stored.hasExpiryUpTo(s.versions.horizon),
		PendingRows: b.pending.len(), FileBytes: fileBytes + b.bytes(),
		LogicalBytes: s.versions.logicalBytes + b.logicalBytes(),
	}
}

// isOutgrown reports whether data are too large to stay in memory. A limit of 0 means none.
func isOutgrown(bytes, limit int64) bool { return limit > 0 && bytes >= limit-limit/8 }

// bytes returns the approximate memory of the pending and frozen rows.
func (b *base) bytes() int64 {
	switch {
	case b == nil:
		return 0
	case b.frozen == nil:
		return b.pending.bytes
	default:
		return b.pending.bytes + b.frozen.bytes
	}
}

// logicalBytes returns the size of the keys and values that have left the object table, and are not in the store yet.
func (b *base) logicalBytes() int64 {
	switch {
	case !b.spilled:
		return 0
	case b.frozen == nil:
		return b.pending.logicalBytes
	default:
		return b.pending.logicalBytes + b.frozen.logicalBytes
	}
}

// Spill makes the next checkpoint write all compacted keys to an empty store. It may be called once, from FormatSpill
// on. After State.Checkpointed, call Evict.
func (s *State) Spill(store rows.Store) {
	all := snapshotData{objects: s.objects.copy(), archive: s.versions.copy()}
	s.versions.attach(store)
	s.Freeze()
	s.versions.base.frozen.all = &all // rule: FirstFoldWritesAll
}

func (s *versionStore) attach(store rows.Store) {
	s.base = &base{pending: newRowSet(), store: &foldedStore{Store: store}, reader: store}
}

// Freeze hands the pending rows of a state that spills to the next checkpoint, unless earlier ones are still frozen.
func (s *State) Freeze() {
	if b := s.versions.base; b != nil && b.frozen == nil {
		b.frozen = &frozenRows{rowSet: b.pending, point: basePoint{horizon: s.versions.horizon, applied: s.applied}}
		b.pending = newRowSet()
	}
}

// thaw drops the frozen rows if they are those that the checkpoint of a snapshot has folded.
func (s *versionStore) thaw(folded *base) {
	b := s.base
	if folded == nil || b.frozen == nil {
		return
	}
	if b.frozen != folded.frozen { // rule: ThawOnlyFolded
		return
	}
	if !b.spilled {
		b.unevicted = uint32(len(s.objects.all) * pageItems)
	}
	b.spilled, b.frozen, b.stored = true, nil, folded.stored
}

// Evict removes some of the keys that the first fold has stored from memory, and reports whether there may be more.
func (s *State) Evict() bool {
	b := s.versions.base
	if b == nil {
		return false
	}
	for range min(b.unevicted, evictKeysMax) {
		b.unevicted--
		s.versions.evict(b.unevicted)
	}
	return b.unevicted > 0
}

// holdsOnlyRecent reports whether every key in memory has a version above the horizon.
func (s *versionStore) holdsOnlyRecent() bool { return s.base.isSpilled() && s.base.unevicted == 0 }

// IsCold reports whether a read of a key at ts needs the store.
func (s *State) IsCold(oid string, ts txn.Timestamp) bool {
	if !s.versions.base.isSpilled() || s.objects.get(oid).hasVersionAt(ts) {
		return false
	}
	_, found := s.versions.base.unfolded(oid)
	return !found
}

// Err returns the first error of reading the store. The state is then unusable, and the caller must discard the result
// of the call that has caused the error.
func (s *State) Err() error {
	if s.versions.base == nil {
		return nil
	}
	return s.versions.base.err
}

// loadCompacted brings a key's compacted version into memory, for an atomic operation above it.
func (s *versionStore) loadCompacted(o *object, number uint32) {
	if v := s.below(o.oid, o); v != nil {
		s.put(o, v)
		s.countCompacted(o.oid, number, v, 1)
	}
}

// compactKey compacts a key because of its version at ts or, if ts is 0, because of an expiry. It writes one row,
// however many versions of the key the horizon has passed.
func (s *versionStore) compactKey(number uint32, ts txn.Timestamp) {
	o := s.objects.at(number)
	oid, changes := o.oid, s.base != nil && o.hasVersionAt(s.horizon)
	s.compactObject(number)
	if !changes {
		return
	}
	switch v := s.of(s.objects.at(number), s.horizon); {
	case v == &s.absent:
		s.base.pending.set(oid, version{}) // rule: RowOfDelete
	case v.ts == ts:
		s.recordCompacted(number, *v)
	}
}

// recordCompacted writes the row of a key's new compacted version.
func (s *versionStore) recordCompacted(number uint32, v version) {
	o := s.objects.at(number)
	v.value = slices.Clip(v.value)
	if v.ts != o.current.ts {
		v.value = detach(v.value)
	}
	s.base.pending.set(o.oid, v)
	s.evict(number)
}

// evict removes a key from memory if it has only a compacted version.
func (s *versionStore) evict(number uint32) {
	if !s.base.spilled { // rule: EvictAfterFirstFold
		return
	}
	if o := s.objects.at(number); !o.hasVersions() || o.current.ts > s.horizon {
		return
	}
	o := s.objects.pages.mutable(number)
	s.countLive(o, -1)
	s.countCompacted(o.oid, number, &o.current, -1)
	o.current = version{}
	s.objects.removeIfUnused(number)
}

// dropRow deletes a key's row for a drop at op, unless the drop is replayed over a store that is newer.
func (b *base) dropRow(oid string, op txn.OpNumber) {
	if op <= b.stored.point.applied { // rule: DropOnlyOlderRow
		return
	}
	b.pending.set(oid, version{}) // rule: RowOfDrop
}

// snapshot returns a copy that later changes and folds do not affect.
func (b *base) snapshot() *base {
	if b == nil {
		return nil
	}
	c := *b
	c.pending.data = opaque.Wrap(opaque.Unwrap(b.pending.data).Copy())
	c.pending.deletes = opaque.Wrap(opaque.Unwrap(b.pending.deletes).Copy())
	c.pending.expiries = opaque.Tree[row]{} // a snapshot does not read them
	c.reader = b.store.View()               // rule: SnapshotHoldsView
	return &c
}

// Release frees the snapshot of a state that spills. It returns the first error of reading the store, after which the
// result of Hash is invalid.
func (snap *Snapshot) Release() error {
	b := snap.data.base
	if b == nil {
		return nil
	}
	if view, ok := b.reader.(rows.View); ok {
		view.Release()
	}
	b.reader = nil
	return b.err
}
