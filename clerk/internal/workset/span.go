package workset

import (
	"math"

	"github.com/viewline/viewline/txn"
)

// Span has the timestamps whose snapshots contain some values. The zero value has none.
type Span struct {
	From, Until txn.Timestamp
	// response identifies a response with writes that are not replicated yet. Its values are those at From unless the
	// term changes, so they are one state only among themselves. Until is 0.
	response *byte
}

// SpanOf converts the span of a response.
func SpanOf(from, until uint64) Span {
	span := Span{From: txn.Timestamp(from), Until: txn.Timestamp(until)}
	if from != 0 && until == 0 {
		span.response = new(byte)
	}
	return span
}

// At returns the span of values from a snapshot.
func At(snapshot txn.Timestamp) Span { return Span{From: snapshot, Until: snapshot} }

// Always returns the span of no values.
func Always() Span { return Span{Until: math.MaxUint64} }

// And returns the span of the values of both spans.
func (s Span) And(other Span) Span {
	switch {
	case s == other, other == Always():
		return s
	case s == Always():
		return other
	default:
		return Span{From: max(s.From, other.From), Until: min(s.Until, other.Until)}
	}
}

// IsState reports whether the values belong to one state.
func (s Span) IsState() bool { return s.response != nil || s.Contains(s.Until) }

// Contains reports whether the values are certain to be those of a snapshot.
func (s Span) Contains(snapshot txn.Timestamp) bool {
	return snapshot != 0 && s.From <= snapshot && snapshot <= s.Until
}

// SpanAfter returns the span of the reads that follow the first ones.
func (s *Set) SpanAfter(first int) Span {
	span := Always()
	for i := first; i < s.Reads.Len(); i++ {
		span = span.And(s.Reads.items[i].item.Span)
	}
	return span
}

// MoveReads moves the reads that follow the first ones to another set.
func (s *Set) MoveReads(first int, to *Set) {
	moved := s.Reads.items[first:]
	s.Reads.items = s.Reads.items[:first]
	for _, read := range moved {
		delete(s.Reads.index, read.oid)
		s.size.keys -= s.newKeys(read.oid)
		s.size.bytes -= len(read.oid)
		to.AddRead(read.item)
	}
}
