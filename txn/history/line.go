package history

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"

	"github.com/viewline/viewline/txn"
)

// pendingTxn is a transaction on a line: prepared, or in flight at the primary.
type pendingTxn struct {
	txn *txn.Transaction
	op  txn.OpNumber // where it was prepared; 0 in flight
	// sequence distinguishes copies of one attempt in flight; 0 for a prepared transaction.
	sequence uint64
	// commits: its operation in flight also commits it, or the front has proposed its CommitTxn. after: its operation is a
	// decided one, and this is its After.
	committing  bool
	after       uint64
	placeholder txn.Timestamp // the one that stood for its own until it was admitted; 0: none did. See AdmitNow
	// access are the users of what it writes and then of what it reads, if its line has lists.
	access []*keyAccess
}

// lineEntry is the position of a member in the order of timestamps.
type lineEntry struct {
	ts      txn.Timestamp
	pending *pendingTxn // nil only in a search key, which sorts before all entries with its timestamp
}

// line is a set of undecided transactions, indexed by timestamp, by written objects and by read objects.
type line struct {
	byTS *btree.BTreeG[lineEntry]
	// objects has the users of each object. The line of a State shares it with that of its Front.
	objects  *objectTable
	inFlight bool // it is that of a Front
	indexed  bool // its members are in the lists of their objects; in format 2 only the primary asks for that
	// total is the total load; needing is the load of the transactions that have each shard as a participant.
	total         usage
	byParticipant map[txn.ShardID]usage
}

func newLine(objects *objectTable) line {
	return line{byTS: newTree(entryLess), objects: objects, byParticipant: map[txn.ShardID]usage{}}
}

func entryLess(a, b lineEntry) bool {
	if a.ts != b.ts {
		return a.ts < b.ts
	}
	return a.pending != b.pending && compareTied(a.pending, b.pending) < 0
}

// compareTied orders members with equal timestamps, which only copies and faulty clocks produce.
func compareTied(a, b *pendingTxn) int {
	if a == nil || b == nil {
		return cmp.Compare(boolToInt(a != nil), boolToInt(b != nil))
	}
	if c := a.txn.ID.Compare(b.txn.ID); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.txn.Number, b.txn.Number), cmp.Compare(a.sequence, b.sequence))
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (l *line) len() int { return l.byTS.Len() }

func (l *line) add(m *pendingTxn) {
	l.updateUsage(m.txn, usage.plus)
	l.byTS.Set(lineEntry{ts: m.txn.TS, pending: m})
	if l.indexed {
		l.index(m)
	}
}

func (l *line) remove(m *pendingTxn) {
	l.updateUsage(m.txn, usage.minus)
	l.byTS.Delete(lineEntry{ts: m.txn.TS, pending: m})
	if l.indexed {
		l.unindex(m)
	}
}

// index adds a member to the lists of its objects.
func (l *line) index(m *pendingTxn) {
	m.access = make([]*keyAccess, 0, len(m.txn.Writes)+len(m.txn.Reads))
	for i := range m.txn.Writes {
		u := l.objects.acquireAccess(m.txn.Writes[i].OID)
		m.access = append(m.access, u)
		of := u.listsOf(l.inFlight)
		of.writers = insertPending(of.writers, m)
	}
	for i := range m.txn.Reads {
		u := l.objects.acquireAccess(m.txn.Reads[i].OID)
		m.access = append(m.access, u)
		of := u.listsOf(l.inFlight)
		of.readers = insertPending(of.readers, m)
	}
}

func (l *line) unindex(m *pendingTxn) {
	for i, u := range m.access {
		of := u.listsOf(l.inFlight)
		if i < len(m.txn.Writes) {
			of.writers = removePending(of.writers, m)
		} else {
			of.readers = removePending(of.readers, m)
		}
	}
	for _, u := range m.access {
		l.objects.releaseAccess(u)
	}
	m.access = nil
}

// useObjects lets the line use another table of objects from now on, and forgets what its front has proposed.
func (l *line) useObjects(objects *objectTable) {
	l.each(func(m *pendingTxn) { m.committing, m.access = false, nil })
	l.objects, l.indexed = objects, false
}

// dropIndex is for a new Lead: probably another replica will need the lists.
func (l *line) dropIndex() {
	if l.indexed {
		l.each(l.unindex)
		l.indexed = false
	}
}

// find returns the number of an object, to ask for its users.
func (l *line) find(oid string) uint32 {
	if !l.indexed {
		l.indexed = true
		l.each(l.index)
	}
	return l.objects.find(oid)
}

// accessOf returns the users of an object.
func (l *line) accessOf(oid string) *keyAccess { return l.objects.accessOf(l.find(oid)) }

func (l *line) each(fn func(*pendingTxn)) {
	l.byTS.Scan(func(e lineEntry) bool {
		fn(e.pending)
		return true
	})
}

// minTimestamp returns the smallest timestamp on the line.
func (l *line) minTimestamp() (txn.Timestamp, bool) {
	first, ok := l.byTS.Min()
	return first.ts, ok
}

// otherAt returns a member with exactly this timestamp that does not belong to the transaction self.
func (l *line) otherAt(ts txn.Timestamp, self txn.TxnID) (found *pendingTxn) {
	l.byTS.Ascend(lineEntry{ts: ts}, func(e lineEntry) bool {
		if e.ts == ts && e.pending.txn.ID != self {
			found = e.pending
		}
		return e.ts == ts && found == nil
	})
	return found
}

// spareAccessMax limits the lists that are kept for other objects.
const spareAccessMax = 1024

// keyAccess are the undecided transactions that use one object, each list ascending by timestamp. Nearly always a list has at
// most one.
type keyAccess struct {
	number   uint32 // of the object
	prepared accessLists
	inFlight accessLists
	envelope *envelope // covers all writers; nil until a validation needs it
}

// accessLists are those on one line.
type accessLists struct{ writers, readers []*pendingTxn }

func (u *keyAccess) isEmpty() bool {
	return len(u.prepared.writers)+len(u.prepared.readers)+len(u.inFlight.writers)+len(u.inFlight.readers) == 0
}

// writers returns the lists of both lines.
func (u *keyAccess) writers() [2][]*pendingTxn {
	return [2][]*pendingTxn{u.prepared.writers, u.inFlight.writers}
}

// eachWriterAbove calls fn for the writers on both lines with a timestamp above ts.
func (u *keyAccess) eachWriterAbove(ts txn.Timestamp, fn func(*pendingTxn)) {
	for _, writers := range u.writers() {
		for i := len(writers) - 1; i >= 0 && writers[i].txn.TS > ts; i-- {
			fn(writers[i])
		}
	}
}

// listsOf returns those on the line in flight, or on that of what is prepared.
func (u *keyAccess) listsOf(inFlight bool) *accessLists {
	if inFlight {
		return &u.inFlight
	}
	return &u.prepared
}

// acquireAccess returns the users of an object, to which one is to be added at once.
func (t *objectTable) acquireAccess(oid string) *keyAccess {
	number, known := t.numbers[oid]
	if !known {
		number = t.add(oid)
	}
	for int(number) >= len(t.access) {
		t.access = append(t.access, nil)
	}
	if t.access[number] == nil {
		t.access[number] = t.newAccess()
		t.access[number].number = number
	}
	return t.access[number]
}

// newAccess returns users of no object. Their lists keep their room, so that few have to grow.
func (t *objectTable) newAccess() *keyAccess {
	last := len(t.spareAccess) - 1
	if last < 0 {
		return &keyAccess{}
	}
	u := t.spareAccess[last]
	t.spareAccess = t.spareAccess[:last]
	return u
}

// releaseAccess is called when a user has left an object.
func (t *objectTable) releaseAccess(u *keyAccess) {
	if !u.isEmpty() || t.access[u.number] != u {
		return
	}
	t.access[u.number], u.envelope = nil, nil
	t.removeIfUnused(u.number)
	if len(t.spareAccess) < spareAccessMax {
		t.spareAccess = append(t.spareAccess, u)
	}
}

// accessOf returns the users of an object by its number, which may be nowhere.
func (t *objectTable) accessOf(number uint32) *keyAccess {
	if int(number) < len(t.access) && t.access[number] != nil {
		return t.access[number]
	}
	return &t.noAccess
}

func insertPending(list []*pendingTxn, m *pendingTxn) []*pendingTxn {
	if last := len(list) - 1; last < 0 || comparePending(list[last], m) < 0 {
		return append(list, m)
	}
	pos, found := slices.BinarySearchFunc(list, m, comparePending)
	if found {
		list[pos] = m
		return list
	}
	return slices.Insert(list, pos, m)
}

func removePending(list []*pendingTxn, m *pendingTxn) []*pendingTxn {
	if pos, found := slices.BinarySearchFunc(list, m, comparePending); found {
		return slices.Delete(list, pos, pos+1)
	}
	return list
}

func comparePending(a, b *pendingTxn) int {
	if a == b {
		return 0
	}
	return cmp.Or(cmp.Compare(a.txn.TS, b.txn.TS), compareTied(a, b))
}

// eachBetween calls fn for the members of a list with timestamps from..to, ascending, until it returns false.
func eachBetween(list []*pendingTxn, from, to txn.Timestamp, fn func(*pendingTxn) bool) {
	pos, _ := slices.BinarySearchFunc(list, from, func(m *pendingTxn, ts txn.Timestamp) int { return cmp.Compare(m.txn.TS, ts) })
	for _, m := range list[pos:] {
		if m.txn.TS > to || !fn(m) {
			return
		}
	}
}

// firstOther returns the first member of a list with a timestamp in from..to that does not belong to the transaction self.
func firstOther(list []*pendingTxn, from, to txn.Timestamp, self txn.TxnID) (found *pendingTxn) {
	eachBetween(list, from, to, func(m *pendingTxn) bool {
		if m.txn.ID != self {
			found = m
		}
		return found == nil
	})
	return found
}
