package history

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// base maps the keys of a spilled state to their compacted versions. It has three layers: the pending rows, which
// compaction writes, over the frozen rows, over the store. See docs/internals/DISK.md.
//
// Expiry is lazy: a row that has expired at the horizon does not exist. An entry of the expiry index may be stale,
// because a put does not read the row that it replaces.
type base struct {
	pending rowSet
	frozen  *frozenRows // nil unless a fold is due
	store   *foldedStore
	reader  rows.Reader // the store or, in a snapshot, a view of it
	stored  storedState // after the last fold that was reported
	// spilled is set once the first fold is done. Until then, all keys are also in the object table.
	spilled bool
	// unevicted is how many key numbers Evict has yet to visit.
	unevicted uint32
	// err is the first failed read. Every result since then may be wrong.
	err error
}

// storedState describes the content of the store.
type storedState struct {
	point       basePoint
	firstExpiry txn.Timestamp // of its expiry index; 0 if that is empty
}

func (s storedState) hasExpiryUpTo(ts txn.Timestamp) bool {
	return s.firstExpiry != 0 && s.firstExpiry <= ts
}

// row is an entry of a rows.Space, without the prefix. Its timestamp is 0 if it deletes the entry.
type row struct {
	key string
	version
}

// rowSet holds changes that the store lacks.
type rowSet struct {
	// A key is in data or in deletes. They are separate so that a scan need not pass the deletes that hide no row.
	data, deletes, expiries opaque.Tree[row]
	hint                    btree.PathHint // for keys that arrive in order
	bytes                   int64
	logicalBytes            int64
	// replayBytes is the size of the versions that were compacted into these rows. A restart must replay them.
	replayBytes int64
}

func newRowSet() rowSet {
	less := func(a, b row) bool { return a.key < b.key }
	return rowSet{data: opaque.NewTree(less), deletes: opaque.NewTree(less), expiries: opaque.NewTree(less)}
}

// set changes the compacted version of a key. The zero version deletes it.
func (s *rowSet) set(oid string, v version) {
	next := row{oid, v}
	if old, replaced := s.replace(next); replaced {
		s.bytes -= old.bytes()
		s.logicalBytes -= old.logicalBytes()
		if old.expiry() != 0 {
			opaque.Unwrap(s.expiries).Delete(old.expiryEntry())
		}
	}
	s.bytes += next.bytes()
	s.logicalBytes += next.logicalBytes()
	if v.expiry() != 0 {
		opaque.Unwrap(s.expiries).Set(next.expiryEntry())
	}
}

// replace stores a data row, and returns the previous row of its key.
func (s *rowSet) replace(next row) (old row, replaced bool) {
	into, other := s.data, s.deletes
	if next.ts == 0 {
		into = s.deletes
		other = s.data
	}
	if old, replaced = opaque.Unwrap(into).SetHint(next, &s.hint); replaced {
		return old, true
	}
	return opaque.Unwrap(other).Delete(next)
}

// get returns a key's data row, which may be a delete.
func (s *rowSet) get(oid string) (row, bool) {
	if r, found := opaque.Unwrap(s.data).Get(row{key: oid}); found {
		return r, true
	}
	return opaque.Unwrap(s.deletes).Get(row{key: oid})
}

// len returns the number of changed keys.
func (s *rowSet) len() int { return opaque.Unwrap(s.data).Len() + opaque.Unwrap(s.deletes).Len() }

func (s *rowSet) hasDeletes() bool { return opaque.Unwrap(s.deletes).Len() > 0 }

// ascend returns the rows of a space in ascending order, including deletes.
func (s *rowSet) ascend(space rows.Space) rowCursor {
	if space == rows.Expiries {
		return treeCursor(s.expiries, txn.Range{}, false)
	}
	return overlay(treeCursor(s.data, txn.Range{}, false), treeCursor(s.deletes, txn.Range{}, false), false)
}

// over lays the rows of a range over those of a lower layer. It returns only the deletes that hide one of those.
func (s *rowSet) over(lower rowCursor, space rows.Space, r txn.Range, reverse bool) rowCursor {
	if space == rows.Expiries {
		return overlay(treeCursor(s.expiries, r, reverse), lower, reverse)
	}
	var hint btree.PathHint
	return overlay(treeCursor(s.data, r, reverse), func() row {
		next := lower()
		if deleted, found := opaque.Unwrap(s.deletes).GetHint(next, &hint); found {
			return deleted
		}
		return next
	}, reverse)
}

// bytes returns the approximate memory of a data row, with its index entry.
func (r *row) bytes() int64 {
	if r.expiry() != 0 {
		return int64(2*(entryBytes+len(r.key)) + versionMetaBytes + len(r.value))
	}
	return int64(entryBytes + len(r.key) + len(r.value))
}

// logicalBytes returns the size of the key and its value, or 0 for a delete.
func (r *row) logicalBytes() int64 {
	if r.ts == 0 {
		return 0
	}
	return int64(len(r.key) + len(r.value))
}

func (r *row) existsAt(horizon txn.Timestamp) bool {
	return r.ts != 0 && (r.expiry() == 0 || r.expiry() > horizon)
}

// expiryEntry returns the index entry of a data row with a TTL.
func (r *row) expiryEntry() row { return row{expiryKey(r.expiry(), r.key), version{ts: r.expiry()}} }

const expiryBytes = 8

func expiryKey(ts txn.Timestamp, oid string) string {
	return string(binary.BigEndian.AppendUint64(make([]byte, 0, expiryBytes), uint64(ts))) + oid
}

// expiringKey returns the key of an index entry, whose timestamp is the expiry.
func (r *row) expiringKey() string { return r.key[expiryBytes:] }

// appendValue appends the stored form of a row; see docs/internals/FORMATS.md.
func (r *row) appendValue(data []byte, space rows.Space) []byte {
	if space == rows.Expiries {
		return append(data, 0)
	}
	w := r.write()
	for _, n := range [...]uint64{uint64(w.TS), uint64(w.Installed), uint64(w.Expires), w.Print} {
		data = binary.AppendUvarint(data, n)
	}
	return append(data, w.Value...)
}

// decodeRow reverses appendValue, and returns false if the row is malformed.
func decodeRow(space rows.Space, key string, data []byte) (row, bool) {
	if space == rows.Expiries {
		if len(key) <= expiryBytes {
			return row{}, false
		}
		return row{key, version{ts: txn.Timestamp(binary.BigEndian.Uint64([]byte(key[:expiryBytes])))}}, true
	}
	var n [4]uint64
	for i := range n {
		number, size := binary.Uvarint(data)
		if size <= 0 {
			return row{}, false
		}
		n[i], data = number, data[size:]
	}
	w := Version{TS: txn.Timestamp(n[0]), Kind: txn.Put, Expires: txn.Timestamp(n[2]), Print: n[3]}
	if len(data) > 0 {
		w.Value = slices.Clip(data)
	}
	return row{key, compactedPut(w.TS, txn.OpNumber(n[1]), applyWrite(keyState{}, &w))}, key != "" && w.TS != 0
}

func (b *base) decode(space rows.Space, key string, data []byte) row {
	r, ok := decodeRow(space, key, data)
	if !ok {
		b.fail(fmt.Errorf("history: the stored row %.100q is malformed", space.Key(key)))
		return row{}
	}
	return r
}

func (b *base) fail(err error) {
	if err != nil { // rule: ReadErrorSticks
		b.err = cmp.Or(b.err, err)
	}
}

func (b *base) isSpilled() bool { return b != nil && b.spilled }

// unfolded returns a key's pending or frozen row.
func (b *base) unfolded(oid string) (r row, found bool) {
	r, found = b.pending.get(oid)
	if !found && b.frozen != nil { // rule: ReadFrozenRows
		return b.frozen.get(oid)
	}
	return r, found
}

// getStored returns a key's row in the store, or the zero row.
func (b *base) getStored(oid string) row {
	data, err := b.reader.Get(rows.Data.Key(oid))
	b.fail(err)
	if data == nil {
		return row{}
	}
	return b.decode(rows.Data, oid, data)
}

// get returns a key's compacted version, or nil.
func (b *base) get(oid string, horizon txn.Timestamp) *version {
	r, found := b.unfolded(oid)
	if !found {
		r = b.getStored(oid)
	}
	return b.versionOf(&r, horizon)
}

// versionOf returns a row's version, or nil if its key is absent at the horizon.
func (b *base) versionOf(r *row, horizon txn.Timestamp) *version {
	if r.ts == 0 {
		return nil
	}
	if !r.existsAt(horizon) { // rule: LazyExpiry
		return nil
	}
	return &r.version
}

// rowCursor returns the next row, or one with an empty key at the end.
type rowCursor func() row

func treeCursor(tree opaque.Tree[row], r txn.Range, reverse bool) rowCursor {
	iterator := opaque.Unwrap(tree).Iter() // it holds no lock, and needs no release
	valid, step := false, iterator.Prev
	switch {
	case !reverse:
		valid, step = iterator.Seek(row{key: r.From}), iterator.Next
	case r.To != "" && iterator.Seek(row{key: r.To}):
		valid = iterator.Prev()
	default:
		valid = iterator.Last()
	}
	return func() (next row) {
		if valid && r.Contains(iterator.Item().key) {
			next, valid = iterator.Item(), step()
		}
		return next
	}
}

// overlay merges two cursors. For a key that both have, it returns the upper row.
func overlay(upper, lower rowCursor, reverse bool) rowCursor {
	above, below := upper(), lower()
	return func() (next row) {
		if above.key == "" || below.key != "" && compareKeys(below.key, above.key, reverse) < 0 {
			next, below = below, lower()
			return next
		}
		if below.key == above.key {
			below = lower()
		}
		next, above = above, upper()
		return next
	}
}

// storedCursor returns the store's rows in a range. The caller must call done.
func (b *base) storedCursor(space rows.Space, r txn.Range, reverse bool) (next rowCursor, done func()) {
	cursor, ended := space.Iterate(b.reader, r, reverse), false
	done = func() {
		if !ended {
			ended = true
			b.fail(cursor.Close())
		}
	}
	return func() row {
		if !ended {
			if key, data := cursor.Next(); key != "" {
				return b.decode(space, key[1:], data)
			}
		}
		done()
		return row{}
	}, done
}

// cursor returns the rows of all layers in a range, with a delete for each hidden row. The caller must call done.
func (b *base) cursor(space rows.Space, r txn.Range, reverse bool) (next rowCursor, done func()) {
	next, done = func() row { return row{} }, func() {}
	if space == rows.Data || b.stored.firstExpiry != 0 {
		next, done = b.storedCursor(space, r, reverse)
	}
	return b.withUnfolded(next, space, r, reverse), done
}

// withUnfolded lays the frozen and pending rows of a range over its stored rows.
func (b *base) withUnfolded(next rowCursor, space rows.Space, r txn.Range, reverse bool) rowCursor {
	if b.frozen != nil { // rule: ReadFrozenRows
		next = b.frozen.over(next, space, r, reverse)
	}
	return b.pending.over(next, space, r, reverse)
}

// hiddenSteps returns what a stored row costs beyond one step, if an unfolded row hides it. It is read all the same.
func (b *base) hiddenSteps(stored row) int {
	steps := rows.Steps(stored.value) - 1
	if steps > 0 {
		if _, hidden := b.unfolded(stored.key); hidden {
			return steps
		}
	}
	return 0
}

// keyView has all versions of a key, in memory and in the base.
type keyView struct {
	*object
	below *version // the compacted version, if the object lacks it
	steps int      // what it has cost to find; see rows.Steps
}

// merge calls fn for the keys of a range in order, until fn returns false. inMemory must iterate over the objects of
// that range. A view is valid only during its call, and may have no versions.
func (b *base) merge(
	r txn.Range, reverse bool, horizon txn.Timestamp, inMemory func(func(*object) bool), fn func(keyView) bool,
) {
	if !b.isSpilled() { // rule: ScanBase (true)
		inMemory(func(o *object) bool { return fn(keyView{object: o, steps: 1}) })
		return
	}
	stored, done := b.storedCursor(rows.Data, r, reverse)
	defer done()
	hiddenSteps := 0
	next := b.withUnfolded(func() row {
		read := stored()
		hiddenSteps += b.hiddenSteps(read)
		return read
	}, rows.Data, r, reverse)
	head, more, onlyInBase := next(), true, object{}
	visitHead := func(o *object) {
		onlyInBase.oid = head.key
		view := keyView{object: o, steps: rows.Steps(head.value) + hiddenSteps}
		hiddenSteps = 0
		if !o.hasVersionAt(horizon) {
			view.below = b.versionOf(&head, horizon)
		}
		if more = fn(view); more {
			head = next()
		}
	}
	inMemory(func(o *object) bool {
		for more && head.key != "" && compareKeys(head.key, o.oid, reverse) < 0 {
			visitHead(&onlyInBase)
		}
		switch {
		case !more:
		case head.key == o.oid:
			visitHead(o)
		default:
			more = fn(keyView{object: o, steps: 1})
		}
		return more
	})
	for more && head.key != "" {
		visitHead(&onlyInBase)
	}
}

// below returns a key's compacted version if only the base has it, or nil.
func (s *versionStore) below(oid string, o *object) *version {
	if s.base.isSpilled() && !o.hasVersionAt(s.horizon) { // rule: ReadBase
		return s.base.get(oid, s.horizon)
	}
	return nil
}

// ofView is like versionStore.of, with the base.
func (s *versionStore) ofView(view keyView, ts txn.Timestamp) *version {
	v := s.of(view.object, ts)
	if v == &s.absent && view.below != nil && view.below.ts <= ts {
		return view.below
	}
	return v
}

// descendKey is like archive.descend, and reads the base only if fn needs more than the versions in memory.
func (s *versionStore) descendKey(oid string, ts txn.Timestamp, fn func(*version) bool) {
	if o := s.objects.get(oid); s.descend(o, ts, fn) {
		if v := s.below(oid, o); v != nil && v.ts <= ts {
			fn(v)
		}
	}
}

// ascendExpiries calls fn for the entries of all expiry indexes above a timestamp, in timestamp order, until it returns
// false. An entry may be stale; see expiresAt. If it repeats another one, its key is empty.
//
// Within a timestamp, the entries of the base come last, in key order. Those up to the position seen are skipped.
func (s *versionStore) ascendExpiries(
	after txn.Timestamp, seen txn.ChangePosition, fn func(ts txn.Timestamp, oid string) bool,
) {
	next, done := func() row { return row{} }, func() {}
	if s.base.isSpilled() { // rule: ExpiryIndex
		from := expiryKey(seen.TS+1, "") // expiries precede the writes of their timestamp
		if seen.Expired {
			from = expiryKey(seen.TS, txn.Successor(seen.OID))
		}
		from = max(from, expiryKey(max(after, s.horizon)+1, ""))
		next, done = s.base.cursor(rows.Expiries, txn.Range{From: from}, false)
	}
	defer done()
	head, more, last := next(), true, timeEntry{}
	visitBase := func(upTo txn.Timestamp) {
		for ; more && head.key != "" && head.ts <= upTo; head = next() {
			oid := head.expiringKey()
			if s.objects.get(oid).hasVersionAt(head.ts) { // that version has its own entry
				oid = ""
			}
			more = fn(head.ts, oid)
		}
	}
	s.expiries.ascend(after+1, func(e timeEntry) bool {
		visitBase(e.ts - 1)
		oid := s.objects.at(e.number).oid
		if e == last { // atomic operations repeat the expiry of the version below them
			oid = ""
		}
		last, more = e, more && fn(e.ts, oid)
		return more
	})
	visitBase(latest)
}

// expiresAt reports whether an indexed expiry takes effect, given the key's version at that timestamp.
func (s *versionStore) expiresAt(v *version, ts txn.Timestamp) bool {
	return v.expiry() == ts // rule: CheckExpiryEntry (true)
}
