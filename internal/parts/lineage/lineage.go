// Package lineage identifies the history of a shard's keys, so that a backup can tell whether writes were lost.
//
// Each term of a primary has a random ID. A term resolves the timestamps that the shard's resolved timestamp passes
// while the term lasts. One primary writes the whole log of a term, and nothing commits at or below a resolved
// timestamp. So two states in which the same term has resolved a timestamp have the same writes up to it.
//
// A shard that returns to an earlier state continues with a new term, which resolves the lost timestamps again. Its ID
// differs even if views, op-numbers and timestamps repeat.
package lineage

import (
	"cmp"
	"math"
	"slices"

	"github.com/viewline/viewline/txn"
)

const (
	// Unknown stands for terms whose IDs were never recorded, or are forgotten.
	Unknown = 0
	// Open is the UpTo of a term that has not ended.
	Open = txn.Timestamp(math.MaxUint64)
	// SpansMax limits the length of a Lineage.
	SpansMax = 4096
)

// Span says that a term has resolved the timestamps in (After, UpTo].
type Span struct {
	Term        uint64
	After, UpTo txn.Timestamp
}

// Lineage holds the spans of a shard's terms, and those of the shards whose keys it has taken over, so spans may
// overlap. It is ascending by Term, and is never modified.
type Lineage []Span

// At returns the terms that have resolved a timestamp, ascending.
func (l Lineage) At(ts txn.Timestamp) (terms []uint64) {
	for _, span := range l {
		if span.After < ts && ts <= span.UpTo {
			terms = append(terms, span.Term)
		}
	}
	return terms
}

// Between returns the spans that contain a timestamp in [from, upTo], and ends them at upTo.
func (l Lineage) Between(from, upTo txn.Timestamp) (part Lineage) {
	for _, span := range l {
		if span.UpTo = min(span.UpTo, upTo); span.After < span.UpTo && from <= span.UpTo {
			part = append(part, span)
		}
	}
	return part
}

// End ends the open span at a timestamp.
func (l Lineage) End(resolved txn.Timestamp) Lineage {
	ended := slices.Clone(l)
	for i := range ended {
		if ended[i].UpTo == Open {
			ended[i].UpTo = resolved
		}
	}
	return join(ended)
}

// With adds spans, and joins those of the same term. Beyond SpansMax, the spans that ended first become Unknown.
func (l Lineage) With(spans ...Span) Lineage {
	all := join(slices.Concat(l, spans))
	if len(all) <= SpansMax {
		return all
	}
	for _, i := range firstEnded(all, len(all)-SpansMax+1) {
		all[i].Term = Unknown
	}
	return join(all)
}

// firstEnded returns the indexes of the count spans with the lowest UpTo. Among equal ones, it prefers lower indexes.
func firstEnded(spans []Span, count int) (indexes []int) {
	compare := func(a, b int) int { return cmp.Or(cmp.Compare(spans[a].UpTo, spans[b].UpTo), cmp.Compare(a, b)) }
	for i := range spans {
		if len(indexes) == count && spans[i].UpTo >= spans[indexes[count-1]].UpTo {
			continue
		}
		at, _ := slices.BinarySearchFunc(indexes, i, compare)
		indexes = slices.Insert(indexes[:min(len(indexes), count-1)], at, i)
	}
	return indexes
}

// sortByTerm takes linear time if only a few spans come too late. Each run of an embedded store adds a term, so a start
// may replay many changes of a full Lineage.
func sortByTerm(spans []Span) {
	var late []Span
	sorted := 0
	for _, span := range spans {
		if sorted > 0 && span.Term < spans[sorted-1].Term {
			late = append(late, span)
		} else {
			spans[sorted] = span
			sorted++
		}
	}
	compare := func(a, b Span) int { return cmp.Compare(a.Term, b.Term) }
	slices.SortFunc(late, compare)
	for i, span := range slices.Backward(late) {
		at, _ := slices.BinarySearchFunc(spans[:sorted], span, compare)
		copy(spans[at+i+1:], spans[at:sorted])
		spans[at+i] = span
		sorted = at
	}
}

// join returns one span for each term that has resolved anything. It reuses the memory of its argument.
func join(spans []Span) Lineage {
	sortByTerm(spans)
	joined := spans[:0]
	for _, span := range spans {
		switch last := len(joined) - 1; {
		case span.After >= span.UpTo:
		case last >= 0 && joined[last].Term == span.Term:
			joined[last].After, joined[last].UpTo = min(joined[last].After, span.After), max(joined[last].UpTo, span.UpTo)
		default:
			joined = append(joined, span)
		}
	}
	if len(joined) == 0 {
		return nil
	}
	return joined
}

// IsValid reports whether With could have returned a Lineage.
func IsValid(l Lineage) bool { return slices.Equal(l, l.With()) }
