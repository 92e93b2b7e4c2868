package history

import "github.com/viewline/viewline/txn"

// A run reads the newest values, and still must see one state. So each response has a span: the timestamps whose
// snapshots have those values. The clerk shows responses together only if their spans overlap.
//
// A span begins with the last change of what was read. To end it, the primary raises the read timestamps, which keeps
// out later writes in this term. A later term keeps them out only below its floor, so the span is certain only up to a
// timestamp that is known to be below every future floor. That needs no request to the other replicas.

// Span says at which timestamps the values of a response hold. The zero value promises nothing.
type Span struct {
	// The values are those of every snapshot from From to Until, of which there may be none.
	From, Until txn.Timestamp
	// They hold up to End in the proposed state that Line identifies. That changes with the term, and when a commit in
	// flight is lost.
	End  txn.Timestamp
	Line uint64
}

// Hold asks for the span of the values that a read has found.
type Hold struct {
	// Changed is the highest Version of the values, including the absent ones, or Page.Changed.
	Changed txn.Timestamp
	// Wanted is how far the span should reach. Confirmed was issued before a quorum acknowledged this primary.
	Wanted, Confirmed txn.Timestamp
	// IsApplied is set if the values are from ReadApplied.
	IsApplied bool
}

// HoldKeys returns the span of the values of some keys, in the same step as their read. There is none while a writer may
// still fail validation at another shard.
func (p *Primary) HoldKeys(oids []string, hold Hold) Span {
	s := p.newSpan(hold)
	note := func(writer *pendingTxn) bool {
		s.noteWriter(writer)
		return true
	}
	for _, oid := range oids {
		for _, writers := range p.state.line.accessOf(oid).writers() {
			eachBetween(writers, 0, s.End, note)
		}
	}
	if s.needsReadTimestamps() { // rule: SpanRaisesReadTimestamps
		p.RecordSnapshotRead(oids, s.End)
	}
	return s.result()
}

// HoldRange is HoldKeys for a page of ScanNewest.
func (p *Primary) HoldRange(covers txn.Range, hold Hold) Span {
	s := p.newSpan(hold)
	p.eachWriterIn(covers, s.End, func(writer *pendingTxn, _ int) { s.noteWriter(writer) })
	if s.needsReadTimestamps() { // rule: SpanRaisesReadTimestamps
		p.rangeReads.raise(covers, s.End)
	}
	return s.result()
}

// heldSpan is the computation of one span.
type heldSpan struct {
	Span
	primary              *Primary
	isApplied, isUnknown bool
}

func (p *Primary) newSpan(hold Hold) heldSpan {
	s := heldSpan{primary: p, isApplied: hold.IsApplied}
	s.From = max(hold.Changed, p.state.OldestReadable(), 1) // rule: SpanBeginsAtHorizon
	// Every value that was found outlasts MaxObserved, so none expires within the span.
	s.End = max(s.From, min(hold.Wanted, p.MaxObserved()), p.state.Closed())
	s.Until = min(s.End, max(hold.Confirmed, p.state.Closed())) // rule: SpanIsConfirmed
	s.Line = txn.WriteFingerprint(p.state.floor) + uint64(p.state.options.Shard)<<32
	s.Line += p.lostCommits    // rule: LossEndsLine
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
		s.Until = 0
	}
}

func (s *heldSpan) needsReadTimestamps() bool {
	return !s.isUnknown && s.End > s.primary.state.Closed()
}

func (s *heldSpan) result() Span {
	if s.isUnknown {
		return Span{}
	}
	return s.Span
}
