package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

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

// isDuplicate reports whether the same is in flight already. From format 2 on, stamps of the first copy would refuse the second.
func (p *Primary) isDuplicate(t *txn.Transaction) bool {
	copies := p.copies[t.Attempt]
	return len(copies) > 0 && p.state.primaryValidates() && slices.Equal(copies[0].txn.Participants, t.Participants) &&
		slices.EqualFunc(copies[0].txn.Writes, t.Writes, func(a, b txn.WriteEntry) bool {
			return a.OID == b.OID && a.Kind == b.Kind && a.Lasts == b.Lasts && string(a.Value) == string(b.Value)
		})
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

// newOperation returns the entry for a transaction that is admitted. From format 2 on no replica validates it after that. So the stamps
// of what it has read rise now, and not when it commits.
func (p *Primary) newOperation(t *txn.Transaction) PrepareTxn {
	if !p.state.primaryValidates() {
		return PrepareTxn{Lead: p.term, Txn: t}
	}
	for i := range t.Reads {
		p.keyReads.raise(t.Reads[i].OID, t.TS) // rule: StampsRaisedAtAdmission
	}
	for i := range t.Conditions {
		p.keyReads.raise(t.Conditions[i].OID, t.TS) // rule: ConditionIsRead
	}
	for i := range t.Ranges {
		p.rangeReads.raise(t.Ranges[i].Range, t.TS) // rule: StampsRaisedAtAdmission
	}
	return PrepareTxn{Lead: p.term, Txn: withoutReads(t), Decided: true, After: p.commits}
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

// isDraining reports whether a CommitOnePhase is lost or had no effect, and others that were proposed after it are still on
// their way. These have no effect either. When the last of them has left, the numbers go on from what has committed.
func (p *Primary) isDraining() bool {
	if p.commitLost && p.inFlight.len() == 0 {
		p.commitLost, p.commits = false, p.state.commits
	}
	return p.commitLost
}

// AddPendingFence notes that a Fence or an AbortTxn of an attempt is proposed. A copy behind that would have no effect, nor would
// the transactions that have read its writes. So from format 2 on none is admitted until Ended is called.
func (p *Primary) AddPendingFence(attempt txn.Attempt) { p.pendingFences[withoutTimestamp(attempt)]++ }

// RemovePendingFence takes Ending back, when the operation was applied or may have been lost.
func (p *Primary) RemovePendingFence(attempt txn.Attempt) {
	attempt = withoutTimestamp(attempt)
	if p.pendingFences[attempt]--; p.pendingFences[attempt] <= 0 {
		delete(p.pendingFences, attempt)
	}
}

// withoutTimestamp returns an attempt without its timestamp: another one may stand for that. See AdmitNow.
func withoutTimestamp(attempt txn.Attempt) txn.Attempt {
	attempt.TS = 0
	return attempt
}

// CloseTimestamp notes that an Advance to a threshold is proposed. From now on nothing at or below it is admitted: it could have no
// effect, and others may have read its writes by then.
func (p *Primary) CloseTimestamp(threshold txn.Timestamp) { p.closed = max(p.closed, threshold) }

// Closed returns the timestamp at or below which nothing is admitted, apart from the floor.
func (p *Primary) Closed() txn.Timestamp { return max(p.closed, p.state.threshold) }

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
	case placeholder <= s.recordHorizonMaxAt(max(s.threshold, p.closed)): // rule: YoungNow
		return s.refuse(txn.NeedsNewerTimestamp, alias), false
	// another copy has another timestamp
	case p.shardAssigned[alias]: // rule: OneCopyNow
		return s.refuse(txn.OtherLead, alias), false
	}
	verdict, admitted = p.Admit(t, onePhase)
	switch {
	case admitted && onePhase:
		p.shardAssigned[alias] = true
		p.copies[t.Attempt][0].placeholder = placeholder
	// that says that no copy can prepare, and the next one gets a new timestamp
	case verdict.Reason == txn.TooOld: // rule: NeverTooOldNow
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

// prefetchedMillisMax is the age that a prefetched timestamp is assumed to have at most. Clerks use one for 100 ms.
const prefetchedMillisMax = 1000

// AdmitPrefetched is Admit for an attempt whose timestamp was issued before its caller asked to commit. Transactions with later
// timestamps may have finished in between. The attempt is refused if one of them writes a key that it reads or writes, so that it
// has the same effect as with a timestamp issued at the commit.
func (p *Primary) AdmitPrefetched(t *txn.Transaction, onePhase bool) (verdict txn.Verdict, admitted bool) {
	return p.admit(t, onePhase, true)
}

// checkPrefetched finds the keys of a transaction that another one writes with a later timestamp, or that may have expired
// since. An Add, Max or Min is not overtaken by operations of its own kind, because their order makes no difference.
func (p *Primary) checkPrefetched(t *txn.Transaction) (found refusal) {
	for i := range t.Reads {
		if p.hasWriteAbove(t, t.Reads[i].OID, func(txn.WriteKind) bool { return true }) {
			found.add(txn.NeedsNewerTimestamp, t.Reads[i].OID, txn.Attempt{})
		}
	}
	if found.reason != txn.ReasonNone {
		return found
	}
	for i := range t.Writes {
		own := t.Writes[i].Kind
		ordered := func(other txn.WriteKind) bool {
			return other != own || own != txn.Add && own != txn.Max && own != txn.Min
		}
		if p.hasWriteAbove(t, t.Writes[i].OID, ordered) || isAtomicOp(own) && p.expiresSoon(t, t.Writes[i].OID) {
			found.add(txn.NeedsNewerTimestamp, t.Writes[i].OID, txn.Attempt{})
		}
	}
	return found
}

// expiresSoon reports whether the value below t's write may have expired when its caller asked to commit.
func (p *Primary) expiresSoon(t *txn.Transaction, oid string) bool {
	below := p.proposedVersion(oid, t.TS, t.ID, false)
	return below.expiry() > t.TS && below.expiry().Before(prefetchedMillisMax) <= t.TS
}
