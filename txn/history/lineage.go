package history

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/lineage"
	"github.com/viewline/viewline/internal/parts/lineage/era"
	"github.com/viewline/viewline/txn"
)

// The state records which term has resolved each timestamp; see package lineage. A move takes
// that record along with the keys. So the terms that all serving shards name for a timestamp change only if a shard
// has lost its state as of that timestamp.

// TermsAt returns the IDs of the terms that have resolved a timestamp for the keys that the shard serves, or false if
// the timestamp is not resolved yet. An ID of 0 means that some of these terms are not known.
func (s *State) TermsAt(ts txn.Timestamp) (ids []uint64, resolved bool) {
	if !s.hasLineage() {
		return []uint64{lineage.Unknown}, true
	}
	if ts > s.Resolved() { // rule: TermsResolved
		return nil, false
	}
	return s.lineage.At(ts), true
}

// historyStart returns the lowest position from which a reader or a copy may continue. Below the floor of a reset term
// it may have seen lost writes, and a prepared transaction can keep the version horizon from rising that far.
func (s *State) historyStart() txn.Timestamp {
	if era.IsReset(s.termView) { // rule: ResetTerm
		return max(s.versions.horizon, s.floor)
	}
	return s.versions.horizon
}

// termStart is what beginSpan needs of the state before a BeginTerm.
type termStart struct {
	resolved txn.Timestamp
	hadSlots bool
	move     Move
}

func (s *State) termStart() termStart {
	return termStart{resolved: s.Resolved(), hadSlots: len(s.slots) > 0, move: s.move} // rule: SpanEndsAtResolved
}

// beginSpan records a term that has just begun.
func (s *State) beginSpan(id uint64, before termStart) {
	if !s.hasLineage() {
		return
	}
	if len(s.lineage) == 0 {
		s.lineage = s.lineage.With(lineage.Span{Term: lineage.Unknown, UpTo: before.resolved})
	}
	s.lineage = s.lineage.End(before.resolved)
	span := lineage.Span{Term: id, After: before.resolved, UpTo: lineage.Open}
	if before.move.Phase == MoveImporting && s.move.Phase == MoveSettled {
		copied := before.move.Position.UpTo
		if !before.hadSlots { // its own terms say nothing about the keys that it now serves
			s.lineage, span.After = nil, copied
		}
		span.After = min(span.After, copied) // rule: TakeResolvesAboveCopy
		if len(s.copyLineage) == 0 {         // the copy was complete before the upgrade
			s.copyLineage = unknownLineage()
		}
		s.lineage = s.lineage.With(s.copyLineage.Between(0, copied)...) // rule: InheritLineage
		s.copyLineage = nil
	}
	s.lineage = s.lineage.With(span)
}

// importLineage adds the spans of a page to those of the copy. The copy's history is unknown if the source does not
// record its own, or has lost writes that earlier pages contain.
func (s *State) importLineage(o *Import) {
	if !s.hasLineage() {
		return
	}
	continues := slices.Equal(s.copyLineage.At(o.From.UpTo), lineage.Lineage(o.Lineage).At(o.From.UpTo))
	if !continues || len(o.Lineage) == 0 { // rule: CopyOfOneHistory
		s.copyLineage = unknownLineage()
	}
	s.copyLineage = s.copyLineage.With(o.Lineage...)
}

func unknownLineage() lineage.Lineage {
	return lineage.Lineage{{Term: lineage.Unknown, UpTo: lineage.Open}}
}
