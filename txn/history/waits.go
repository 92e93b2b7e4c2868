package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Wait registers id to wait until none of the blockers is prepared or in flight; then TakeReleased returns it,
// which may be immediately. Wait returns false, and registers nothing, if too many requests wait or the id is
// already waiting. To avoid deadlocks, an update transaction waits only for smaller timestamps.
func (f *Primary) Wait(id uint64, blockers []txn.Attempt) bool {
	if f.Waiting() >= f.options.WaitsMax {
		return false
	}
	return f.waits.add(id, blockers, false)
}

// WaitForNewest is Wait for a request that will use Read: a blocker whose CommitTxn is proposed no longer keeps it waiting.
func (f *Primary) WaitForNewest(id uint64, blockers []txn.Attempt) bool {
	if f.Waiting() >= f.options.WaitsMax {
		return false
	}
	return f.waits.add(id, blockers, true)
}

// TakeReleased returns the ids that were released since the last call, in the order in which they began to wait. It
// must be called after every Apply, Leave, Committing, Wait and Unlead.
func (f *Primary) TakeReleased() []uint64 { return f.waits.take() }

// DropWait removes an id that need not wait any more.
func (f *Primary) DropWait(id uint64) { f.waits.drop(id) }

// Waiting returns the number of waiting ids, including released ones that were not taken yet.
func (f *Primary) Waiting() int { return len(f.waits.byID) }

// waiting is one waiting request.
type waiting struct {
	id       uint64
	order    uint64
	blockers []txn.Attempt // those that may still be undecided; the request is listed under the first
	newest   bool          // see WaitForNewest
	released bool
}

// waitingRoom keeps the waiting requests, each listed under one of its blockers at a time.
//
// Invariant: every request in byID is either listed under its first blocker or released.
type waitingRoom struct {
	undecided func(attempt txn.Attempt, newest bool) bool
	byID      map[uint64]*waiting
	byBlocker map[txn.Attempt]map[uint64]*waiting
	released  []*waiting
	came      uint64 // the number of requests so far
}

func newWaitingRoom(undecided func(txn.Attempt, bool) bool) waitingRoom {
	return waitingRoom{
		undecided: undecided, byID: map[uint64]*waiting{}, byBlocker: map[txn.Attempt]map[uint64]*waiting{},
	}
}

func (r *waitingRoom) add(id uint64, blockers []txn.Attempt, newest bool) bool {
	if r.byID[id] != nil {
		return false
	}
	r.came++
	w := &waiting{id: id, order: r.came, blockers: slices.Clone(blockers), newest: newest}
	r.byID[id] = w
	r.place(w)
	return true
}

// place lists a request under its first undecided blocker, or releases it if there is none.
func (r *waitingRoom) place(w *waiting) {
	for len(w.blockers) > 0 && !r.undecided(w.blockers[0], w.newest) {
		w.blockers = w.blockers[1:]
	}
	if len(w.blockers) == 0 {
		r.release(w)
		return
	}
	listed := r.byBlocker[w.blockers[0]]
	if listed == nil {
		listed = map[uint64]*waiting{}
		r.byBlocker[w.blockers[0]] = listed
	}
	listed[w.id] = w
}

func (r *waitingRoom) release(w *waiting) {
	w.released = true
	r.released = append(r.released, w)
}

// gone moves the requests that are listed under a blocker to their next one.
func (r *waitingRoom) gone(blocker txn.Attempt) {
	listed := r.byBlocker[blocker]
	delete(r.byBlocker, blocker)
	for _, w := range listed { // any order: take sorts
		r.place(w)
	}
}

func (r *waitingRoom) drop(id uint64) {
	w := r.byID[id]
	if w == nil {
		return
	}
	delete(r.byID, id)
	if w.released {
		r.released = slices.DeleteFunc(r.released, func(other *waiting) bool { return other == w })
		return
	}
	listed := r.byBlocker[w.blockers[0]]
	delete(listed, id)
	if len(listed) == 0 {
		delete(r.byBlocker, w.blockers[0])
	}
}

func (r *waitingRoom) releaseAll() {
	for _, w := range r.byID { // any order: take sorts
		if !w.released {
			r.release(w)
		}
	}
	r.byBlocker = map[txn.Attempt]map[uint64]*waiting{}
}

func (r *waitingRoom) take() []uint64 {
	if len(r.released) == 0 {
		return nil
	}
	slices.SortFunc(r.released, func(a, b *waiting) int { return cmp.Compare(a.order, b.order) })
	ids := make([]uint64, len(r.released))
	for i, w := range r.released {
		ids[i] = w.id
		delete(r.byID, w.id)
	}
	r.released = nil
	return ids
}

// compareAttempts orders attempts by timestamp, then by the other fields, which matter only for copies and faulty
// clocks.
func compareAttempts(a, b txn.Attempt) int {
	return cmp.Or(cmp.Compare(a.TS, b.TS), a.ID.Compare(b.ID), cmp.Compare(a.Number, b.Number))
}
