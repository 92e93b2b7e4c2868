package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// keyReadTimestamps keeps the timestamp of the latest reader of each object, for at most max objects. When there are more,
// the smallest stamps are dropped and low rises to them: every object without its own stamp counts as read at low.
// This may refuse a write unnecessarily, but never accepts a wrong one.
//
// Invariant: byTS has exactly the objects with a stamp, all above low, and at most max.
type keyReadTimestamps struct {
	objects  *objectTable
	byTS     timeIndex // of the numbers of the objects
	lowWater txn.Timestamp
	max      int
}

func newKeyReadTimestamps(objects *objectTable, max int) keyReadTimestamps {
	return keyReadTimestamps{objects: objects, max: max}
}

// get returns the timestamp of the object's latest reader, or low if that is larger.
func (t *keyReadTimestamps) get(oid string) txn.Timestamp {
	if t.byTS.len() == 0 {
		return t.lowWater
	}
	return t.getByNumber(t.objects.find(oid))
}

// getByNumber is of for the number of an object, which may be nowhere.
func (t *keyReadTimestamps) getByNumber(number uint32) txn.Timestamp {
	if number == noObject {
		return t.lowWater
	}
	return max(t.objects.pages.at(number).readTS, t.lowWater)
}

// raise records a reader at ts.
func (t *keyReadTimestamps) raise(oid string, ts txn.Timestamp) {
	if ts <= t.lowWater {
		return
	}
	number, known := t.objects.numbers[oid]
	if !known {
		number = t.objects.add(oid)
	}
	previous := t.objects.pages.at(number).readTS
	if ts <= previous {
		return
	}
	if previous != 0 {
		t.byTS.delete(timeEntry{ts: previous, number: number})
	}
	t.objects.pages.mutable(number).readTS = ts
	t.byTS.insert(timeEntry{ts: ts, number: number})
	for t.byTS.len() > t.max {
		t.evict()
	}
}

// clear drops all stamps.
func (t *keyReadTimestamps) clear() {
	t.byTS.ascend(0, func(s timeEntry) bool {
		t.objects.pages.mutable(s.number).readTS = 0
		t.objects.removeIfUnused(s.number)
		return true
	})
	*t = newKeyReadTimestamps(t.objects, t.max)
}

// evict drops all stamps with the smallest timestamp, and raises low to it.
func (t *keyReadTimestamps) evict() {
	smallest, _ := t.byTS.min()
	t.lowWater = smallest.ts
	for next, ok := smallest, true; ok && next.ts == t.lowWater; next, ok = t.byTS.min() {
		t.byTS.popMin()
		t.objects.pages.mutable(next.number).readTS = 0
		t.objects.removeIfUnused(next.number)
	}
}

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
