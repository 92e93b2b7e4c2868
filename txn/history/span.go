package history

import "github.com/viewline/viewline/txn"

// A run reads the newest values, and still must see one state. So each response has a span: the timestamps whose
// snapshots have those values. The clerk shows responses together only if their spans overlap.
//
// A span begins with the last change of what was read. To end it, the primary raises the read timestamps, which keeps
// out later writes in this term. A later term keeps them out only below its floor, so a span ends at a timestamp that
// is known to be below every future floor. That needs no request to the other replicas.

// Hold asks for the span of the values that a read has found.
type Hold struct {
	// Changed is the highest Version of the values, including the absent ones, or Page.Changed.
	Changed txn.Timestamp
	// Wanted is how far the span should reach. Confirmed was issued before a quorum acknowledged this primary.
	Wanted, Confirmed txn.Timestamp
	// IsApplied is set if the values are from ReadApplied.
	IsApplied bool
}

// HoldKeys returns the span of the values of some keys, in the same step as their read.
//
// If until is 0, the values are those at from unless the term changes: they include commits that are not replicated
// yet. If from is 0 too, there is no span, because a writer may still fail validation at another shard.
func (p *Primary) HoldKeys(oids []string, hold Hold) (from, until txn.Timestamp) {
	s := p.newSpan(hold)
	note := func(writer *pendingTxn) bool {
		s.noteWriter(writer)
		return true
	}
	for _, oid := range oids {
		for _, writers := range p.state.line.accessOf(oid).writers() {
			eachBetween(writers, 0, s.end, note)
		}
	}
	if s.needsReadTimestamps() { // rule: SpanRaisesReadTimestamps
		p.RecordSnapshotRead(oids, s.end)
	}
	return s.result()
}

// HoldRange is HoldKeys for a page of ScanNewest.
func (p *Primary) HoldRange(covers txn.Range, hold Hold) (from, until txn.Timestamp) {
	s := p.newSpan(hold)
	p.eachWriterIn(covers, s.end, func(writer *pendingTxn, _ int) { s.noteWriter(writer) })
	if s.needsReadTimestamps() { // rule: SpanRaisesReadTimestamps
		p.rangeReads.raise(covers, s.end)
	}
	return s.result()
}

// heldSpan is the computation of one span. A tentative one may be taken back by a change of term.
type heldSpan struct {
	primary                           *Primary
	from, end                         txn.Timestamp
	isApplied, isTentative, isUnknown bool
}

func (p *Primary) newSpan(hold Hold) heldSpan {
	s := heldSpan{primary: p, isApplied: hold.IsApplied}
	s.from = max(hold.Changed, p.state.OldestReadable(), 1) // rule: SpanBeginsAtHorizon
	// Every value that was found outlasts MaxObserved, so none expires within the span.
	safe := max(min(hold.Confirmed, p.MaxObserved()), p.state.Closed()) // rule: SpanIsConfirmed
	s.end = max(s.from, min(hold.Wanted, safe), p.state.Closed())
	s.isTentative = s.from > safe
	s.isUnknown = p.commitLost // the commits in flight have read a write that is gone; rule: NoSpanAfterLostCommit
	return s
}

// noteWriter is called for each undecided writer up to the end of the span.
func (s *heldSpan) noteWriter(writer *pendingTxn) {
	switch p := s.primary; {
	case !p.mayCommit(writer):
	case s.isApplied || !p.inProposedState(writer): // rule: NoSpanWithUndecidedWriter
		s.isUnknown = true
	case !p.isCommitting(writer.txn.Attempt): // rule: UnreplicatedIsTentative
		s.isTentative = true
	}
}

func (s *heldSpan) needsReadTimestamps() bool {
	return !s.isUnknown && s.end > s.primary.state.Closed()
}

func (s *heldSpan) result() (from, until txn.Timestamp) {
	switch {
	case s.isUnknown:
		return 0, 0
	case s.isTentative:
		return s.end, 0
	default:
		return s.from, s.end
	}
}
