package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// FormatNewest is the newest format of a group's log. In format 1 every replica validates a transaction again when it
// applies it. From format 2 on, the primary decides, and the others install what it has decided. So they need no reads and
// no read stamps.
//
// What the primary relied on must then be in the log. It has read only what is applied, what a CommitTxn is on its way for,
// which is proof enough, and what a CommitOnePhase writes that is on its way. Therefore each entry says how many of those
// were proposed before it under its Lead (After), and has no effect unless that many have committed.
//
// From format 3 on, one entry can have many commits: see CommitMany. From format 4 on a shard answers scans, can get its slots
// with a Plan (see Own), and has the changes of txn.WriteEntry.Change and objects that expire.
const FormatNewest = 4

const (
	formatFirst = 1
	// FormatCommitMany is the first format with CommitMany.
	FormatCommitMany = 3
	// FormatScans is the first format of a log whose shard may be scanned: every release that knows it knows scans. An older one
	// would become primary and then neither answer them nor check what was scanned.
	FormatScans = 4
	// FormatPlan is the first format in which an Own may have a Plan.
	FormatPlan = 4
	// FormatAtomicOps is the first format with all kinds of writes, with objects that expire, and with prints of what was read.
	FormatAtomicOps = 4
)

// primaryValidates reports whether the primary decides.
func (s *State) primaryValidates() bool { return s.format > formatFirst }

// raiseFormat begins another format. What was read up to now lies at or below the floor of the Lead that does this, so
// no transaction can write below it any more.
func (s *State) raiseFormat(format uint32) {
	s.format = format
	s.keyReads.clear()
	var readers []*pendingTxn
	s.line.byTS.Scan(func(e lineEntry) bool {
		if len(e.pending.txn.Reads) > 0 {
			readers = append(readers, e.pending)
		}
		return true
	})
	for _, reader := range readers {
		record := s.records.get(reader.txn.ID)
		next := *record
		next.prepared = &pendingTxn{txn: withoutReads(reader.txn), op: reader.op}
		s.line.remove(reader)
		s.line.add(next.prepared)
		s.setRecord(reader.txn.ID, record, next)
	}
}

func withoutReads(t *txn.Transaction) *txn.Transaction {
	if len(t.Reads)+len(t.Ranges)+len(t.Conditions) == 0 {
		return t
	}
	decided := *t
	decided.Reads, decided.Ranges, decided.Conditions = nil, nil, nil
	return &decided
}

// mayTakeEffect reports whether an entry may have an effect: it was admitted under the present Lead, in the format of that, and all
// that it may have read has committed.
func (s *State) mayTakeEffect(o *PrepareTxn) bool {
	switch {
	case o.Lead != s.term && !s.omits(RuleLead), o.Decided != s.primaryValidates() && !s.omits(RuleFormat):
		return false
	default:
		return !o.Decided || o.After == s.commits || s.omits(RuleAfter)
	}
}

// newOperation returns the entry for a transaction that is admitted. From format 2 on no replica validates it after that. So the stamps
// of what it has read rise now, and not when it commits.
func (p *Primary) newOperation(t *txn.Transaction) PrepareTxn {
	if !p.state.primaryValidates() {
		return PrepareTxn{Lead: p.term, Txn: t}
	}
	for i := range t.Reads {
		if !p.omits(RuleStampsRaisedAtAdmission) {
			p.keyReads.raise(t.Reads[i].OID, t.TS)
		}
	}
	for i := range t.Conditions {
		if !p.omits(RuleConditionIsRead) {
			p.keyReads.raise(t.Conditions[i].OID, t.TS)
		}
	}
	for i := range t.Ranges {
		if !p.omits(RuleStampsRaisedAtAdmission) {
			p.rangeReads.raise(t.Ranges[i].Range, t.TS)
		}
	}
	return PrepareTxn{Lead: p.term, Txn: withoutReads(t), Decided: true, After: p.commits}
}

// isDuplicate reports whether the same is in flight already. From format 2 on, stamps of the first copy would refuse the second.
func (p *Primary) isDuplicate(t *txn.Transaction) bool {
	copies := p.copies[t.Attempt]
	return len(copies) > 0 && p.state.primaryValidates() && slices.Equal(copies[0].txn.Participants, t.Participants) &&
		slices.EqualFunc(copies[0].txn.Writes, t.Writes, func(a, b txn.WriteEntry) bool {
			return a.OID == b.OID && a.Kind == b.Kind && a.Lasts == b.Lasts && string(a.Value) == string(b.Value)
		})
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

// isDraining reports whether a CommitOnePhase is lost or had no effect, and others that were proposed after it are still on
// their way. These have no effect either. When the last of them has left, the numbers go on from what has committed.
func (p *Primary) isDraining() bool {
	if p.commitLost && p.inFlight.len() == 0 {
		p.commitLost, p.commits = false, p.state.commits
	}
	return p.commitLost
}
