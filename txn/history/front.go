package history

import (
	"slices"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

// Primary is the state that only the primary has, in memory: the operations in flight, the timestamps of snapshot
// reads, and the waiting requests. It must be used by the same goroutine as its State. A State has at most one
// Front, the last one created.
type Primary struct {
	state   *State
	options PrimaryOptions

	lead     uint64                    // the number of the Lead under which the front serves; 0 when it does not
	inFlight line                      // passed pre-validation, not yet applied
	copies   map[txn.Attempt][]*member // of what is in flight
	admitted uint64                    // the number of operations admitted so far; numbers the members of the list
	reached  txn.OpNumber              // see Reached
	next     Operation                 // see Operation
	commits  uint64                    // the decided CommitOnePhase that were admitted under this Lead
	gap      bool                      // see lacksOne
	ending   map[txn.Attempt]int       // how many operations are on their way that end it; see Ending
	closed   txn.Timestamp             // see Close
	now      map[txn.Attempt]bool      // what AdmitNow has admitted and is in flight, with the timestamp that stands for it

	// snapStamps has the largest snapshot reader of each object, and in format 2 every reader.
	snapStamps stampTable
	ranges     rangeStamps // the readers of ranges

	waits  waitingRoom
	silent map[txn.ShardID]bool // shards that do not answer
	met    txn.Timestamp        // see Met
}

// NewPrimary returns the front of a state. It does not serve until Lead is called. The error is an ErrOptions.
func NewPrimary(state *State, options PrimaryOptions) (*Primary, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	f := &Primary{state: state, options: options.withDefaults()}
	f.waits = newWaitingRoom(f.keepsWaiting)
	state.front = f
	f.clear()
	return f, nil
}

func (f *Primary) omits(rule omit.Rule) bool { return f.options.Omit.Has(rule) }

func (f *Primary) clear() {
	objects := newObjectTable()
	objects.order = nil
	if f.state.front == f {
		f.state.line.share(objects)
	}
	f.inFlight = newLine(objects)
	f.inFlight.inFlight, f.inFlight.listed = true, true
	f.copies = map[txn.Attempt][]*member{}
	f.reached = 0
	f.commits, f.gap, f.ending, f.closed, f.now = 0, false, map[txn.Attempt]int{}, 0, map[txn.Attempt]bool{}
	f.snapStamps, f.ranges = newStampTable(objects, f.options.SnapStampsMax), newRangeStamps(f.options.RangeStampsMax)
}

// StartServing starts service under the Lead operation with this number, which must be this primary's own and have just
// been applied. If it is not the state's current Lead, the method changes nothing and returns false.
//
// The in-flight list and the snapshot stamps start empty: operations in flight under an earlier Lead no longer have
// any effect, and the floor of this Lead covers earlier snapshot reads. This requires that the caller logged the
// Lead in its current view, with a floor that it fetched in that view before it served anything. Requests that
// still wait under an earlier Lead are released.
func (f *Primary) StartServing(number uint64) bool {
	if number == 0 || number != f.state.leadNumber {
		return false
	}
	f.StopServing()
	f.lead = number
	return true
}

// StopServing ends service and releases all waiting requests.
func (f *Primary) StopServing() {
	f.lead = 0
	f.clear()
	f.waits.releaseAll()
}

// Serving reports whether the front serves and its Lead is still the state's.
func (f *Primary) Serving() bool { return f.lead != 0 && f.lead == f.state.leadNumber }

// Term returns the number of the Lead under which the front serves, or 0 when it does not.
func (f *Primary) Term() uint64 { return f.lead }

// Admit pre-validates an attempt. If the attempt passes, it enters the in-flight list in the same step and admitted
// is true; the caller then proposes Operation, behind those of earlier attempts, and calls Leave exactly once.
// Otherwise the verdict is the answer: Refused with Op zero if nothing is logged about the attempt (another copy may
// still prepare), Forgotten, or the decision in the log.
//
// Several copies of one attempt may be in flight; the log answers each of them.
func (f *Primary) Admit(t *txn.Transaction, onePhase bool) (verdict txn.Verdict, admitted bool) {
	return f.admit(t, onePhase, false)
}

func (f *Primary) admit(t *txn.Transaction, onePhase, prefetched bool) (verdict txn.Verdict, admitted bool) {
	s := f.state
	switch {
	case !s.wellFormedTxn(t) || onePhase && !t.OnePhase():
		return s.refuse(txn.Invariant, attemptOf(t)), false
	case !f.Serving():
		return s.refuse(txn.OtherLead, t.Attempt), false
	}
	f.met = max(f.met, t.TS)
	known := s.decisions.get(t.ID)
	if verdict, answered := s.known(known, t); answered {
		return verdict, false
	}
	if why := f.full(t, known, onePhase); why != "" {
		verdict = s.refuse(txn.Limit, t.Attempt)
		verdict.Detail = why
		return verdict, false
	}
	if f.lacksOne() || f.state.decides() && f.ending[numbered(t.Attempt)] > 0 {
		return s.refuse(txn.OtherLead, t.Attempt), false
	}
	found := s.unserved(t)
	if found.reason == txn.ReasonNone && !f.isCopy(t) {
		found = s.validate(t, f)
		if prefetched && (found.reason == txn.ReasonNone || found.reason == txn.Unfit) { // it may fit the later value
			if later := f.overtaken(t); later.reason != txn.ReasonNone {
				found = later
			}
		}
	}
	if found.reason != txn.ReasonNone {
		verdict = s.refuse(found.reason, t.Attempt)
		verdict.OIDs, verdict.Other = found.oids, found.other
		return verdict, false
	}
	if exceeded := f.exceeded(t); exceeded != nil {
		verdict = s.refuse(txn.Limit, t.Attempt)
		verdict.Exceeded = exceeded
		return verdict, false
	}
	f.enter(t, onePhase)
	return txn.Verdict{}, true
}

func (f *Primary) enter(t *txn.Transaction, onePhase bool) {
	f.admitted++
	o := f.operation(t)
	m := &member{txn: o.Txn, order: f.admitted, commits: onePhase, after: o.After}
	f.inFlight.add(m)
	m.widenEnvelopes()
	f.copies[t.Attempt] = append(f.copies[t.Attempt], m)
	if !onePhase {
		f.next = o
		return
	}
	f.next = CommitOnePhase(o)
	f.commits++
}

// Operation returns the operation for the log of the attempt that was admitted last.
func (f *Primary) Operation() Operation { return f.next }

// RemoveInFlight removes one copy of an attempt from the in-flight list, when its operation was applied or certainly never
// will be. As long as that is unknown, the copy must stay. A copy that was admitted under another Lead is no longer
// on the list.
func (f *Primary) RemoveInFlight(lead uint64, attempt txn.Attempt) {
	copies := f.copies[attempt]
	if lead != f.lead || len(copies) == 0 {
		return
	}
	f.inFlight.remove(copies[0])
	if copies[0].commits {
		f.gap = f.gap || f.state.decides() && f.state.commits <= copies[0].after
	}
	if len(copies) > 1 {
		f.copies[attempt] = copies[1:]
		return
	}
	delete(f.copies, attempt)
	f.leaves(copies[0])
	f.leftTheLine(attempt)
}

// RecordSnapshotRead records that the objects are read as of r. The order must be: RaiseSnapStamps, wait for writers,
// read. In any other order a writer could get in between.
func (f *Primary) RecordSnapshotRead(oids []string, r txn.Timestamp) {
	f.met = max(f.met, r)
	for _, oid := range oids {
		f.snapStamps.raise(oid, r)
	}
}

// ReadTimestampCount returns how many objects have a read stamp at the primary.
func (f *Primary) ReadTimestampCount() int { return f.snapStamps.byTS.len() }

// BlockersAt returns the prepared and in-flight transactions that write one of the objects with a timestamp up to
// r, in ascending timestamp order. A snapshot read at r must wait for them.
func (f *Primary) BlockersAt(oids []string, r txn.Timestamp) []txn.Attempt {
	var blockers []txn.Attempt
	note := func(m *member) bool {
		blockers = append(blockers, m.txn.Attempt)
		return true
	}
	for _, oid := range oids {
		users := f.state.line.usersOf(oid)
		each(users.prepared.writers, 0, r, note)
		if !f.omits(RuleInFlight) {
			each(users.inFlight.writers, 0, r, note)
		}
	}
	slices.SortFunc(blockers, compareAttempts)
	return slices.Compact(blockers)
}

// Blockers is BlockersAt without an upper timestamp.
func (f *Primary) Blockers(oids []string) []txn.Attempt {
	return f.BlockersAt(oids, txn.Timestamp(^uint64(0)))
}

// InFlight returns how many operations are in flight.
func (f *Primary) InFlight() int { return f.inFlight.len() }

// IsUndecided reports whether an attempt is prepared or in flight.
func (f *Primary) IsUndecided(attempt txn.Attempt) bool {
	return len(f.copies[attempt]) > 0 || f.state.IsPrepared(attempt)
}

// keepsWaiting reports whether an attempt keeps a request waiting. newest: see WaitForNewest.
func (f *Primary) keepsWaiting(attempt txn.Attempt, newest bool) bool {
	return f.IsUndecided(attempt) && !(newest && f.isCommitting(attempt))
}

// leftTheLine is called when an attempt has left one of the two lines; it may still be on the other. Mostly nobody waits
// for it.
func (f *Primary) leftTheLine(attempt txn.Attempt) {
	if f.waits.byBlocker[attempt] != nil && !f.IsUndecided(attempt) {
		f.waits.gone(attempt)
	}
}
