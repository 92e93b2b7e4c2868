package history

import (
	"cmp"
	"errors"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// A fold writes the frozen rows to the store, as a part of a checkpoint. That checkpoint has the store's files in place
// of the keys of a base file. Its deltas are replayed over them in the same way.

// reapBytesMin limits the memory for the expired rows that a fold removes, in addition to that of its frozen rows.
// It also limits the values that the fold reads for them, to reapReadRatio times as much.
const reapBytesMin, reapReadRatio = 8 << 20, 16

// frozenRows are the changes up to a point that the store lacks. They are immutable.
type frozenRows struct {
	rowSet
	point basePoint
	all   *snapshotData // for the first fold, which writes all compacted keys
}

// foldedStore is a store with the point of its content. Only checkpoints use the point, one at a time.
type foldedStore struct {
	rows.Store
	point basePoint
}

// rowSaver is the FileWriter of a state that spills.
type rowSaver interface {
	// SaveRows adds the state's store to the checkpoint, and returns the argument of Options.OpenRows.
	SaveRows() (index [32]byte, err error)
}

var errStoreAhead = errors.New("history: a newer snapshot has changed the store")

// fold brings the store up to the frozen rows of a snapshot's base. It may be repeated after a failed checkpoint.
func (b *base) fold() error {
	point := b.stored.point
	if b.frozen != nil {
		point = b.frozen.point
	}
	if b.store.point.applied > point.applied { // rule: StoreNotAhead
		return errStoreAhead
	}
	if b.err != nil || b.frozen == nil {
		return b.err
	}
	if err := b.store.Ingest(b.writeFrozen); err != nil {
		return err
	}
	return b.describeStore(point)
}

// describeStore records the point of the store's current content, and finds its first expiry.
func (b *base) describeStore(point basePoint) error {
	current := base{reader: b.store}
	next, done := current.storedCursor(rows.Expiries, txn.Range{}, false)
	b.store.point, b.stored = point, storedState{point: point, firstExpiry: next().ts}
	done()
	return current.err
}

// writeFrozen is the rows.Batch of a fold.
func (b *base) writeFrozen(add func(key string, value []byte) error) (err error) {
	var buffer []byte
	write := func(space rows.Space, r row) bool {
		if r.ts == 0 {
			err = add(space.Key(r.key), nil)
		} else {
			buffer = r.appendValue(buffer[:0], space)
			err = add(space.Key(r.key), buffer)
		}
		return err == nil
	}
	f, derived := b.frozen, newRowSet()
	if f.all != nil {
		f.all.eachObject(func(o *object) bool {
			for v := range f.all.archive.ascend(o, 0, f.point.horizon) {
				if r := (row{o.oid, v}); write(rows.Data, r) && r.expiry() != 0 {
					opaque.Unwrap(derived.expiries).Set(r.expiryEntry())
				}
			}
			return err == nil
		})
	}
	if b.stored.firstExpiry != 0 {
		b.reapExpired(&derived)
		b.reapReplacedEntries(&derived)
	}
	for _, space := range []rows.Space{rows.Data, rows.Expiries} {
		next := overlay(f.ascend(space), derived.ascend(space), false)
		for r := next(); err == nil && r.key != ""; r = next() {
			write(space, r)
		}
	}
	return cmp.Or(err, b.err)
}

// reapExpired adds deletes for the stored rows that have expired, and for their index entries.
func (b *base) reapExpired(into *rowSet) {
	horizon, budget := b.frozen.point.horizon, reapBytesMin+b.frozen.bytes
	next, done := b.storedCursor(rows.Expiries, txn.Range{To: expiryKey(horizon+1, "")}, false)
	defer done()
	for entry := next(); entry.key != "" && budget > 0; entry = next() {
		opaque.Unwrap(into.expiries).Set(row{key: entry.key})
		r := b.getStored(entry.expiringKey())
		budget -= entry.bytes() + int64(len(r.value)/reapReadRatio)
		if !r.existsAt(horizon) { // rule: ReapOnlyExpired (true)
			opaque.Unwrap(into.deletes).Set(row{key: entry.expiringKey()})
		}
	}
}

// reapReplacedEntries adds deletes for the index entries of keys that were deleted or got another TTL. A key that is
// renewed often would otherwise leave an entry in every fold. Other puts are not worth a read.
func (b *base) reapReplacedEntries(into *rowSet) {
	next := b.frozen.ascend(rows.Data)
	for r := next(); b.err == nil && r.key != ""; r = next() {
		if r.ts == 0 || r.expiry() != 0 {
			if old := b.getStored(r.key); old.expiry() != 0 {
				opaque.Unwrap(into.expiries).Set(row{key: old.expiryEntry().key})
			}
		}
	}
}

// writeStore writes the base file of a spilled state, which only names the store.
func (w versionWriter) writeStore() (storedFile, error) {
	saver, ok := w.files.(rowSaver)
	if !ok {
		return storedFile{}, checkpointError("the storage cannot hold a spilled state")
	}
	index, err := saver.SaveRows()
	if err != nil {
		return storedFile{}, err
	}
	return w.create(func(e *fileEncoder) error {
		e.base(w.point())
		e.store(index)
		return nil
	})
}

// eachPending calls fn for changes that lead from the store to the compacted versions of the snapshot. They replace the
// delta files since the fold, if those are lost. Each row becomes a drop and an import.
func (w versionWriter) eachPending(fn func(*change) error) error {
	horizon := w.data.header.VersionHorizon
	err := fn(&change{Version: Version{TS: horizon}})
	next := w.data.base.pending.ascend(rows.Data)
	for r := next(); err == nil && r.key != ""; r = next() {
		err = fn(&change{oid: r.key, Version: Version{TS: horizon, Installed: w.Applied()}})
		if err == nil && r.existsAt(horizon) {
			err = fn(&change{oid: r.key, Version: r.write()})
		}
	}
	return err
}

// loadStore opens the store that a base file names. The state either keeps it, or takes all its keys into memory.
func (l *fileLoader) loadStore(index [32]byte) error {
	s, point := l.state, l.layout.base
	if s.format < FormatSpill || s.options.OpenRows == nil {
		return checkpointError("it has data on disk, which needs log format %d and a data directory", FormatSpill)
	}
	store, keep, err := s.options.OpenRows(index)
	if err != nil {
		return err
	}
	if keep {
		s.versions.attach(store)
		s.versions.base.spilled = true
		return s.versions.base.describeStore(point)
	}
	l.unspilled = true // rule: UnspillRewrites
	b := base{reader: store}
	next, done := b.storedCursor(rows.Data, txn.Range{}, false)
	for r := next(); r.key != ""; r = next() {
		if r.existsAt(point.horizon) {
			s.versions.install(r.key, r.write())
		}
	}
	done()
	return b.err
}
