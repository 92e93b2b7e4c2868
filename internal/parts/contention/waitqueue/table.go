// Package waitqueue orders the transactions that contend for the keys of one shard.
//
// A transaction holds a Reservation: an entry in the wait queue of each of its keys, and the ranges that it scans. Two
// reservations conflict if one reads what the other writes. A transaction is blocked by conflicting reservations with an
// earlier Priority, and by a few younger ones that wait for nothing (turn.go). All shards see the same priorities, so
// waits cannot form a cycle.
//
// Reservations only schedule requests. Validation ignores them, so a lost or wrong reservation costs at most a retry.
//
// A Table is a state machine without a clock, lock or I/O. It must be used by one goroutine at a time.
package waitqueue

import (
	"cmp"
	"container/heap"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/txn"
)

// Priority is a transaction's position in every wait queue. The earlier one goes first.
type Priority struct {
	Start txn.Timestamp // when the transaction began
	Claim uint64        // breaks ties
}

// Compare returns a negative number if p goes before other, a positive one if after, and otherwise 0.
func (p Priority) Compare(other Priority) int {
	return cmp.Or(cmp.Compare(p.Start, other.Start), cmp.Compare(p.Claim, other.Claim))
}

// ID identifies a reservation. It includes the client's stream, so a client cannot name the reservation of another.
type ID struct{ Stream, Claim uint64 }

// Kind says where the priority of a reservation comes from.
type Kind uint8

const (
	// Declared means that the client sends the priority with every request.
	Declared Kind = iota
	// Inferred means that the shard chose the priority. The table remembers it after the reservation has expired.
	Inferred
	// Anonymous means that the client does not identify its retries. Such transactions do not block each other, because
	// they back off instead of waiting, which would leave the key idle.
	Anonymous
)

// Owner describes the transaction that a reservation belongs to.
type Owner struct {
	ID       ID
	User     string // "" if the cluster has no users; only the total limit applies then
	Priority Priority
	Kind     Kind
}

// Limits bounds a Table. A key or range that would exceed a limit is not reserved.
type Limits struct {
	// Bytes limits the estimated memory of all reservations, and UserBytes that of one user's.
	Bytes, UserBytes int
	// Hold limits how long renewals can keep a reservation that is not blocked itself. One with an Inferred priority gets a
	// tenth of it: shards can disagree on its order, and its retries would then block another transaction indefinitely.
	Hold time.Duration
}

// The charges against Limits, in addition to the lengths of keys. A reservation with ranges costs more than its memory,
// because every write is looked up in each of them.
const (
	reservationBytes = 256
	entryBytes       = 128
	rangeBytes       = 64
	scannerBytes     = 32 << 10
)

// Stats describes a Table. Expired and Refused only increase.
type Stats struct {
	Reservations, Queues, Waiting, Bytes int
	Expired                              uint64 // reservations that timed out
	Refused                              uint64 // reservations, keys and ranges that exceeded a limit
}

// Table holds the wait queues of a shard. Create it with New.
type Table struct {
	// OnUnfinished, if set, receives the Unfinished wait of a reservation that ends. It must not use the table.
	OnUnfinished func(*WaitTime)

	limits       Limits
	reservations map[ID]*Reservation
	byExpiry     expiryHeap // all reservations
	queues       map[string]*queue
	prepared     map[txn.TxnID]*Reservation // the suspended reservations
	scanners     []*Reservation             // those with ranges
	overtaken    []*Reservation             // see SetOvertaken
	waiting      map[uint64]*Reservation    // the blocker of each waiter
	released     []uint64                   // see TakeReleased

	bytes            int
	userBytes        map[string]int
	expired, refused uint64
}

// Reservation is a transaction's entry in the wait queues of its keys. It lasts for all runs of the transaction. It must
// not be passed to its Table after it has ended; Get then returns nil.
type Reservation struct {
	// Cascaded is for the table's user: an attempt of the transaction was aborted because of a commit dependency.
	Cascaded bool
	// Unfinished is for the table's user too: the wait that the transaction's next request continues, or nil.
	Unfinished *WaitTime
	// ArrivesBy is for the table's user too: the end of the transit of a commit that the client has announced.
	ArrivesBy time.Time

	owner   Owner
	queues  []*queue
	first   [2]*queue // initial storage of queues
	ranges  rangeSet
	bytes   int
	waiters []uint64

	// hasScanned is set once the run has had its turn at a page of one of the rangeWrites.
	rangeWrites []rangeWrite
	hasScanned  bool

	run Run
	// isBlocked is set while the transaction waits for its turn here, and awaited is then the queue of the key, or nil.
	isBlocked bool
	awaited   *queue
	// youngerTurns counts the younger transactions that have blocked the current run, and lastYounger is the last one.
	youngerTurns int
	lastYounger  Priority

	attempt   txn.Attempt // see Suspend
	suspended bool
	overtaken bool

	created, blocked, expires time.Time // blocked is when it last had to wait, or else created
	index                     int       // in Table.byExpiry
}

// Priority returns the priority of the reservation.
func (r *Reservation) Priority() Priority { return r.owner.Priority }

// Created returns when the reservation was opened.
func (r *Reservation) Created() time.Time { return r.created }

// New returns an empty Table.
func New(limits Limits) *Table {
	return &Table{
		limits: limits, reservations: map[ID]*Reservation{}, queues: map[string]*queue{}, prepared: map[txn.TxnID]*Reservation{},
		waiting: map[uint64]*Reservation{}, userBytes: map[string]int{},
	}
}

// Stats returns the sizes and counters of the table.
func (t *Table) Stats() Stats {
	return Stats{
		Reservations: len(t.byExpiry), Queues: len(t.queues), Waiting: len(t.waiting), Bytes: t.bytes,
		Expired: t.expired, Refused: t.refused,
	}
}

// Empty reports whether there are no reservations.
func (t *Table) Empty() bool { return len(t.byExpiry) == 0 }

// Get returns a reservation, or nil.
func (t *Table) Get(id ID) *Reservation { return t.reservations[id] }

// HasQueue reports whether any transaction has reserved a key.
func (t *Table) HasQueue(key string) bool { return t.queues[key] != nil }

// Open returns the active reservation of a transaction with a new timeout, or nil at a limit. It creates the
// reservation if there is none with the owner's priority.
func (t *Table) Open(owner Owner, now time.Time, timeout time.Duration) *Reservation {
	r := t.reservations[owner.ID]
	if r != nil && r.owner.Priority != owner.Priority {
		t.Release(r)
		r = nil
	}
	if r == nil {
		r = &Reservation{owner: owner, created: now, blocked: now, expires: now.Add(timeout)}
		r.queues = r.first[:0]
		if !t.charge(r, reservationBytes) {
			return nil
		}
		t.reservations[owner.ID] = r
		heap.Push(&t.byExpiry, r)
	}
	t.reactivate(r)
	t.Renew(r, now, timeout)
	return r
}

// Move replaces a reservation by one with the owner's new priority. That has the same keys and ranges, but has not had
// its turn.
func (t *Table) Move(r *Reservation, owner Owner, now time.Time, timeout time.Duration) {
	type use struct {
		key    string
		access access
	}
	uses, ranges := make([]use, len(r.queues)), r.ranges
	for i, q := range r.queues {
		uses[i] = use{q.key, q.entryOf(r).access}
	}
	moved := t.Open(owner, now, timeout)
	if moved == nil {
		return
	}
	for _, u := range uses {
		if e := t.entry(moved, u.key); e != nil {
			e.access = u.access
		}
	}
	for _, scanned := range ranges {
		t.AddRange(moved, scanned)
	}
}

// Renew replaces the timeout of a reservation.
func (t *Table) Renew(r *Reservation, now time.Time, timeout time.Duration) {
	r.expires = now.Add(min(timeout, t.holdLeft(r, now)))
	heap.Fix(&t.byExpiry, r.index)
}

// holdLeft returns how much of Limits.Hold remains for a reservation.
func (t *Table) holdLeft(r *Reservation, now time.Time) time.Duration {
	if r.owner.Kind == Inferred {
		return t.limits.Hold/10 - now.Sub(r.blocked)
	}
	return t.limits.Hold - now.Sub(r.blocked)
}

// charge adds to the memory of a reservation, unless that exceeds a limit.
func (t *Table) charge(r *Reservation, bytes int) bool {
	user := r.owner.User
	if bytes > 0 && (t.bytes+bytes > t.limits.Bytes || user != "" && t.userBytes[user]+bytes > t.limits.UserBytes) {
		t.refused++
		return false
	}
	t.bytes, r.bytes = t.bytes+bytes, r.bytes+bytes
	if user != "" {
		t.userBytes[user] += bytes
		if t.userBytes[user] == 0 {
			delete(t.userBytes, user)
		}
	}
	return true
}

// AddRead reserves a key that a transaction is about to read. Until Declare, the transaction is expected to write the
// key too, unless such guesses are in doubt.
func (t *Table) AddRead(r *Reservation, key string) {
	if e := t.entry(r, key); e != nil && e.access&reads == 0 {
		e.access |= reads | predicted
	}
}

// AddExpected is AddRead for a transaction that knows from an earlier run whether it writes the key.
func (t *Table) AddExpected(r *Reservation, key string, written bool) {
	e := t.entry(r, key)
	if e == nil {
		return
	}
	e.access = e.access&^predicted | reads
	if written {
		e.access |= repeated
	}
}

// AddWriteIntent reserves a key that a transaction is about to read, and has announced that it will write.
func (t *Table) AddWriteIntent(r *Reservation, key string) {
	if e := t.entry(r, key); e != nil {
		e.access = reads | writes | intent
	}
}

// AddRange reserves a range that a transaction scans.
func (t *Table) AddRange(r *Reservation, scanned txn.Range) {
	first, end, merged := r.ranges.merge(scanned)
	if first < end && r.ranges[first] == merged {
		return
	}
	growth := rangeSet{merged}.bytes() - r.ranges[first:end].bytes()
	if len(r.ranges) == 0 {
		growth += scannerBytes
	}
	if !t.charge(r, growth) {
		return
	}
	if len(r.ranges) == 0 {
		t.scanners = append(t.scanners, r)
	}
	merged = txn.Range{From: strings.Clone(merged.From), To: strings.Clone(merged.To)}
	r.ranges = slices.Replace(r.ranges, first, end, merged)
}

// Declare replaces the keys and ranges of a reservation with those of a commit request.
func (t *Table) Declare(r *Reservation, commit *txn.Transaction) {
	scans := unionOf(commit.Ranges, make([]txn.Range, 0, 4))
	if _, isRepeated := r.writesIn(scans); !isRepeated || r.run.WroteElsewhere {
		t.doubtRangeWrites(r)
	}
	for _, q := range r.queues {
		q.entryOf(r).access &= intent | repeated
	}
	add := func(key string, a access) {
		if e := t.entry(r, key); e != nil {
			e.access, e.inUse = e.access|a, true
		}
	}
	for i := range commit.Reads {
		add(commit.Reads[i].OID, reads)
	}
	for i := range commit.Conditions {
		add(commit.Conditions[i].OID, reads)
	}
	for i := range commit.Writes {
		add(commit.Writes[i].OID, writes)
	}
	for _, q := range r.queues {
		own := q.entryOf(r)
		isExpected := own.access&repeated != 0
		own.access &^= repeated
		if isExpected && !r.run.IsCutShort {
			t.observeGuess(q, repeated, own.access&writes != 0) // rule: RetriesAreDoubted
		}
	}
	t.removeEntries(r, func(q *queue) bool { return q.entryOf(r).access&(reads|writes) == 0 })
	t.removeRanges(r)
	for _, scanned := range scans {
		t.AddRange(r, scanned)
	}
	t.setBlocker(r, Blocker{})
	t.wake(r)
}

// Observe updates the predictions of AddRead from a commit request. r is the transaction's reservation, or nil.
// Reads with a write intent say nothing about the other reads of their key, and are ignored.
func (t *Table) Observe(r *Reservation, commit *txn.Transaction) {
	for i := range commit.Reads {
		q := t.queues[commit.Reads[i].OID]
		if q == nil || q.hasIntent(r) {
			continue
		}
		_, written := slices.BinarySearchFunc(commit.Writes, q.key, func(w txn.WriteEntry, key string) int { return strings.Compare(w.OID, key) })
		t.observeGuess(q, predicted, written)
	}
}

// SetOvertaken marks a reservation whose writes were rejected because of a read with a later timestamp. While it is
// marked, it also blocks readers that have no reservation, so that its next attempt succeeds.
func (t *Table) SetOvertaken(r *Reservation, overtaken bool) {
	switch {
	case overtaken == r.overtaken:
	case overtaken:
		t.overtaken = append(t.overtaken, r)
	default:
		t.overtaken = without(t.overtaken, r)
		t.wake(r)
	}
	r.overtaken = overtaken
}

// Suspend is called when an attempt of a multi-shard transaction has been admitted. The reservation keeps its position
// in case the attempt aborts, but blocks nothing until then.
func (t *Table) Suspend(r *Reservation, attempt txn.Attempt) {
	t.reactivate(r)
	t.reactivate(t.prepared[attempt.ID]) // from an earlier stream of the same client
	r.attempt, r.suspended, t.prepared[attempt.ID] = attempt, true, r
	t.wake(r)
}

// Decide releases the suspended reservation of an attempt that has committed, or reactivates that of one that has aborted.
func (t *Table) Decide(attempt txn.Attempt, committed bool) {
	switch r := t.prepared[attempt.ID]; {
	case r == nil || r.attempt.Number != attempt.Number:
	case committed:
		t.Release(r)
	default:
		t.reactivate(r)
	}
}

func (t *Table) reactivate(r *Reservation) {
	if r != nil && r.suspended {
		r.suspended = false
		delete(t.prepared, r.attempt.ID)
		t.EndRun(r)
	}
}

// Release ends a reservation, which may be nil.
func (t *Table) Release(r *Reservation) {
	if r == nil {
		return
	}
	t.vacate(r)
	t.charge(r, -r.bytes)
	heap.Remove(&t.byExpiry, r.index)
	delete(t.reservations, r.owner.ID)
	if r.Unfinished != nil && t.OnUnfinished != nil {
		t.OnUnfinished(r.Unfinished)
	}
}

// vacate removes a reservation from all queues.
func (t *Table) vacate(r *Reservation) {
	t.reactivate(r)
	t.SetOvertaken(r, false)
	t.removeEntries(r, func(*queue) bool { return true })
	t.removeRanges(r)
	t.wake(r)
}

func (t *Table) removeRanges(r *Reservation) {
	if len(r.ranges) > 0 {
		t.charge(r, -scannerBytes-r.ranges.bytes())
		r.ranges, t.scanners = nil, without(t.scanners, r)
	}
}

// ReleaseStream ends the reservations of a stream.
func (t *Table) ReleaseStream(stream uint64) {
	for _, r := range slices.Clone(t.byExpiry) {
		if r.owner.ID.Stream == stream {
			t.Release(r)
		}
	}
}

// ReleaseAll ends all reservations.
func (t *Table) ReleaseAll() {
	for !t.Empty() {
		t.Release(t.byExpiry[len(t.byExpiry)-1])
	}
}

// NextExpiry returns when Expire must be called next. The table must not be empty.
func (t *Table) NextExpiry() time.Time { return t.byExpiry[0].expires }

// Expire ends the reservations that have timed out. One with an Inferred priority loses its keys, but remains
// until Limits.Hold has passed, so that the transaction's retry gets the same priority.
func (t *Table) Expire(now time.Time) {
	for !t.Empty() && !t.NextExpiry().After(now) {
		r := t.byExpiry[0]
		if r.owner.Kind != Anonymous && len(r.queues)+len(r.ranges) > 0 {
			t.expired++
		}
		if r.owner.Kind == Inferred && t.holdLeft(r, now) > 0 {
			t.vacate(r)
			t.Renew(r, now, t.limits.Hold)
		} else {
			t.Release(r)
		}
	}
}

// Wait registers a request, by an id that is not in use, to wait until its blocker changes. TakeReleased then returns the
// id, and the request must look for a blocker again. own is the request's reservation, or nil.
func (t *Table) Wait(id uint64, own *Reservation, blocker Blocker, now time.Time) {
	if own != nil {
		own.blocked = now
		t.setBlocker(own, blocker)
	}
	t.waiting[id], blocker.Reservation.waiters = blocker.Reservation, append(blocker.Reservation.waiters, id)
}

// DropWait cancels the wait of an id.
func (t *Table) DropWait(id uint64) {
	if blocker := t.waiting[id]; blocker != nil {
		blocker.waiters = without(blocker.waiters, id)
		delete(t.waiting, id)
	} else {
		t.released = without(t.released, id)
	}
}

// TakeReleased returns the next id whose wait has ended. Call it after every change of the table, until it returns false.
func (t *Table) TakeReleased() (id uint64, ok bool) {
	if len(t.released) == 0 {
		return 0, false
	}
	id, t.released = t.released[0], t.released[1:]
	return id, true
}

func (t *Table) wake(r *Reservation) {
	for _, id := range r.waiters {
		delete(t.waiting, id)
	}
	t.released, r.waiters = append(t.released, r.waiters...), r.waiters[:0]
}

func without[T comparable](list []T, element T) []T {
	if i := slices.Index(list, element); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// expiryHeap orders reservations by expiry.
type expiryHeap []*Reservation

// Len implements heap.Interface.
func (h expiryHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h expiryHeap) Less(i, j int) bool { return h[i].expires.Before(h[j].expires) }

// Swap implements heap.Interface.
func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *expiryHeap) Push(r any) {
	r.(*Reservation).index = len(*h)
	*h = append(*h, r.(*Reservation))
}

// Pop implements heap.Interface.
func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return r
}
