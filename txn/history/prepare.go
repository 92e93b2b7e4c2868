package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// applyPrepare applies a PrepareTxn or CommitOnePhase. The order of its steps matters. Known attempts are answered
// first, because an answer has no effect. Then the Lead decides whether this copy may have an effect. Then an older
// attempt is removed, because this attempt proves that it is dead. Only then do the rules check the attempt itself.
func (s *State) applyPrepare(op txn.OpNumber, o *PrepareTxn, onePhase bool) txn.Verdict {
	t := o.Txn
	if !s.wellFormedTxn(t) || onePhase && !t.OnePhase() || o.Decided && len(t.Reads) > 0 || len(t.Ranges)+len(t.Conditions) > 0 {
		s.invariantBreaks++
		return s.refuse(txn.Invariant, attemptOf(t))
	}
	record := s.records.get(t.ID)
	if verdict, answered := s.answerFromRecord(record, t); answered {
		switch verdict.Reason {
		case txn.Invariant:
			s.invariantBreaks++
		case txn.Forgotten:
			verdict.Op = op
		default:
		}
		if onePhase && o.Decided && (verdict.Status == txn.StatusCommitted || s.omits(RuleOnlyCommitsCount)) && s.mayTakeEffect(o) {
			s.commits++ // who has read what this copy writes has read what the first one wrote
		}
		return verdict
	}
	if !s.mayTakeEffect(o) {
		return s.refuse(txn.OtherLead, t.Attempt)
	}
	if !s.reserveRecord(record) || !onePhase && s.lineIsFull(record) {
		return s.refuse(txn.Limit, t.Attempt)
	}
	if record != nil && record.prepared != nil && !s.omits(RuleTakeOffOlder) {
		record = s.removePrepared(t.ID, record, *record)
	}
	var found refusal
	if o.Decided { // by a primary for which the shard served its objects; slots never change
		if s.tooOld(t.TS) {
			found.reason = txn.TooOld
		}
	} else if found = s.checkOwnership(t); found.reason == txn.ReasonNone {
		found = s.validate(t, nil)
	}
	if found.reason != txn.ReasonNone {
		return s.reject(op, record, t, found)
	}
	if record != nil && record.prepared != nil {
		record = s.removePrepared(t.ID, record, *record)
	}
	if onePhase {
		s.install(op, t, record)
		if o.Decided {
			s.commits++
		}
		return s.verdict(txn.StatusCommitted, txn.ReasonNone, t.Attempt, op)
	}
	m := &pendingTxn{txn: t, op: op}
	s.line.add(m)
	s.setRecord(t.ID, record, txnRecord{prepared: m})
	return s.verdict(txn.StatusPrepared, txn.ReasonNone, t.Attempt, op)
}

func attemptOf(t *txn.Transaction) txn.Attempt {
	if t == nil {
		return txn.Attempt{}
	}
	return t.Attempt
}

// answerFromRecord answers an attempt that is already decided, in the same way in Apply and at the front. It returns false if
// the attempt has to be validated.
func (s *State) answerFromRecord(record *txnRecord, t *txn.Transaction) (txn.Verdict, bool) {
	status := statusOf(record, t.Attempt)
	switch status {
	case attemptUnknown:
		return s.verdict(txn.StatusForgotten, txn.Forgotten, t.Attempt, 0), s.mayBeForgotten(t.Attempt)
	case attemptPrepared, attemptCommitted:
		verdict := s.recordedVerdict(record, status, t.Attempt)
		if verdict.Attempt.TS != t.TS {
			return s.refuse(txn.Invariant, t.Attempt), true
		}
		verdict.Participants = nil
		return verdict, !s.omits(RuleKnownAnswer)
	case otherAttemptCommitted:
		if t.Number > record.number {
			return s.refuse(txn.Invariant, t.Attempt), !s.omits(RuleOneCommit)
		}
	case attemptSuperseded:
		if s.omits(RuleSuperseded) {
			return txn.Verdict{}, false
		}
	case attemptAborted, attemptFenced:
	}
	verdict := s.recordedVerdict(record, status, t.Attempt)
	verdict.Participants = nil
	return verdict, true
}

// reserveRecord makes sure that one more transaction can be recorded. If necessary it raises the record horizon, by as
// little as possible and only as far as allowed. It returns false if there is no room.
func (s *State) reserveRecord(record *txnRecord) bool {
	if record != nil {
		return true
	}
	for s.records.len() >= s.options.DecisionsMax {
		oldest, ok := s.records.byTS.min()
		if !ok || oldest.ts > s.recordHorizonMax() {
			return false
		}
		s.changed = true
		s.records.raiseHorizon(oldest.ts)
	}
	return true
}

// lineIsFull reports whether no more transactions may prepare. A new attempt may replace an older attempt of the
// same transaction.
func (s *State) lineIsFull(record *txnRecord) bool {
	return s.line.len() >= s.options.PreparedMax && (record == nil || record.prepared == nil)
}

// checkOwnership returns the keys whose slots this shard does not serve.
func (s *State) checkOwnership(t *txn.Transaction) refusal {
	if s.omits(RuleOwnSlots) {
		return refusal{}
	}
	var oids []string
	for i := range t.Reads {
		if !s.Owns(t.Reads[i].OID) {
			oids = append(oids, t.Reads[i].OID)
		}
	}
	for i := range t.Writes {
		if !s.Owns(t.Writes[i].OID) {
			oids = append(oids, t.Writes[i].OID)
		}
	}
	for i := range t.Conditions {
		if !s.Owns(t.Conditions[i].OID) {
			oids = append(oids, t.Conditions[i].OID)
		}
	}
	if len(oids) == 0 {
		return refusal{}
	}
	slices.Sort(oids)
	return refusal{reason: txn.WrongShard, oids: slices.Compact(oids)}
}

// reject records that the attempt can never prepare here, and returns the reason.
func (s *State) reject(op txn.OpNumber, record *txnRecord, t *txn.Transaction, found refusal) txn.Verdict {
	next := txnRecord{
		number: t.Number, ts: t.TS, status: txn.StatusAborted, reason: found.reason, op: op,
		participants: compactParticipants(t.Participants),
	}
	if record != nil {
		next.prepared = record.prepared
	}
	s.setRecord(t.ID, record, next)
	verdict := s.verdict(txn.StatusAborted, found.reason, t.Attempt, op)
	verdict.OIDs, verdict.Other = found.oids, found.other
	return verdict
}

// removePrepared removes the prepared attempt of a transaction from the line. What is left of its next record replaces the known
// one and is returned; nil if there is nothing left.
func (s *State) removePrepared(id txn.TxnID, record *txnRecord, next txnRecord) *txnRecord {
	s.removeFromLine(record.prepared)
	next.prepared = nil
	s.setRecord(id, record, next)
	return s.records.get(id)
}

func (s *State) removeFromLine(m *pendingTxn) {
	s.line.remove(m)
	if s.primary != nil {
		s.leftLine = append(s.leftLine, m.txn.Attempt)
	}
}

// install adds the transaction's writes as versions with its timestamp, raises the read stamps of its reads, and
// records the commit; known is the present record, or nil.
func (s *State) install(op txn.OpNumber, t *txn.Transaction, record *txnRecord) {
	for i := range t.Writes {
		w := &t.Writes[i]
		s.versions.install(w.OID, Version{TS: t.TS, Installed: op, Kind: w.Kind, Value: w.Value, Expires: w.Expires(t.TS)})
	}
	if !s.omits(RuleStampsRaisedAtCommit) {
		for i := range t.Reads {
			s.keyReads.raise(t.Reads[i].OID, t.TS)
		}
	}
	if s.omits(RuleRememberCommit) {
		s.changed = true
		s.records.set(t.ID, record, txnRecord{})
		return
	}
	s.setRecord(t.ID, record, txnRecord{
		number: t.Number, ts: t.TS, status: txn.StatusCommitted, op: op, participants: compactParticipants(t.Participants),
	})
}
