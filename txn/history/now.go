package history

import "github.com/viewline/viewline/txn"

// AdmitShardAssigned is Admit for the first attempt of a transaction that came without a timestamp. The caller has asked the coordinator for t's
// timestamp since it came. before is an earlier one, which the clerk knew. It stands for the attempt's in other requests about it, until
// the clerk knows better: a Fence may follow from one that has got no answer.
//
// A commit or a Fence of the attempt may be forgotten when the record horizon has reached before. This copy would then commit a second
// time, or after its clerk was told that it did not. The horizon stays below the threshold. So before has to be above all that it can
// reach with the thresholds that are on their way now: they are applied first.
func (p *Primary) AdmitShardAssigned(t *txn.Transaction, placeholder txn.Timestamp, onePhase bool) (verdict txn.Verdict, admitted bool) {
	s, alias := p.state, attemptOf(t)
	alias.TS = placeholder
	switch {
	case !wellFormed(alias) || alias.Number != 1 || t.TS <= placeholder:
		return s.refuse(txn.Invariant, alias), false
	case !p.Serving():
		return s.refuse(txn.OtherLead, alias), false
	}
	record := s.records.get(t.ID)
	if status := statusOf(record, alias); status != attemptUnknown {
		verdict = s.recordedVerdict(record, status, alias)
		verdict.Participants = nil
		return verdict, false
	}
	switch {
	case placeholder <= s.recordHorizonMaxAt(max(s.threshold, p.closed)) && !p.omits(RuleYoungNow):
		return s.refuse(txn.NeedsNewerTimestamp, alias), false
	case p.shardAssigned[alias] && !p.omits(RuleOneCopyNow): // another copy has another timestamp
		return s.refuse(txn.OtherLead, alias), false
	}
	verdict, admitted = p.Admit(t, onePhase)
	switch {
	case admitted && onePhase:
		p.shardAssigned[alias] = true
		p.copies[t.Attempt][0].placeholder = placeholder
	case verdict.Reason == txn.TooOld && !p.omits(RuleNeverTooOldNow): // that says that no copy can prepare, and the next one gets a new timestamp
		verdict.Reason = txn.NeedsNewerTimestamp
	}
	return verdict, admitted
}

// forgetPlaceholder is called for the last copy in flight of an attempt.
func (p *Primary) forgetPlaceholder(m *pendingTxn) {
	if m.placeholder != 0 {
		alias := m.txn.Attempt
		alias.TS = m.placeholder
		delete(p.shardAssigned, alias)
	}
}
