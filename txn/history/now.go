package history

import "github.com/viewline/viewline/txn"

// AdmitShardAssigned is Admit for the first attempt of a transaction that came without a timestamp. The caller has asked the coordinator for t's
// timestamp since it came. before is an earlier one, which the clerk knew. It stands for the attempt's in other requests about it, until
// the clerk knows better: a Fence may follow from one that has got no answer.
//
// A commit or a Fence of the attempt may be forgotten when the record horizon has reached before. This copy would then commit a second
// time, or after its clerk was told that it did not. The horizon stays below the threshold. So before has to be above all that it can
// reach with the thresholds that are on their way now: they are applied first.
func (f *Primary) AdmitShardAssigned(t *txn.Transaction, before txn.Timestamp, onePhase bool) (verdict txn.Verdict, admitted bool) {
	s, asked := f.state, attemptOf(t)
	asked.TS = before
	switch {
	case !wellFormed(asked) || asked.Number != 1 || t.TS <= before:
		return s.refuse(txn.Invariant, asked), false
	case !f.Serving():
		return s.refuse(txn.OtherLead, asked), false
	}
	known := s.decisions.get(t.ID)
	if where := standingOf(known, asked); where != unknown {
		verdict = s.recorded(known, where, asked)
		verdict.Participants = nil
		return verdict, false
	}
	switch {
	case before <= s.recordsBelowThreshold(max(s.threshold, f.closed)) && !f.omits(RuleYoungNow):
		return s.refuse(txn.NeedsNewerTimestamp, asked), false
	case f.now[asked] && !f.omits(RuleOneCopyNow): // another copy has another timestamp
		return s.refuse(txn.OtherLead, asked), false
	}
	verdict, admitted = f.Admit(t, onePhase)
	switch {
	case admitted && onePhase:
		f.now[asked] = true
		f.copies[t.Attempt][0].asked = before
	case verdict.Reason == txn.TooOld && !f.omits(RuleNeverTooOldNow): // that says that no copy can prepare, and the next one gets a new timestamp
		verdict.Reason = txn.NeedsNewerTimestamp
	}
	return verdict, admitted
}

// leaves is called for the last copy in flight of an attempt.
func (f *Primary) leaves(m *member) {
	if m.asked != 0 {
		asked := m.txn.Attempt
		asked.TS = m.asked
		delete(f.now, asked)
	}
}
