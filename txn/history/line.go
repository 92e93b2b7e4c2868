package history

import (
	"cmp"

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
