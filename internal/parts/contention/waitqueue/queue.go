package waitqueue

import (
	"math"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// access is the set of ways in which a transaction uses a key.
type access uint8

const (
	reads access = 1 << iota
	writes
	// predicted is set until the transaction's commit request tells whether it writes the key.
	predicted
	// intent is set if the transaction has announced its write when it read the key.
	intent
	// repeated replaces predicted in a retry whose previous run has written the key.
	repeated

	guessed = predicted | repeated
)

// queue is the wait queue of one key. It exists only while it has entries.
type queue struct {
	key     string
	entries []entry  // sorted by priority
	first   [1]entry // initial storage of entries
	doubts  doubts
}

type entry struct {
	reservation *Reservation
	access      access
	// inUse is set from the read of the key, or the commit request, until the run ends.
	inUse bool
}

// position returns the number of entries with an earlier priority.
func (q *queue) position(p Priority) int {
	i, _ := slices.BinarySearchFunc(q.entries, p, func(e entry, p Priority) int { return e.reservation.owner.Priority.Compare(p) })
	return i
}

// indexOf returns the index of a reservation's entry, or -1.
func (q *queue) indexOf(r *Reservation) int {
	for i := q.position(r.owner.Priority); i < len(q.entries) && q.entries[i].reservation.owner.Priority == r.owner.Priority; i++ {
		if q.entries[i].reservation == r {
			return i
		}
	}
	return -1
}

// hasIntent reports whether a reservation, which may be nil, has a write intent for the key.
func (q *queue) hasIntent(r *Reservation) bool {
	if r == nil {
		return false
	}
	i := q.indexOf(r)
	return i >= 0 && q.entries[i].access&intent != 0
}

// entryOf returns a reservation's entry, which must exist. The pointer is valid until the queue changes.
func (q *queue) entryOf(r *Reservation) *entry { return &q.entries[q.indexOf(r)] }

// entry returns a reservation's entry for a key, and adds it if necessary. It returns nil at a limit.
func (t *Table) entry(r *Reservation, key string) *entry {
	q := t.queues[key]
	if q != nil {
		if i := q.indexOf(r); i >= 0 {
			return &q.entries[i]
		}
	}
	if !t.charge(r, entryBytes+len(key)) {
		return nil
	}
	if q == nil {
		q = &queue{key: strings.Clone(key)} // key may point into a large request
		q.entries, t.queues[q.key] = q.first[:0], q
	}
	i := q.position(r.owner.Priority)
	q.entries, r.queues = slices.Insert(q.entries, i, entry{reservation: r}), append(r.queues, q)
	return &q.entries[i]
}

// removeEntries removes a reservation from the queues that match.
func (t *Table) removeEntries(r *Reservation, matches func(*queue) bool) {
	r.queues = slices.DeleteFunc(r.queues, func(q *queue) bool {
		if !matches(q) {
			return false
		}
		i := q.indexOf(r)
		if q.entries = slices.Delete(q.entries, i, i+1); len(q.entries) == 0 {
			delete(t.queues, q.key)
		}
		t.charge(r, -entryBytes-len(q.key))
		return true
	})
}

// Blocker is a reservation that a request must wait for, and a key on which they conflict. The zero value means none.
//
// Of the blockers in one queue, the table returns the last. Each waiter then waits for its predecessor, so a handover
// resumes one request and not the whole queue.
type Blocker struct {
	Reservation *Reservation
	Key         string
}

// Found reports whether there is a blocker.
func (b Blocker) Found() bool { return b.Reservation != nil }

// search describes a request that looks for its blocker.
type search struct {
	priority  Priority
	anonymous bool
	// overtakenOnly restricts the writers that block a read to the overtaken ones.
	overtakenOnly bool
	reader        *Reservation // nil for a commit or a snapshot
	passed        int          // the conflicting entries of the current queue that it has ignored
}

func readBy(r *Reservation) search { return search{priority: r.owner.Priority, reader: r} }

// yieldsTo reports whether the request waits for a reservation if they conflict.
func (s search) yieldsTo(r *Reservation) bool {
	return !r.suspended && !(s.anonymous && r.owner.Kind == Anonymous) && r.owner.Priority.Compare(s.priority) < 0
}

// ignoresReads reports whether the request may write the keys and ranges that another run only reads.
func (s search) ignoresReads(own access, other *Reservation) bool {
	return other.run.Optimistic && own&intent == 0 // rule: OptimisticBlocksNobody, IntentAwaitsReaders
}

// conflicts reports whether the request's access to a key conflicts with an entry.
func (s search) conflicts(own access, q *queue, e entry) bool {
	other := q.accessOf(e)
	if other&writes == 0 && s.ignoresReads(own, e.reservation) {
		return false
	}
	isOvertaken := e.reservation.overtaken && !e.reservation.isBlocked // rule: SnapshotPassesBlocked
	return own&writes != 0 && other&reads != 0 || own&reads != 0 && other&writes != 0 && (!s.overtakenOnly || isOvertaken)
}

func (t *Table) keyBlocker(s search, key string, own access) Blocker {
	if q := t.queues[key]; q != nil {
		for _, e := range slices.Backward(q.entries[:q.position(s.priority)]) {
			if !s.conflicts(own, q, e) || !s.yieldsTo(e.reservation) {
				continue
			}
			if !s.passes(own, q, e) {
				return Blocker{e.reservation, key}
			}
			s.passed++
		}
		if r := s.excessWriter(q, own); r != nil {
			return Blocker{r, key}
		}
		if r := s.youngerWriter(q); r != nil { // rule: AwaitYoungerWriter
			return Blocker{r, key}
		}
	}
	if own&writes == 0 {
		return Blocker{}
	}
	for _, r := range slices.Backward(t.scanners) {
		if s.yieldsTo(r) && !s.ignoresReads(own, r) && r.ranges.contains(key) && !s.sharesRange(r, key) {
			return Blocker{r, key}
		}
	}
	return Blocker{}
}

// rangeBlocker returns the last of the candidates that writes a key of the ranges.
func rangeBlocker(s search, candidates []*Reservation, scanned rangeSet) (last Blocker) {
	for _, r := range candidates {
		if !s.yieldsTo(r) || last.Found() && r.owner.Priority.Compare(last.Reservation.owner.Priority) < 0 {
			continue
		}
		isWritten := func(q *queue) bool {
			return scanned.contains(q.key) && s.conflicts(reads, q, *q.entryOf(r)) && !s.sharesRange(r, q.key)
		}
		if i := slices.IndexFunc(r.queues, isWritten); i >= 0 {
			last = Blocker{r, r.queues[i].key}
		}
	}
	return last
}

// CommitBlocker returns an older transaction that a commit would force to retry: one that reads what the commit writes,
// or an overtaken one that writes what the commit reads. The owner need not have a reservation.
func (t *Table) CommitBlocker(owner Owner, commit *txn.Transaction) (blocker Blocker) {
	s := search{priority: owner.Priority, anonymous: owner.Kind == Anonymous, overtakenOnly: true}
	for i := 0; i < len(commit.Writes) && !blocker.Found(); i++ {
		blocker = t.keyBlocker(s, commit.Writes[i].OID, writes)
	}
	if len(commit.Ranges) > 0 && !blocker.Found() {
		blocker = t.competingWriter(s, commit)
	}
	if len(t.overtaken) == 0 {
		return blocker
	}
	for i := 0; i < len(commit.Reads) && !blocker.Found(); i++ {
		blocker = t.keyBlocker(s, commit.Reads[i].OID, reads)
	}
	for i := 0; i < len(commit.Conditions) && !blocker.Found(); i++ {
		blocker = t.keyBlocker(s, commit.Conditions[i].OID, reads)
	}
	if len(commit.Ranges) > 0 && !blocker.Found() {
		blocker = rangeBlocker(s, t.overtaken, unionOf(commit.Ranges, make([]txn.Range, 0, 4)))
	}
	return blocker
}

// SnapshotBlocker returns an overtaken writer of one of the keys, or of a key in the range if that is not nil.
func (t *Table) SnapshotBlocker(keys []string, scanned *txn.Range) (blocker Blocker) {
	if len(t.overtaken) == 0 {
		return Blocker{}
	}
	s := search{priority: Priority{Start: math.MaxUint64, Claim: math.MaxUint64}, overtakenOnly: true}
	if scanned != nil {
		blocker = rangeBlocker(s, t.overtaken, rangeSet{*scanned})
	}
	for i := 0; i < len(keys) && !blocker.Found(); i++ {
		blocker = t.keyBlocker(s, keys[i], reads)
	}
	return blocker
}
