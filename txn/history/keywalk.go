package history

import (
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// absentRunMax is the number of absent keys that a walk passes in about the time that a scan needs for one result.
const absentRunMax = 8

// readTime is the position of a read: it sees the versions up to at, and evaluates their expiry at now.
type readTime struct {
	at, now txn.Timestamp
	// passed, if it is not nil, is raised to the expiries and deletes that the visited keys may not show.
	passed *txn.Timestamp
}

// keyWalk visits the objects of a range in order.
//
// A deleted or expired key stays in the table until the horizon passes it, so a range can have any number of them. Of
// each run of keys that are absent at its readTime, the walk visits only the one that was written last. A run is a leaf
// of deleted keys, or up to absentRunMax adjacent keys. The work between two visits is thus bounded, and a caller can
// limit its own by counting them. At the zero readTime, the walk visits every object.
type keyWalk struct {
	readTime
	objects *objectTable
	within  txn.Range
	reverse bool
}

// each calls fn until it returns false. fn must not add or remove keys.
func (w keyWalk) each(fn func(*object) bool) {
	order := w.objects.order
	ranges := opaque.Unwrap(order.ranges)
	lowest := order.rangeOf(w.within.From)
	highest, _ := ranges.Max()
	if w.within.To != "" {
		highest = order.rangeOf(max(w.within.From, w.within.To))
	}
	visit := func(leaf *orderLeaf) bool {
		if o := w.lastDeleted(leaf); o != nil && w.within.Contains(o.oid) {
			return fn(o)
		}
		numbers := leaf.sort(order.objects)
		if leaf == lowest.leaf {
			numbers = numbers[searchKey(order.objects, numbers, w.within.From):]
		}
		if leaf == highest.leaf && w.within.To != "" {
			numbers = numbers[:searchKey(order.objects, numbers, w.within.To)]
		}
		return w.visitKeys(numbers, fn)
	}
	if w.reverse {
		ranges.Descend(highest, func(r keyRange) bool { return visit(r.leaf) && r.leaf != lowest.leaf })
	} else {
		ranges.Ascend(lowest, func(r keyRange) bool { return visit(r.leaf) && r.leaf != highest.leaf })
	}
}

// lastDeleted returns the key that represents a leaf whose keys are all deleted, and nil for any other leaf.
func (w *keyWalk) lastDeleted(leaf *orderLeaf) *object {
	if leaf.count == 0 || leaf.deleted < leaf.count || !w.sees(leaf.lastDelete.ts) {
		return nil
	}
	if o := w.objects.get(leaf.lastDelete.oid); o.hasVersions() {
		return o
	}
	w.pass(min(leaf.lastDelete.ts, w.now)) // rule: SpanFollowsDroppedKeys

	return w.objects.at(leaf.numbers[0]) // that key has left the table
}

// visitKeys walks over sorted keys of one leaf, and returns false as soon as fn does.
func (w *keyWalk) visitKeys(numbers []uint32, fn func(*object) bool) bool {
	at := func(i int) *object {
		if w.reverse {
			i = len(numbers) - 1 - i
		}
		return w.objects.at(numbers[i])
	}
	for i := 0; i < len(numbers); {
		o := at(i)
		runEnd := i
		if w.isAbsent(o) {
			runEnd = min(i+absentRunMax, len(numbers))
		}
		for i++; i < runEnd && w.isAbsent(at(i)); i++ {
			if at(i).current.ts > o.current.ts {
				o = at(i)
			}
		}
		if !fn(o) {
			return false
		}
	}
	return true
}

// isAbsent reports whether the walk sees a key's newest version, and that is a delete or has expired.
func (w *keyWalk) isAbsent(o *object) bool {
	m := o.current.meta // a keyState would be much slower
	isAbsent := m != nil && w.sees(o.current.ts) && (!m.present || (m.expires != 0 && w.now >= m.expires))
	if isAbsent && m.present { // rule: SpanFollowsExpiries
		w.pass(m.expires)
	}
	return isAbsent
}

func (t readTime) pass(change txn.Timestamp) {
	if t.passed != nil {
		*t.passed = max(*t.passed, change)
	}
}

func (w *keyWalk) sees(version txn.Timestamp) bool {
	return version <= w.at // rule: SkipOnlyEarlierDeletes
}
