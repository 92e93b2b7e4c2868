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

	term          uint64                        // the number of the Lead under which the front serves; 0 when it does not
	inFlight      line                          // passed pre-validation, not yet applied
	copies        map[txn.Attempt][]*pendingTxn // of what is in flight
	admitted      uint64                        // the number of operations admitted so far; numbers the members of the list
	proposedOp    txn.OpNumber                  // see Reached
	lastOperation Operation                     // see Operation
	commits       uint64                        // the decided CommitOnePhase that were admitted under this Lead
	commitLost    bool                          // see lacksOne
	pendingFences map[txn.Attempt]int           // how many operations are on their way that end it; see Ending
	closed        txn.Timestamp                 // see Close
	shardAssigned map[txn.Attempt]bool          // what AdmitNow has admitted and is in flight, with the timestamp that stands for it

	// keyReads has the largest snapshot reader of each object, and in format 2 every reader.
	keyReads   keyReadTimestamps
	rangeReads rangeReadTimestamps // the readers of ranges

	waits       waitTable
	unreachable map[txn.ShardID]bool // shards that do not answer
	maxObserved txn.Timestamp        // see Met
}

// NewPrimary returns the front of a state. It does not serve until Lead is called. The error is an ErrOptions.
func NewPrimary(state *State, options PrimaryOptions) (*Primary, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	p := &Primary{state: state, options: options.withDefaults()}
	p.waits = newWaitTable(p.isBlocking)
	state.primary = p
	p.reset()
	return p, nil
}

func (p *Primary) omits(rule omit.Rule) bool { return p.options.Omit.Has(rule) }

func (p *Primary) reset() {
	objects := newObjectTable()
	objects.order = nil
	if p.state.primary == p {
		p.state.line.useObjects(objects)
	}
	p.inFlight = newLine(objects)
	p.inFlight.inFlight, p.inFlight.indexed = true, true
	p.copies = map[txn.Attempt][]*pendingTxn{}
	p.proposedOp = 0
	p.commits, p.commitLost, p.pendingFences, p.closed, p.shardAssigned = 0, false, map[txn.Attempt]int{}, 0, map[txn.Attempt]bool{}
	p.keyReads, p.rangeReads = newKeyReadTimestamps(objects, p.options.SnapStampsMax), newRangeReadTimestamps(p.options.RangeStampsMax)
}

// StartServing starts service under the Lead operation with this number, which must be this primary's own and have just
// been applied. If it is not the state's current Lead, the method changes nothing and returns false.
//
// The in-flight list and the snapshot stamps start empty: operations in flight under an earlier Lead no longer have
// any effect, and the floor of this Lead covers earlier snapshot reads. This requires that the caller logged the
// Lead in its current view, with a floor that it fetched in that view before it served anything. Requests that
// still wait under an earlier Lead are released.
func (p *Primary) StartServing(number uint64) bool {
	if number == 0 || number != p.state.term {
		return false
	}
	p.StopServing()
	p.term = number
	return true
}

// StopServing ends service and releases all waiting requests.
func (p *Primary) StopServing() {
	p.term = 0
	p.reset()
	p.waits.releaseAll()
}

// Serving reports whether the front serves and its Lead is still the state's.
func (p *Primary) Serving() bool { return p.term != 0 && p.term == p.state.term }

// Term returns the number of the Lead under which the front serves, or 0 when it does not.
func (p *Primary) Term() uint64 { return p.term }

// Admit pre-validates an attempt. If the attempt passes, it enters the in-flight list in the same step and admitted
// is true; the caller then proposes Operation, behind those of earlier attempts, and calls Leave exactly once.
// Otherwise the verdict is the answer: Refused with Op zero if nothing is logged about the attempt (another copy may
// still prepare), Forgotten, or the decision in the log.
//
// Several copies of one attempt may be in flight; the log answers each of them.
func (p *Primary) Admit(t *txn.Transaction, onePhase bool) (verdict txn.Verdict, admitted bool) {
	return p.admit(t, onePhase, false)
}

func (p *Primary) admit(t *txn.Transaction, onePhase, prefetched bool) (verdict txn.Verdict, admitted bool) {
	s := p.state
	switch {
	case !s.wellFormedTxn(t) || onePhase && !t.OnePhase():
		return s.refuse(txn.Invariant, attemptOf(t)), false
	case !p.Serving():
		return s.refuse(txn.OtherLead, t.Attempt), false
	}
	p.maxObserved = max(p.maxObserved, t.TS)
	record := s.records.get(t.ID)
	if verdict, answered := s.answerFromRecord(record, t); answered {
		return verdict, false
	}
	if why := p.checkCapacity(t, record, onePhase); why != "" {
		verdict = s.refuse(txn.Limit, t.Attempt)
		verdict.Detail = why
		return verdict, false
	}
	if p.isDraining() || p.state.primaryValidates() && p.pendingFences[withoutTimestamp(t.Attempt)] > 0 {
		return s.refuse(txn.OtherLead, t.Attempt), false
	}
	found := s.checkOwnership(t)
	if found.reason == txn.ReasonNone && !p.isDuplicate(t) {
		found = s.validate(t, p)
		if prefetched && (found.reason == txn.ReasonNone || found.reason == txn.Unfit) { // it may fit the later value
			if later := p.checkPrefetched(t); later.reason != txn.ReasonNone {
				found = later
			}
		}
	}
	if found.reason != txn.ReasonNone {
		verdict = s.refuse(found.reason, t.Attempt)
		verdict.OIDs, verdict.Other = found.oids, found.other
		return verdict, false
	}
	if exceeded := p.checkMemory(t); exceeded != nil {
		verdict = s.refuse(txn.Limit, t.Attempt)
		verdict.Exceeded = exceeded
		return verdict, false
	}
	p.addInFlight(t, onePhase)
	return txn.Verdict{}, true
}

func (p *Primary) addInFlight(t *txn.Transaction, onePhase bool) {
	p.admitted++
	o := p.newOperation(t)
	m := &pendingTxn{txn: o.Txn, sequence: p.admitted, committing: onePhase, after: o.After}
	p.inFlight.add(m)
	m.widenEnvelopes()
	p.copies[t.Attempt] = append(p.copies[t.Attempt], m)
	if !onePhase {
		p.lastOperation = o
		return
	}
	p.lastOperation = CommitOnePhase(o)
	p.commits++
}

// Operation returns the operation for the log of the attempt that was admitted last.
func (p *Primary) Operation() Operation { return p.lastOperation }

// RemoveInFlight removes one copy of an attempt from the in-flight list, when its operation was applied or certainly never
// will be. As long as that is unknown, the copy must stay. A copy that was admitted under another Lead is no longer
// on the list.
func (p *Primary) RemoveInFlight(lead uint64, attempt txn.Attempt) {
	copies := p.copies[attempt]
	if lead != p.term || len(copies) == 0 {
		return
	}
	p.inFlight.remove(copies[0])
	if copies[0].committing {
		p.commitLost = p.commitLost || p.state.primaryValidates() && p.state.commits <= copies[0].after
	}
	if len(copies) > 1 {
		p.copies[attempt] = copies[1:]
		return
	}
	delete(p.copies, attempt)
	p.forgetPlaceholder(copies[0])
	p.wakeWaiters(attempt)
}

// RecordSnapshotRead records that the objects are read as of r. The order must be: RaiseSnapStamps, wait for writers,
// read. In any other order a writer could get in between.
func (p *Primary) RecordSnapshotRead(oids []string, r txn.Timestamp) {
	p.maxObserved = max(p.maxObserved, r)
	for _, oid := range oids {
		p.keyReads.raise(oid, r)
	}
}

// ReadTimestampCount returns how many objects have a read stamp at the primary.
func (p *Primary) ReadTimestampCount() int { return p.keyReads.byTS.len() }

// BlockersAt returns the prepared and in-flight transactions that write one of the objects with a timestamp up to
// r, in ascending timestamp order. A snapshot read at r must wait for them.
func (p *Primary) BlockersAt(oids []string, r txn.Timestamp) []txn.Attempt {
	var blockers []txn.Attempt
	note := func(m *pendingTxn) bool {
		blockers = append(blockers, m.txn.Attempt)
		return true
	}
	for _, oid := range oids {
		access := p.state.line.accessOf(oid)
		eachBetween(access.prepared.writers, 0, r, note)
		if !p.omits(RuleInFlight) {
			eachBetween(access.inFlight.writers, 0, r, note)
		}
	}
	slices.SortFunc(blockers, compareAttempts)
	return slices.Compact(blockers)
}

// Blockers is BlockersAt without an upper timestamp.
func (p *Primary) Blockers(oids []string) []txn.Attempt {
	return p.BlockersAt(oids, txn.Timestamp(^uint64(0)))
}

// InFlight returns how many operations are in flight.
func (p *Primary) InFlight() int { return p.inFlight.len() }

// IsUndecided reports whether an attempt is prepared or in flight.
func (p *Primary) IsUndecided(attempt txn.Attempt) bool {
	return len(p.copies[attempt]) > 0 || p.state.IsPrepared(attempt)
}

// isBlocking reports whether an attempt keeps a request waiting. newest: see WaitForNewest.
func (p *Primary) isBlocking(attempt txn.Attempt, newest bool) bool {
	return p.IsUndecided(attempt) && !(newest && p.isCommitting(attempt))
}

// wakeWaiters is called when an attempt has left one of the two lines; it may still be on the other. Mostly nobody waits
// for it.
func (p *Primary) wakeWaiters(attempt txn.Attempt) {
	if p.waits.byBlocker[attempt] != nil && !p.IsUndecided(attempt) {
		p.waits.unblock(attempt)
	}
}
