package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// pendingTxn is an undecided transaction: prepared, or in flight at the primary.
type pendingTxn struct {
	txn *txn.Transaction
	op  txn.OpNumber // the operation that prepared it; 0 while in flight
	// sequence distinguishes copies of one attempt in flight; 0 for a prepared transaction.
	sequence uint64
	// committing is set if the transaction is in the proposed state: its operation in flight is a CommitOnePhase, or
	// the primary has proposed its CommitTxn.
	committing  bool
	after       uint64        // its operation's PrepareTxn.After
	placeholder txn.Timestamp // see AdmitShardAssigned; 0 if the clerk chose the timestamp
	vote        voteState     // only on the primary
	// While it is in flight, requested has the writes of its request, and idle the indexes of those that txn omits.
	requested []txn.WriteEntry
	idle      []int
	// access has an element for each written key and then each read key, while the line is indexed.
	access       []*keyAccess
	accessBuffer [2]*keyAccess // saves a small transaction an allocation
}

// lineEntry is an element of a line's timestamp index.
type lineEntry struct {
	ts      txn.Timestamp
	pending *pendingTxn // nil only in a search key, which sorts before all entries with its timestamp
}

// line is a set of undecided transactions, indexed by timestamp and by key. There are two: the history line of State
// holds the prepared transactions, and the in-flight list of Primary holds the admitted ones that are not yet applied.
type line struct {
	byTS opaque.Tree[lineEntry]
	// objects holds the index by key. The two lines share it, so validation needs one lookup for each key.
	objects  *objectTable
	inFlight bool // this is the in-flight list
	indexed  bool // the index by key is built; only the primary needs it
	// total is the usage of all transactions, and byParticipant that of the transactions that involve each shard.
	total         usage
	byParticipant shardUsages
	dependents    int // the transactions that have dependencies
}

func newLine(objects *objectTable) line {
	return line{byTS: opaque.NewTree(entryLess), objects: objects}
}

func entryLess(a, b lineEntry) bool {
	if a.ts != b.ts {
		return a.ts < b.ts
	}
	return a.pending != b.pending && compareTied(a.pending, b.pending) < 0
}

// compareTied orders transactions with equal timestamps, which only duplicates and faulty clocks produce.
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

func (l *line) len() int { return opaque.Unwrap(l.byTS).Len() }

func (l *line) add(pending *pendingTxn) {
	l.updateUsage(pending.txn, usage.plus)
	l.dependents += min(len(pending.txn.Dependencies), 1)
	opaque.Unwrap(l.byTS).Set(lineEntry{ts: pending.txn.TS, pending: pending})
	if l.indexed {
		l.index(pending)
	}
}

func (l *line) remove(pending *pendingTxn) {
	l.updateUsage(pending.txn, usage.minus)
	l.dependents -= min(len(pending.txn.Dependencies), 1)
	opaque.Unwrap(l.byTS).Delete(lineEntry{ts: pending.txn.TS, pending: pending})
	if l.indexed {
		l.unindex(pending)
	}
}

// index adds a transaction to the access lists of its keys.
func (l *line) index(pending *pendingTxn) {
	pending.access = slices.Grow(pending.accessBuffer[:0], len(pending.txn.Writes)+len(pending.txn.Reads))
	for i := range pending.txn.Writes {
		a := l.objects.acquireAccess(pending.txn.Writes[i].OID)
		pending.access = append(pending.access, a)
		of := a.listsOf(l.inFlight)
		of.writers = insertPending(of.writers, pending)
	}
	for i := range pending.txn.Reads {
		a := l.objects.acquireAccess(pending.txn.Reads[i].OID)
		pending.access = append(pending.access, a)
		of := a.listsOf(l.inFlight)
		of.readers = insertPending(of.readers, pending)
	}
}

func (l *line) unindex(pending *pendingTxn) {
	for i, a := range pending.access {
		of := a.listsOf(l.inFlight)
		if i < len(pending.txn.Writes) {
			of.writers = removePending(of.writers, pending)
		} else {
			of.readers = removePending(of.readers, pending)
		}
	}
	for _, a := range pending.access {
		l.objects.releaseAccess(a)
	}
	pending.access = nil
}

// useObjects switches the line to another index by key, and forgets what the primary has proposed and voted.
func (l *line) useObjects(objects *objectTable) {
	l.each(func(pending *pendingTxn) { pending.committing, pending.vote, pending.access = false, voteState{}, nil })
	l.objects, l.indexed = objects, false
}

// dropIndex frees the index by key at the start of a term, when another replica is probably the primary.
func (l *line) dropIndex() {
	if l.indexed {
		l.each(l.unindex)
		l.indexed = false
	}
}

// find returns a key's number in the index, which it builds on first use.
func (l *line) find(oid string) uint32 {
	if !l.indexed {
		l.indexed = true
		l.each(l.index)
	}
	return l.objects.find(oid)
}

// accessOf returns the undecided transactions on both lines that access a key.
func (l *line) accessOf(oid string) *keyAccess { return l.objects.accessOf(l.find(oid)) }

func (l *line) each(fn func(*pendingTxn)) {
	opaque.Unwrap(l.byTS).Scan(func(e lineEntry) bool {
		fn(e.pending)
		return true
	})
}

// minTimestamp returns the smallest timestamp on the line.
func (l *line) minTimestamp() (txn.Timestamp, bool) {
	first, ok := opaque.Unwrap(l.byTS).Min()
	return first.ts, ok
}

// otherAt returns a transaction other than self with exactly this timestamp, or nil.
func (l *line) otherAt(ts txn.Timestamp, self txn.TxnID) (found *pendingTxn) {
	opaque.Unwrap(l.byTS).Ascend(lineEntry{ts: ts}, func(e lineEntry) bool {
		if e.ts == ts && e.pending.txn.ID != self {
			found = e.pending
		}
		return e.ts == ts && found == nil
	})
	return found
}

// spareAccessMax limits the keyAccess values that are pooled for reuse.
const spareAccessMax = 1024

// keyAccess lists the undecided transactions that read or write one key, in timestamp order. A list rarely has more
// than one element.
type keyAccess struct {
	number   uint32 // of the key in its objectTable
	prepared accessLists
	inFlight accessLists
	envelope *envelope // covers all writers; nil until a validation needs it
}

// accessLists are a key's writers and readers on one line.
type accessLists struct{ writers, readers []*pendingTxn }

func (a *keyAccess) isEmpty() bool {
	return len(a.prepared.writers)+len(a.prepared.readers)+len(a.inFlight.writers)+len(a.inFlight.readers) == 0
}

// writers returns the writers on the history line and those in flight.
func (a *keyAccess) writers() [2][]*pendingTxn {
	return [2][]*pendingTxn{a.prepared.writers, a.inFlight.writers}
}

// eachWriterAbove calls fn for the writers on both lines with a timestamp above ts.
func (a *keyAccess) eachWriterAbove(ts txn.Timestamp, fn func(*pendingTxn)) {
	for _, writers := range a.writers() {
		for i := len(writers) - 1; i >= 0 && writers[i].txn.TS > ts; i-- {
			fn(writers[i])
		}
	}
}

func (a *keyAccess) listsOf(inFlight bool) *accessLists {
	if inFlight {
		return &a.inFlight
	}
	return &a.prepared
}

// acquireAccess returns a key's access lists, creating them if necessary. The caller must add a transaction at once.
func (t *objectTable) acquireAccess(oid string) *keyAccess {
	number := t.findOrAdd(oid)
	for int(number) >= len(t.access) {
		t.access = append(t.access, nil)
	}
	if t.access[number] == nil {
		t.access[number] = t.newAccess()
		t.access[number].number = number
	}
	return t.access[number]
}

// newAccess returns empty access lists, from the pool if possible, to reuse their capacity.
func (t *objectTable) newAccess() *keyAccess {
	last := len(t.spareAccess) - 1
	if last < 0 {
		return &keyAccess{}
	}
	a := t.spareAccess[last]
	t.spareAccess = t.spareAccess[:last]
	return a
}

// releaseAccess returns a key's access lists to the pool if they are empty.
func (t *objectTable) releaseAccess(a *keyAccess) {
	if !a.isEmpty() || t.access[a.number] != a {
		return
	}
	t.access[a.number], a.envelope = nil, nil
	t.removeIfUnused(a.number)
	if len(t.spareAccess) < spareAccessMax {
		t.spareAccess = append(t.spareAccess, a)
	}
}

// accessOf returns the access lists for a key's number, which may be noNumber.
func (t *objectTable) accessOf(number uint32) *keyAccess {
	if int(number) < len(t.access) && t.access[number] != nil {
		return t.access[number]
	}
	return &t.noAccess
}

func insertPending(list []*pendingTxn, pending *pendingTxn) []*pendingTxn {
	if last := len(list) - 1; last < 0 || comparePending(list[last], pending) < 0 {
		return append(list, pending)
	}
	pos, found := slices.BinarySearchFunc(list, pending, comparePending)
	if found {
		list[pos] = pending
		return list
	}
	return slices.Insert(list, pos, pending)
}

func removePending(list []*pendingTxn, pending *pendingTxn) []*pendingTxn {
	if pos, found := slices.BinarySearchFunc(list, pending, comparePending); found {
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

// eachBetween calls fn for the transactions in list with timestamps in [from, to], ascending, until fn returns false.
func eachBetween(list []*pendingTxn, from, to txn.Timestamp, fn func(*pendingTxn) bool) {
	pos, _ := slices.BinarySearchFunc(list, from, func(pending *pendingTxn, ts txn.Timestamp) int {
		return cmp.Compare(pending.txn.TS, ts)
	})
	for _, pending := range list[pos:] {
		if pending.txn.TS > to || !fn(pending) {
			return
		}
	}
}

// firstOther returns the first transaction other than self with a timestamp in [from, to], or nil.
func firstOther(list []*pendingTxn, from, to txn.Timestamp, self txn.TxnID) (found *pendingTxn) {
	eachBetween(list, from, to, func(pending *pendingTxn) bool {
		if pending.txn.ID != self {
			found = pending
		}
		return found == nil
	})
	return found
}
