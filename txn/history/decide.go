package history

import "github.com/viewline/viewline/txn"

// applyCommit applies a CommitTxn.
func (s *State) applyCommit(op txn.OpNumber, attempt txn.Attempt) txn.Verdict {
	if !wellFormed(attempt) {
		return s.invariantViolation(attempt)
	}
	record := s.records.get(attempt.ID)
	status := statusOf(record, attempt)
	switch status {
	case attemptPrepared:
		t := record.prepared.txn
		if t.TS != attempt.TS {
			return s.invariantViolation(attempt)
		}
		s.removeFromLine(record.prepared)
		s.install(op, t, record)
		return s.verdict(txn.StatusCommitted, txn.ReasonNone, attempt, op)
	case attemptCommitted:
		if record.ts != attempt.TS {
			return s.invariantViolation(attempt)
		}
		return s.recordedVerdict(record, status, attempt)
	case attemptUnknown:
		if s.mayBeForgotten(attempt) {
			return s.verdict(txn.StatusForgotten, txn.Forgotten, attempt, op)
		}
	case attemptAborted, attemptSuperseded, attemptFenced, otherAttemptCommitted:
	}
	return s.invariantViolation(attempt)
}

// applyCommitMany applies a CommitMany. Releases that do not know it apply no log of this format.
func (s *State) applyCommitMany(op txn.OpNumber, o CommitMany) Result {
	if s.format < FormatCommitMany || len(o.Attempts) > CommitManyMax {
		s.invariantBreaks++
		return Result{Verdict: s.noVerdict(op)}
	}
	all := Result{Verdict: s.noVerdict(op), Each: make([]Result, len(o.Attempts))}
	for i, attempt := range o.Attempts {
		all.Each[i] = s.applyOne(op, CommitTxn{Attempt: attempt})
		all.TookEffect = all.TookEffect || all.Each[i].TookEffect
	}
	return all
}

// applyAbort applies an AbortTxn.
func (s *State) applyAbort(op txn.OpNumber, attempt txn.Attempt) txn.Verdict {
	if !wellFormed(attempt) {
		return s.invariantViolation(attempt)
	}
	record := s.records.get(attempt.ID)
	status := statusOf(record, attempt)
	switch status {
	case attemptUnknown:
		return s.recordTombstone(op, record, attempt, false)
	case attemptPrepared:
		if record.prepared.txn.TS != attempt.TS {
			return s.invariantViolation(attempt)
		}
		return s.abortPrepared(op, record, attempt)
	case attemptCommitted:
		return s.invariantViolation(attempt)
	case attemptAborted, attemptSuperseded, attemptFenced, otherAttemptCommitted:
	}
	return s.recordedVerdict(record, status, attempt)
}

// abortPrepared removes an attempt from the line and records it as aborted. If a later attempt is already decided,
// that record answers for this attempt too.
func (s *State) abortPrepared(op txn.OpNumber, record *txnRecord, attempt txn.Attempt) txn.Verdict {
	participants := record.prepared.txn.Participants
	next := *record
	if next.number < attempt.Number {
		next = txnRecord{
			number: attempt.Number, ts: attempt.TS, status: txn.StatusAborted, reason: txn.Fenced, op: op,
			participants: compactParticipants(participants), closed: record.closed, prepared: record.prepared,
		}
	}
	s.removePrepared(attempt.ID, record, next)
	return s.verdict(txn.StatusAborted, txn.Fenced, attempt, op)
}

// recordTombstone makes sure that an unknown attempt cannot prepare later.
func (s *State) recordTombstone(op txn.OpNumber, record *txnRecord, attempt txn.Attempt, everyLater bool) txn.Verdict {
	if s.mayBeForgotten(attempt) {
		return s.verdict(txn.StatusForgotten, txn.Forgotten, attempt, op)
	}
	if !s.reserveRecord(record) {
		return s.refuse(txn.Limit, attempt)
	}
	if !s.omits(RuleTombstone) {
		next := txnRecord{
			number: attempt.Number, ts: attempt.TS, status: txn.StatusAborted, reason: txn.Fenced, op: op, closed: everyLater,
		}
		if record != nil {
			next.prepared = record.prepared
		}
		s.setRecord(attempt.ID, record, next)
	}
	return s.verdict(txn.StatusAborted, txn.Fenced, attempt, op)
}

// applyFence applies a Fence.
func (s *State) applyFence(op txn.OpNumber, o Fence) txn.Verdict {
	if !wellFormed(o.Attempt) {
		return s.invariantViolation(o.Attempt)
	}
	record := s.records.get(o.Attempt.ID)
	everyLater := o.EveryLater && !s.omits(RuleCloseLater)
	if record != nil && everyLater {
		return s.fenceEveryLater(record, o.Attempt)
	}
	if status := statusOf(record, o.Attempt); status != attemptUnknown {
		return s.recordedVerdict(record, status, o.Attempt)
	}
	return s.recordTombstone(op, record, o.Attempt, everyLater)
}

// fenceEveryLater closes a known transaction and answers for the relevant attempt; see Fence.
func (s *State) fenceEveryLater(record *txnRecord, attempt txn.Attempt) txn.Verdict {
	if !record.closed {
		next := *record
		next.closed = true
		s.setRecord(attempt.ID, record, next)
		record = &next
	}
	switch {
	case record.committed():
		return s.recordedVerdict(record, attemptCommitted, attempt)
	case record.prepared != nil:
		return s.recordedVerdict(record, attemptPrepared, attempt)
	case attempt.Number > record.number:
		return s.recordedVerdict(record, attemptFenced, attempt)
	default:
		return s.recordedVerdict(record, attemptAborted, record.attempt(attempt.ID))
	}
}

// applyEnd applies an EndTxn. It drops records only below the record horizon: above it, a late copy of a PrepareTxn or a
// question about the outcome may still arrive.
func (s *State) applyEnd(ids []txn.TxnID) {
	for _, id := range ids {
		record := s.records.get(id)
		if record == nil || !record.awaitsEnd(s.options.Omit) {
			continue
		}
		next := *record
		next.ended = true
		if s.omits(RuleEndKeepsCommit) {
			next.forgetDecision()
		}
		s.setRecord(id, record, next)
	}
}
