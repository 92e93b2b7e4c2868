package workset

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/txn"
)

// Scan is the part of a range that a run has scanned.
type Scan struct {
	Covers    txn.Range
	Found     []ScannedKey
	Values    []ScannedValue // of Found, but only if the clerk's hooks need them
	Layout    *route.Map     // when the scan began
	Newest    txn.Timestamp  // the highest version found; like Expires, unknown with NamesOnly
	Expires   bool           // a key that was found has a TTL
	NamesOnly bool
	Reverse   bool // the order of Found
}

// ScannedKey is a result of a scan.
type ScannedKey struct {
	OID         string
	Fingerprint uint64 // see txn.KeyFingerprint
	Renewable   []byte // the value, if it expires and the scan tolerates renewals
}

// ScannedValue is the value of a ScannedKey.
type ScannedValue struct {
	Version txn.Timestamp
	Bytes   []byte
}

// Entries calls add for each shard that can have a key in the scanned range. It divides the keys by the current map, so
// the scan stays valid if they have moved since.
func (s *Scan) Entries(current *route.Map, add func(txn.ShardID, txn.RangeEntry)) {
	shards := current.Holding(s.Covers.From, s.Covers.To)
	sums := make(map[txn.ShardID]uint64, len(shards))
	for _, key := range s.Found {
		sums[current.Locate(key.OID)] += key.Fingerprint
	}
	for _, id := range shards {
		add(id, txn.RangeEntry{Range: s.Covers, Print: sums[id], NamesOnly: s.NamesOnly, Share: current.Share(id)})
	}
}

// Compare compares two keys in scan order.
func Compare(a, b string, reverse bool) int {
	if reverse {
		a, b = b, a
	}
	return strings.Compare(a, b)
}

// writeOrder finds a transaction's written keys in a range, so that a scan does not cost as much as all earlier writes.
// Only scans update it. The zero value is empty.
//
// Invariant: keys has the first written keys, in sorted runs. Each run is more than twice as long as the next.
type writeOrder struct {
	keys   []string
	starts []int // of the runs
}

// update adds the keys that were written since the last call.
func (o *writeOrder) update(writes *Keyed[txn.WriteEntry]) {
	start := len(o.keys)
	if start == writes.Len() {
		return
	}
	for i := start; i < writes.Len(); i++ {
		o.keys = append(o.keys, writes.items[i].oid)
	}
	for last := len(o.starts) - 1; last >= 0 && start-o.starts[last] <= 2*(len(o.keys)-start); last-- {
		start = o.starts[last]
		o.starts = o.starts[:last]
	}
	o.starts = append(o.starts, start)
	slices.Sort(o.keys[start:])
}

// eachRun calls fn with the keys of each run that lie in a range.
func (o *writeOrder) eachRun(within txn.Range, fn func(sorted []string)) {
	end := len(o.keys)
	for _, start := range slices.Backward(o.starts) {
		run := o.keys[start:end]
		end = start
		if within.To != "" {
			below, _ := slices.BinarySearch(run, within.To)
			run = run[:below]
		}
		first, _ := slices.BinarySearch(run, within.From)
		fn(run[first:])
	}
}

// WritesIn returns the run's writes in a range, in scan order. It may omit those that the scan cannot reach
// within its limit, which is 0 for none.
func (s *Set) WritesIn(within txn.Range, limit int, reverse bool) (writes []txn.WriteEntry) {
	if s.Writes.Len() <= unorderedWritesMax {
		for oid, write := range s.Writes.All {
			if within.Contains(oid) {
				writes = append(writes, write)
			}
		}
	} else {
		if s.order == nil {
			s.order = &writeOrder{}
		}
		s.order.update(&s.Writes)
		s.order.eachRun(within, func(run []string) { writes = s.appendReachable(writes, run, limit, reverse) })
	}
	slices.SortFunc(writes, func(a, b txn.WriteEntry) int { return Compare(a.OID, b.OID, reverse) })
	return writes
}

// unorderedWritesMax is the number of writes up to which a scan examines them all.
const unorderedWritesMax = 64

// appendReachable appends the writes of some keys in scan order, until they alone would fill the scan's limit.
func (s *Set) appendReachable(writes []txn.WriteEntry, sorted []string, limit int, reverse bool) []txn.WriteEntry {
	results := 0
	for i, oid := range sorted {
		if limit > 0 && results == limit {
			break
		}
		if reverse {
			oid = sorted[len(sorted)-1-i]
		}
		write, _ := s.Writes.Get(oid)
		writes = append(writes, write)
		if write.Kind != txn.Delete {
			results++
		}
	}
	return writes
}
