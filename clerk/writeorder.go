package clerk

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// writeOrder finds a transaction's written keys in a range, so that a scan does not cost as much as all earlier writes.
// Only scans update it. The zero value is empty.
//
// Invariant: keys has the first written keys, in sorted runs. Each run is more than twice as long as the next.
type writeOrder struct {
	keys   []string
	starts []int // of the runs
}

// update adds the keys that were written since the last call.
func (o *writeOrder) update(writes *keyed[txn.WriteEntry]) {
	start := len(o.keys)
	if start == writes.len() {
		return
	}
	for i := start; i < writes.len(); i++ {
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
func (o *writeOrder) eachRun(within Range, fn func(sorted []string)) {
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

// writesIn returns the transaction's writes in a range, in scan order. It may omit those that the scan cannot reach
// within its limit.
func (t *Txn) writesIn(within Range, options ScanOptions) (writes []txn.WriteEntry) {
	if t.writes.len() <= unorderedWritesMax {
		for oid, write := range t.writes.all {
			if within.Contains(oid) {
				writes = append(writes, write)
			}
		}
	} else {
		if t.writeOrder == nil {
			t.writeOrder = &writeOrder{}
		}
		t.writeOrder.update(&t.writes)
		t.writeOrder.eachRun(within, func(sorted []string) { writes = t.appendReachable(writes, sorted, options) })
	}
	slices.SortFunc(writes, func(a, b txn.WriteEntry) int { return options.compare(a.OID, b.OID) })
	return writes
}

// unorderedWritesMax is the number of writes up to which a scan examines them all.
const unorderedWritesMax = 64

// appendReachable appends the writes of some keys in scan order, until they alone would fill the scan's limit.
func (t *Txn) appendReachable(writes []txn.WriteEntry, sorted []string, options ScanOptions) []txn.WriteEntry {
	results := 0
	for i, oid := range sorted {
		if options.Limit > 0 && results == options.Limit {
			break
		}
		if options.Reverse {
			oid = sorted[len(sorted)-1-i]
		}
		write, _ := t.writes.get(oid)
		writes = append(writes, write)
		if write.Kind != txn.Delete {
			results++
		}
	}
	return writes
}
