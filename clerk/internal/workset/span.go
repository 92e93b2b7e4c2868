package workset

import (
	"math"

	"github.com/viewline/viewline/txn"
)

// Span says at which timestamps some values hold; see pb.ReadResponse. The zero value promises nothing.
type Span struct {
	From, Until txn.Timestamp // the values are those of these snapshots, if there are any
	// The values hold up to end in the state of one primary, which may include commits that are not replicated yet. line
	// is 0 if they are not all from that state.
	end  txn.Timestamp
	line uint64
}

// SpanOf returns the span of a read's response or of a page.
func SpanOf(response interface {
	GetSpanFrom() uint64
	GetSpanUntil() uint64
	GetSpanEnd() uint64
	GetSpanLine() uint64
},
) Span {
	return Span{
		From: txn.Timestamp(response.GetSpanFrom()), Until: txn.Timestamp(response.GetSpanUntil()),
		end: txn.Timestamp(response.GetSpanEnd()), line: response.GetSpanLine(),
	}
}

// At returns the span of values from a snapshot.
func At(snapshot txn.Timestamp) Span { return Span{From: snapshot, Until: snapshot} }

// Always returns the span of no values.
func Always() Span { return Span{Until: math.MaxUint64} }

// And returns the span of the values of both spans.
func (s Span) And(other Span) Span {
	if s == Always() {
		return other
	}
	both := Span{From: max(s.From, other.From), Until: min(s.Until, other.Until)}
	if s.line == other.line {
		both.end, both.line = min(s.end, other.end), s.line
	}
	return both
}

// IsState reports whether the values belong to one state.
func (s Span) IsState() bool { return s.Snapshot() != 0 || (s.line != 0 && s.From <= s.end) }

// Snapshot returns the latest snapshot that is certain to have the values, or 0.
func (s Span) Snapshot() txn.Timestamp {
	if s.From > s.Until {
		return 0
	}
	return s.Until
}

// SpanBeyond returns the span of the reads that another set lacks.
func (s *Set) SpanBeyond(other *Set) Span {
	span := Always()
	for i := range s.Reads.items {
		if read := &s.Reads.items[i]; !other.Reads.Has(read.oid) {
			span = span.And(read.item.Span)
		}
	}
	return span
}
