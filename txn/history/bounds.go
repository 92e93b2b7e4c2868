package history

import (
	"cmp"
	"math"
	"slices"

	"github.com/viewline/viewline/txn"
)

// The log holds a bounded add as a plain Add. Its bounds still matter after it is admitted, and even after it commits,
// because a write with a lower timestamp changes its result. The primary keeps them in memory, like read timestamps. A
// new primary needs none of them, because nothing prepares below its floor.

// boundsMax limits the bounded adds that a primary remembers. So does PrimaryOptions.snapStampsMax.
const boundsMax = 1 << 14

// boundsTable holds the bounds of the adds that the primary has admitted, whether or not they have committed.
type boundsTable struct {
	byKey map[string][]boundsEntry // ascending by timestamp; no list is empty
	keys  []string                 // one for each entry, in order of admission
}

type boundsEntry struct {
	ts     txn.Timestamp
	bounds txn.Bounds
}

// searchBounds returns the position of the first entry at or above ts.
func searchBounds(entries []boundsEntry, ts txn.Timestamp) int {
	pos, _ := slices.BinarySearchFunc(entries, ts, func(e boundsEntry, ts txn.Timestamp) int {
		return cmp.Compare(e.ts, ts)
	})
	return pos
}

// between returns the intersection of the bounds of a key's adds with timestamps in [from, to].
func (t *boundsTable) between(oid string, from, to txn.Timestamp) txn.Bounds {
	bounds, entries := int64Bounds(), t.byKey[oid]
	for i := searchBounds(entries, from); i < len(entries) && entries[i].ts <= to; i++ {
		bounds = intersect(bounds, entries[i].bounds)
	}
	return bounds
}

// evict removes the entry with the lowest timestamp from the key that was added first.
func (t *boundsTable) evict() (oid string, ts txn.Timestamp) {
	oid = t.keys[0]
	t.keys[0], t.keys = "", t.keys[1:]
	entries := t.byKey[oid]
	if len(entries) == 1 {
		delete(t.byKey, oid)
	} else {
		t.byKey[oid] = entries[1:]
	}
	return oid, entries[0].ts
}

// rememberBounds records the bounds of an admitted transaction. An evicted add counts as a read of its key, so no write
// is admitted below it.
func (p *Primary) rememberBounds(t *txn.Transaction) {
	table := &p.bounds
	for i := range t.Writes {
		if w := &t.Writes[i]; w.Bounds != nil {
			entries := table.byKey[w.OID]
			table.byKey[w.OID] = slices.Insert(entries, searchBounds(entries, t.TS), boundsEntry{t.TS, *w.Bounds})
			table.keys = append(table.keys, w.OID)
		}
	}
	for len(table.keys) > min(boundsMax, p.options.snapStampsMax) {
		oid, ts := table.evict()
		p.keyReads.raise(oid, ts) // rule: EvictedBoundsAreRead
	}
}

func int64Bounds() txn.Bounds { return txn.Bounds{Lower: math.MinInt64, Upper: math.MaxInt64} }

func boundsOf(w *txn.WriteEntry) txn.Bounds {
	if w.Bounds == nil {
		return int64Bounds()
	}
	return *w.Bounds
}

// intersect returns the numbers that are in both ranges. If there are none, Lower is above Upper.
func intersect(a, b txn.Bounds) txn.Bounds {
	return txn.Bounds{Lower: max(a.Lower, b.Lower), Upper: min(a.Upper, b.Upper)}
}
