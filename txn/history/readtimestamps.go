package history

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// keyReadTimestamps holds the read timestamp of each key: the highest timestamp at which the key was read. Beyond max
// keys it evicts the lowest timestamps and raises lowWater to them; a key without an entry counts as read at lowWater.
// Eviction can reject a write unnecessarily, but never admits a conflicting one.
//
// Invariant: byTS has exactly the keys with an entry. There are at most max, all above lowWater.
type keyReadTimestamps struct {
	objects  *objectTable
	byTS     timeIndex // of key numbers
	lowWater txn.Timestamp
	max      int
}

func newKeyReadTimestamps(objects *objectTable, max int) keyReadTimestamps {
	return keyReadTimestamps{objects: objects, max: max}
}

// get returns a key's read timestamp, which is at least lowWater.
func (t *keyReadTimestamps) get(oid string) txn.Timestamp {
	if t.byTS.len() == 0 {
		return t.lowWater
	}
	return t.getByNumber(t.objects.find(oid))
}

// getByNumber is get for a key's number, which may be noNumber.
func (t *keyReadTimestamps) getByNumber(number uint32) txn.Timestamp {
	if number == noNumber {
		return t.lowWater
	}
	return max(t.objects.at(number).readTS, t.lowWater)
}

// raise records a read of a key at ts.
func (t *keyReadTimestamps) raise(oid string, ts txn.Timestamp) {
	if ts <= t.lowWater {
		return
	}
	number := t.objects.findOrAdd(oid)
	previous := t.objects.at(number).readTS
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

// clear drops all entries and resets lowWater.
func (t *keyReadTimestamps) clear() {
	t.byTS.ascend(0, func(s timeEntry) bool {
		t.objects.pages.mutable(s.number).readTS = 0
		t.objects.removeIfUnused(s.number)
		return true
	})
	*t = newKeyReadTimestamps(t.objects, t.max)
}

// evict drops all entries with the lowest timestamp, and raises lowWater to it.
func (t *keyReadTimestamps) evict() {
	smallest, _ := t.byTS.min()
	t.lowWater = smallest.ts
	for next, ok := smallest, true; ok && next.ts == t.lowWater; next, ok = t.byTS.min() {
		t.byTS.popMin()
		t.objects.pages.mutable(next.number).readTS = 0
		t.objects.removeIfUnused(next.number)
	}
}

// rangeReadTimestamps holds the read timestamps of scanned ranges, which also cover keys that do not exist. Each span
// extends to the start of the next. Beyond max spans, the lower timestamps are raised to a common value and their spans
// merge. That can reject a write unnecessarily, but never admits a conflicting one.
//
// Invariant: the spans ascend, the first starts at the empty key, and neighbors have different timestamps.
type rangeReadTimestamps struct {
	spans []readSpan
	max   int
	// lowWater is the timestamp to which shrink has raised all keys.
	lowWater txn.Timestamp
}

type readSpan struct {
	from   string
	readTS txn.Timestamp
}

func newRangeReadTimestamps(max int) rangeReadTimestamps {
	return rangeReadTimestamps{spans: []readSpan{{}}, max: max}
}

// get returns the highest timestamp at which a range containing the key was read.
func (t *rangeReadTimestamps) get(oid string) txn.Timestamp {
	if len(t.spans) == 1 { // no range was read
		return t.spans[0].readTS
	}
	pos, found := t.find(oid)
	if !found {
		pos--
	}
	return t.spans[pos].readTS
}

func (t *rangeReadTimestamps) find(name string) (pos int, found bool) {
	compare := func(e readSpan, name string) int { return strings.Compare(e.from, name) }
	return slices.BinarySearchFunc(t.spans, name, compare)
}

// raise records a read of a range at ts.
func (t *rangeReadTimestamps) raise(r txn.Range, ts txn.Timestamp) {
	first, _ := t.find(r.From)
	t.splitAt(first, r.From)
	last := first // most ranges cover few spans, so a second search would cost more
	for last < len(t.spans) && (r.To == "" || t.spans[last].from < r.To) {
		last++
	}
	if r.To != "" {
		t.splitAt(last, r.To)
	}
	for i := range t.spans[first:last] {
		t.spans[first+i].readTS = max(t.spans[first+i].readTS, ts)
	}
	t.mergeEqual(max(first-1, 0), min(last+1, len(t.spans)))
	if len(t.spans) > t.max {
		t.shrink()
	}
}

// splitAt makes a span start at a key. pos is the index of the first span that does not start below the key.
func (t *rangeReadTimestamps) splitAt(pos int, name string) {
	if pos == len(t.spans) || t.spans[pos].from != name {
		t.spans = slices.Insert(t.spans, pos, readSpan{from: name, readTS: t.spans[pos-1].readTS})
	}
}

// mergeEqual merges neighbors with equal timestamps in spans[first:last].
func (t *rangeReadTimestamps) mergeEqual(first, last int) {
	left := slices.CompactFunc(t.spans[first:last], func(a, b readSpan) bool { return a.readTS == b.readTS })
	t.spans = slices.Delete(t.spans, first+len(left), last)
}

// shrink removes about half of the spans, by raising every timestamp to at least the 75th percentile.
func (t *rangeReadTimestamps) shrink() {
	timestamps := make([]txn.Timestamp, len(t.spans))
	for i := range t.spans {
		timestamps[i] = t.spans[i].readTS
	}
	slices.Sort(timestamps)
	low := timestamps[len(timestamps)*3/4]
	t.lowWater = max(t.lowWater, low)
	for i := range t.spans {
		t.spans[i].readTS = max(t.spans[i].readTS, low)
	}
	t.mergeEqual(0, len(t.spans))
}

// forget drops the timestamps up to closed, at which the caller admits no write anyway.
func (t *rangeReadTimestamps) forget(closed txn.Timestamp) {
	for i := range t.spans {
		if t.spans[i].readTS <= closed {
			t.spans[i].readTS = 0
		}
	}
	t.mergeEqual(0, len(t.spans))
}
