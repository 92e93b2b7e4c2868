package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Wait registers id to wait until none of the blockers is prepared or in flight; then TakeReleased returns it,
// which may be immediately. Wait returns false, and registers nothing, if too many requests wait or the id is
// already waiting. To avoid deadlocks, an update transaction waits only for smaller timestamps.
func (p *Primary) Wait(id uint64, blockers []txn.Attempt) bool {
	if p.Waiting() >= p.options.WaitsMax {
		return false
	}
	return p.waits.add(id, blockers, false)
}

// WaitForNewest is Wait for a request that will use Read: it stops waiting for a blocker as soon as the blocker's
// CommitTxn is proposed.
func (p *Primary) WaitForNewest(id uint64, blockers []txn.Attempt) bool {
	if p.Waiting() >= p.options.WaitsMax {
		return false
	}
	return p.waits.add(id, blockers, true)
}

// TakeReleased returns the ids that were released since the last call, in the order in which they began to wait. Call
// it after every Apply, RemoveInFlight, AddPendingCommit, Wait and StopServing.
func (p *Primary) TakeReleased() []uint64 { return p.waits.takeReleased() }

// DropWait cancels the wait of an id.
func (p *Primary) DropWait(id uint64) { p.waits.drop(id) }

// Waiting returns the number of waiting ids, including released ones that were not taken yet.
func (p *Primary) Waiting() int { return len(p.waits.byID) }

// AwaitsApplied reports whether a request of Wait is blocked. For those of WaitForNewest, a CommitTxn need not be
// replicated.
func (p *Primary) AwaitsApplied() bool { return p.waits.forApplied > 0 }

// isBlocking reports whether an attempt still blocks a request; for newest, see WaitForNewest.
func (p *Primary) isBlocking(attempt txn.Attempt, newest bool) bool {
	return p.IsUndecided(attempt) && !(newest && p.isCommitting(attempt))
}

// wakeWaiters is called when an attempt leaves the history line or the in-flight list; it may still be on the other.
// Usually no request waits for it.
func (p *Primary) wakeWaiters(attempt txn.Attempt) {
	if len(p.doomed) > 0 && p.doomed[attempt] && !p.IsUndecided(attempt) {
		delete(p.doomed, attempt)
	}
	if len(p.loads) > 0 && !p.IsUndecided(attempt) {
		p.loadBytes -= p.loads[attempt]
		delete(p.loads, attempt)
	}
	if p.waits.byBlocker[attempt] != nil && !p.IsUndecided(attempt) {
		p.waits.unblock(attempt)
	}
}

// waiter is one waiting request.
type waiter struct {
	id       uint64
	sequence uint64
	blockers []txn.Attempt // those that may still be undecided; the request is listed under the first
	newest   bool          // see WaitForNewest
	released bool
}

// waitTable keeps the waiting requests, each listed under one of its blockers at a time.
//
// Invariant: every request in byID is either listed under its first blocker or released.
type waitTable struct {
	isBlocking func(attempt txn.Attempt, newest bool) bool
	byID       map[uint64]*waiter
	byBlocker  map[txn.Attempt]map[uint64]*waiter
	released   []*waiter
	sequence   uint64 // the last waiter.sequence
	forApplied int    // the listed requests without waiter.newest
}

func newWaitTable(undecided func(txn.Attempt, bool) bool) waitTable {
	return waitTable{
		isBlocking: undecided, byID: map[uint64]*waiter{}, byBlocker: map[txn.Attempt]map[uint64]*waiter{},
	}
}

func (t *waitTable) add(id uint64, blockers []txn.Attempt, newest bool) bool {
	if t.byID[id] != nil {
		return false
	}
	t.sequence++
	w := &waiter{id: id, sequence: t.sequence, blockers: slices.Clone(blockers), newest: newest}
	t.byID[id] = w
	t.count(w, 1)
	t.park(w)
	return true
}

// park lists a request under its first undecided blocker, or releases it if there is none.
func (t *waitTable) park(w *waiter) {
	for len(w.blockers) > 0 && !t.isBlocking(w.blockers[0], w.newest) {
		w.blockers = w.blockers[1:]
	}
	if len(w.blockers) == 0 {
		t.release(w)
		return
	}
	listed := t.byBlocker[w.blockers[0]]
	if listed == nil {
		listed = map[uint64]*waiter{}
		t.byBlocker[w.blockers[0]] = listed
	}
	listed[w.id] = w
}

func (t *waitTable) count(w *waiter, change int) {
	if !w.newest {
		t.forApplied += change
	}
}

func (t *waitTable) release(w *waiter) {
	t.count(w, -1)
	w.released = true
	t.released = append(t.released, w)
}

// unblock moves the requests that wait for a blocker on to their next blocker, or releases them.
func (t *waitTable) unblock(blocker txn.Attempt) {
	listed := t.byBlocker[blocker]
	delete(t.byBlocker, blocker)
	for _, w := range listed { // any order: takeReleased sorts
		t.park(w)
	}
}

func (t *waitTable) drop(id uint64) {
	w := t.byID[id]
	if w == nil {
		return
	}
	delete(t.byID, id)
	if w.released {
		t.released = slices.DeleteFunc(t.released, func(other *waiter) bool { return other == w })
		return
	}
	t.count(w, -1)
	listed := t.byBlocker[w.blockers[0]]
	delete(listed, id)
	if len(listed) == 0 {
		delete(t.byBlocker, w.blockers[0])
	}
}

func (t *waitTable) releaseAll() {
	for _, w := range t.byID { // any order: takeReleased sorts
		if !w.released {
			t.release(w)
		}
	}
	t.byBlocker = map[txn.Attempt]map[uint64]*waiter{}
}

func (t *waitTable) takeReleased() []uint64 {
	if len(t.released) == 0 {
		return nil
	}
	slices.SortFunc(t.released, func(a, b *waiter) int { return cmp.Compare(a.sequence, b.sequence) })
	ids := make([]uint64, len(t.released))
	for i, w := range t.released {
		ids[i] = w.id
		delete(t.byID, w.id)
	}
	t.released = nil
	return ids
}

// compareAttempts orders attempts by timestamp, then by the other fields, which matter only for copies and faulty
// clocks.
func compareAttempts(a, b txn.Attempt) int {
	return cmp.Or(cmp.Compare(a.TS, b.TS), a.ID.Compare(b.ID), cmp.Compare(a.Number, b.Number))
}
