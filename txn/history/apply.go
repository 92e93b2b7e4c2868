package history

import (
	"slices"

	"github.com/viewline/viewline/internal/placement"
	"github.com/viewline/viewline/txn"
)

// Apply executes one operation of the log. It accepts every operation: the result of an invalid one says so.
// Op-numbers must ascend. Data that the operation points to must not be changed later.
func (s *State) Apply(op txn.OpNumber, o Operation) Result {
	var result Result
	if many, ok := o.(CommitMany); ok {
		result = s.applyCommitMany(op, many)
	} else {
		result = s.applyOne(op, o)
	}
	s.applied = op
	if s.primary != nil {
		for _, attempt := range s.leftLine {
			s.primary.wakeWaiters(attempt)
		}
		s.leftLine = s.leftLine[:0]
	}
	return result
}

func (s *State) applyOne(op txn.OpNumber, o Operation) Result {
	s.changed = false
	verdict := s.dispatch(op, o)
	return Result{Verdict: verdict, TookEffect: s.changed}
}

func (s *State) dispatch(op txn.OpNumber, o Operation) txn.Verdict {
	switch o := o.(type) {
	case BeginTerm:
		s.applyBeginTerm(o)
	case PrepareTxn:
		return s.applyPrepare(op, &o, false)
	case CommitOnePhase:
		return s.applyPrepare(op, (*PrepareTxn)(&o), true)
	case CommitTxn:
		return s.applyCommit(op, o.Attempt)
	case AbortTxn:
		return s.applyAbort(op, o.Attempt)
	case Fence:
		return s.applyFence(op, o)
	case EndTxn:
		s.applyEnd(o.IDs)
	case Advance:
		s.applyAdvance(o)
	case AssignSlots:
		s.applyAssignSlots(o)
	default:
		s.invariantBreaks++
	}
	return s.noVerdict(op)
}

// noVerdict returns the answer of an operation that is not about one attempt.
func (s *State) noVerdict(op txn.OpNumber) txn.Verdict {
	return txn.Verdict{Shard: s.options.Shard, View: s.termView, Op: op}
}

func (s *State) applyBeginTerm(o BeginTerm) {
	if o.Format > FormatNewest {
		s.invariantBreaks++
		return
	}
	if o.Number != s.term+1 && !s.omits(RuleLeadSuccession) {
		return
	}
	s.changed = true
	s.term, s.termView = o.Number, o.View
	s.floor, s.commits = max(s.floor, o.Floor), 0
	s.line.dropIndex()
	if o.Format > s.format {
		s.raiseFormat(o.Format)
	}
}

func (s *State) applyAssignSlots(o AssignSlots) {
	switch {
	case o.Shard != s.options.Shard || !validSlots(o.Slots) || !validPlan(&o.Plan, s.format):
		s.invariantBreaks++
	case s.hasSlots && (!slices.Equal(s.slots, o.Slots) || !s.plan.Equal(&o.Plan)):
		// A newer map version with the same slots is no contradiction: the version also counts membership changes,
		// which may happen between the proposals of two primaries.
		s.invariantBreaks++
	case !s.hasSlots:
		s.changed = true
		s.setSlots(o.MapVersion, o.Slots, o.Plan)
	}
}

// validPlan reports whether a log of this format may have a plan.
func validPlan(plan *placement.Plan, format uint32) bool {
	return plan.ByHash() || format >= FormatPlan && plan.Validate() == nil
}

func validSlots(slots []uint16) bool {
	for i, slot := range slots {
		if slot >= txn.SlotCount || i > 0 && slots[i-1] >= slot {
			return false
		}
	}
	return true
}

func (s *State) setSlots(mapVersion uint64, slots []uint16, plan placement.Plan) {
	s.plan = plan
	s.hasSlots, s.mapVersion, s.slots, s.servesAll = true, mapVersion, slices.Clone(slots), len(slots) == txn.SlotCount
	for _, slot := range slots {
		s.served[slot] = true
	}
}

// applyAdvance raises the threshold and the horizons. The threshold may pass a prepared transaction, which stays
// prepared. The version horizon may not, because the transaction may still install a version there.
func (s *State) applyAdvance(o Advance) {
	if o.Lead != s.term && !s.omits(RuleLead) {
		return
	}
	if o.Threshold > s.threshold {
		s.changed, s.threshold = true, o.Threshold
	}
	versions, records := o.VersionHorizon, o.RecordHorizon
	if !s.omits(RuleHorizonsBelowThreshold) {
		versions, records = min(versions, s.threshold), min(records, s.recordHorizonMax())
	}
	compacts := o.VersionHorizon > 0 // otherwise it only raises the threshold, as a mark for watches
	s.horizonBlocked = s.horizonBlocked && !compacts
	if smallest, ok := s.line.minTimestamp(); ok && smallest <= versions && !s.omits(RuleFoldBelowPrepared) {
		versions, s.horizonBlocked = smallest-1, true
	}
	if versions > s.versions.horizon {
		s.changed = true
		s.versions.compact(versions)
	}
	if !s.horizonBlocked && compacts {
		s.baselineBytes = s.versions.recentBytes
	}
	if records > s.records.horizon {
		s.changed = true
		s.records.raiseHorizon(records)
	}
}

// recordHorizonMax returns how far the record horizon may rise. An attempt that can still prepare is above the
// threshold, so the first attempt of its transaction is above this value.
func (s *State) recordHorizonMax() txn.Timestamp { return s.recordHorizonMaxAt(s.threshold) }

func (s *State) recordHorizonMaxAt(threshold txn.Timestamp) txn.Timestamp {
	if s.options.AttemptSpan == AttemptSpanNone || s.omits(RuleAttemptSpan) {
		return threshold
	}
	return threshold - min(threshold, s.options.AttemptSpan)
}

// verdict returns an answer about an attempt that is a decision of the log, made or recorded at op.
func (s *State) verdict(status txn.Status, reason txn.Reason, attempt txn.Attempt, op txn.OpNumber) txn.Verdict {
	return txn.Verdict{
		Status: status, Reason: reason, Attempt: attempt, Shard: s.options.Shard, View: s.termView, Op: op,
	}
}

// refuse returns the answer that this copy had no effect.
func (s *State) refuse(reason txn.Reason, attempt txn.Attempt) txn.Verdict {
	return s.verdict(txn.StatusRefused, reason, attempt, 0)
}

// invariantViolation counts an operation that is impossible as long as all parts keep the rules.
func (s *State) invariantViolation(attempt txn.Attempt) txn.Verdict {
	s.invariantBreaks++
	return s.refuse(txn.Invariant, attempt)
}

// setRecord replaces the record of a transaction; known is the present one, or nil.
func (s *State) setRecord(id txn.TxnID, record *txnRecord, next txnRecord) {
	s.changed = true
	s.records.set(id, record, next)
}
