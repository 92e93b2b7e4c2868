package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// rangeReadTimestamps keeps the timestamp of the latest reader of each name, also of names that no object has. All names from one
// edge up to the next have the same. When there are too many edges, the older timestamps are replaced by the largest of them, for all
// names. This may refuse a write unnecessarily, but never accepts a wrong one.
//
// Invariant: the edges ascend, the first one is the empty name, and neighbours have different timestamps.
type rangeReadTimestamps struct {
	spans []readSpan
	max   int
}

type readSpan struct {
	from   string
	readTS txn.Timestamp
}

func newRangeReadTimestamps(max int) rangeReadTimestamps {
	return rangeReadTimestamps{spans: []readSpan{{}}, max: max}
}

// get returns the timestamp of the latest reader of a name.
func (s *rangeReadTimestamps) get(oid string) txn.Timestamp {
	if len(s.spans) == 1 { // no range was read
		return s.spans[0].readTS
	}
	pos, found := s.find(oid)
	if !found {
		pos--
	}
	return s.spans[pos].readTS
}

func (s *rangeReadTimestamps) find(name string) (pos int, found bool) {
	return slices.BinarySearchFunc(s.spans, name, func(e readSpan, name string) int { return cmp.Compare(e.from, name) })
}

// raise records a reader of a range at ts.
func (s *rangeReadTimestamps) raise(r txn.Range, ts txn.Timestamp) {
	first, last := s.splitAt(r.From), len(s.spans)
	if r.To != "" {
		last = s.splitAt(r.To)
	}
	for i := range s.spans[first:last] {
		s.spans[first+i].readTS = max(s.spans[first+i].readTS, ts)
	}
	s.mergeEqual(max(first-1, 0), min(last+1, len(s.spans)))
	if len(s.spans) > s.max {
		s.shrink()
	}
}

// splitAt returns the place of the edge at a name, after making one if there is none.
func (s *rangeReadTimestamps) splitAt(name string) int {
	pos, found := s.find(name)
	if !found {
		s.spans = slices.Insert(s.spans, pos, readSpan{from: name, readTS: s.spans[pos-1].readTS})
	}
	return pos
}

// mergeEqual removes, among some edges, those with the timestamp of the one before.
func (s *rangeReadTimestamps) mergeEqual(first, last int) {
	left := slices.CompactFunc(s.spans[first:last], func(a, b readSpan) bool { return a.readTS == b.readTS })
	s.spans = slices.Delete(s.spans, first+len(left), last)
}

// shrink leaves about half of the edges: all names count as read at the timestamp that three quarters of the edges do not exceed.
func (s *rangeReadTimestamps) shrink() {
	timestamps := make([]txn.Timestamp, len(s.spans))
	for i := range s.spans {
		timestamps[i] = s.spans[i].readTS
	}
	slices.Sort(timestamps)
	low := timestamps[len(timestamps)*3/4]
	for i := range s.spans {
		s.spans[i].readTS = max(s.spans[i].readTS, low)
	}
	s.mergeEqual(0, len(s.spans))
}
