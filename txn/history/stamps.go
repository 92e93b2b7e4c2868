package history

import "github.com/viewline/viewline/txn"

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
