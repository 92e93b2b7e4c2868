package waitqueue

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// A strict order of age would leave keys idle: a transaction that waits for one key would block all its others. This
// file has the exceptions, by which a reservation blocks a key only while it uses it.

const (
	// youngerTurnsMax limits the younger transactions for which a run waits.
	youngerTurnsMax = 4
	// passedMax is the number of transactions that a read may pass at one key. Without a limit, many reads of a long
	// queue would wait for its head, and each would search the whole queue again at every handover.
	passedMax = 32
)

// Run describes the current run of a transaction. The zero value gives it the most protection.
type Run struct {
	// Optimistic is set if writers without a write intent need not wait for the keys that the run only reads.
	Optimistic bool
	// LastWait is set if the run does not expect to wait at another shard. It may then pass waiting transactions.
	LastWait bool
	// Urgent is set if the run never waits for a younger transaction.
	Urgent bool
	// KeepsTurn is set if the run uses its keys until its client releases them, and not only until its commit request.
	KeepsTurn bool
	// WroteNothing is set if the run has ended without writes.
	WroteNothing bool
	// WroteElsewhere is set if the run commits without a write in a range that it has scanned.
	WroteElsewhere bool
	// IsCutShort is set if the run has ended at a conflict, before it could show what it writes. If that counted as a
	// wrong guess, more writers would share a turn, and their conflicts would raise the doubt further.
	IsCutShort bool
	// IsShort is set if the run's turn ends before a scan would stop waiting for it.
	IsShort bool
}

// Describe replaces the description of a reservation's run.
func (t *Table) Describe(r *Reservation, run Run) {
	if r.run != run {
		r.run = run
		t.wake(r)
	}
}

// TakeTurn returns the blocker of a transaction's read, and otherwise notes that it uses the keys. It ignores the keys
// that the transaction has not reserved. A write that is only predicted does not wait for readers, or one slow reader
// would stop all others.
func (t *Table) TakeTurn(r *Reservation, keys []string) (blocker Blocker) {
	queues := make([]*queue, 0, 8)
	for _, key := range keys {
		if q := t.queues[key]; q != nil && q.indexOf(r) >= 0 {
			queues = append(queues, q)
		}
	}
	for i := 0; i < len(queues) && !blocker.Found(); i++ {
		q := queues[i]
		own := q.entryOf(r).access
		if own&repeated != 0 {
			own = q.accessOf(*q.entryOf(r))
		}
		blocker = t.keyBlocker(readBy(r), q.key, own)
	}
	t.setTurn(r, queues, blocker)
	return blocker
}

// TakeRetryTurn is TakeTurn for all keys and ranges of a reservation. If there is no blocker, a retry that uses the same
// keys conflicts only with transactions that are older and arrive later.
func (t *Table) TakeRetryTurn(r *Reservation) (blocker Blocker) {
	if len(r.ranges) > 0 {
		blocker = t.retryRangeWriter(r)
	}
	for i := 0; i < len(r.queues) && !blocker.Found(); i++ {
		q := r.queues[i]
		blocker = t.keyBlocker(readBy(r), q.key, q.accessOf(*q.entryOf(r)))
	}
	if len(r.ranges) > 0 && !blocker.Found() {
		blocker = rangeBlocker(readBy(r), t.byExpiry, r.ranges)
	}
	t.setTurn(r, r.queues, blocker)
	return blocker
}

// EndRun marks the keys of a transaction as unused, because its retry must read them again. Whether it
// writes them again is then a guess.
func (t *Table) EndRun(r *Reservation) {
	for _, q := range r.queues {
		e := q.entryOf(r)
		e.inUse = false
		if e.access&(writes|intent) == writes {
			e.access = e.access&^writes | repeated
		}
	}
	r.youngerTurns, r.lastYounger = 0, Priority{}
	r.hasScanned = false
	t.wake(r)
}

// setTurn notes that a transaction uses some keys, or waits for them.
func (t *Table) setTurn(r *Reservation, queues []*queue, blocker Blocker) {
	changed := false
	for _, q := range queues {
		e := q.entryOf(r)
		changed, e.inUse = changed || e.inUse == blocker.Found(), !blocker.Found()
	}
	t.setBlocker(r, blocker)
	if changed {
		t.wake(r)
	}
}

func (t *Table) setBlocker(r *Reservation, blocker Blocker) {
	if b := blocker.Reservation; b != nil && b.Priority() != r.lastYounger && b.Priority().Compare(r.Priority()) > 0 {
		r.youngerTurns, r.lastYounger = r.youngerTurns+1, b.Priority()
	}
	if awaited := t.queues[blocker.Key]; r.isBlocked != blocker.Found() || r.awaited != awaited {
		r.isBlocked, r.awaited = blocker.Found(), awaited
		t.wake(r)
	}
}

// passes reports whether a request ignores an older entry with which it conflicts.
func (s search) passes(own access, q *queue, e entry) bool {
	switch r := e.reservation; {
	case e.inUse:
		return false
	case s.reader == nil: // a write cannot invalidate what has not been read
		return own&writes != 0 // rule: CommitIgnoresUnused
	case s.passed == passedMax: // rule: FewArePassed
		return false
	case own&(writes|predicted) == 0 && s.reader.run.Optimistic: // rule: OptimisticReadPasses
		return true
	// rule: OnlyLastWaitPasses, SameKeyKeepsOrder, NextIsNotPassed
	case !s.reader.run.LastWait || r.awaited == q || r.isNext():
		return false
	default:
		return true // rule: LastWaitPasses
	}
}

// isNext reports whether a transaction waits only for keys that are in use. Nobody passes it then, so the oldest
// transaction waits for at most one turn of younger ones.
func (r *Reservation) isNext() bool {
	for _, q := range r.queues {
		i := q.indexOf(r)
		for _, e := range slices.Backward(q.entries[:i]) {
			if !e.inUse && !e.reservation.suspended && readBy(r).conflicts(q.accessOf(q.entries[i]), q, e) {
				return false
			}
		}
	}
	return true
}

// youngerWriter returns a younger transaction that uses a key and will write it, if a read must wait for it. That
// transaction waits for nothing, so the wait cannot be part of a cycle.
func (s search) youngerWriter(q *queue) *Reservation {
	switch {
	case s.reader == nil:
		return nil
	case s.reader.run.Urgent: // rule: UrgentDoesNotWait
		return nil
	case s.reader.youngerTurns >= youngerTurnsMax: // rule: FewYoungerTurns
		return nil
	}
	own := q.indexOf(s.reader)
	if q.entries[own].access&reads == 0 {
		return nil
	}
	for _, e := range q.entries[own+1:] {
		if e.reservation.Priority() == s.priority { // the same transaction, on an earlier stream
			continue
		}
		// rule: BlockedIsNotAwaited
		if r := e.reservation; e.inUse && q.accessOf(e)&writes != 0 && r.run.LastWait && !r.suspended && !r.isBlocked {
			return r
		}
	}
	return nil
}

// WouldOverwrite reports whether the blocker of a commit is expected to write a key that the commit has read. The commit
// would then wait only to become stale.
func (t *Table) WouldOverwrite(b Blocker, commit *txn.Transaction) bool {
	if b.Reservation.mayWrite(b.Key) && unionOf(commit.Ranges, nil).contains(b.Key) {
		return true
	}
	q := t.queues[b.Key]
	if q == nil || q.indexOf(b.Reservation) < 0 || q.accessOf(*q.entryOf(b.Reservation))&writes == 0 {
		return false
	}
	// rule: DoomedCommitDoesNotWait
	return slices.ContainsFunc(commit.Reads, func(read txn.ReadEntry) bool { return read.OID == b.Key })
}
