package history

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/txn"
)

// timeBlockMax limits the entries in a block of a timeIndex. At this size the search for a block, which reads the first
// entry of many, stays in the CPU cache.
const timeBlockMax = 128

// timeEntry is the number of a key or record, with a timestamp.
type timeEntry struct {
	ts     txn.Timestamp
	number uint32
}

func (t timeEntry) compare(other timeEntry) int {
	if t.ts != other.ts {
		return cmp.Compare(t.ts, other.ts)
	}
	return cmp.Compare(t.number, other.number)
}

// timeIndex is a sorted list of entries, optimized for inserts near the end and deletes near the start. Entries with
// equal timestamps are ordered by number, which may differ between replicas.
//
// Invariant: the blocks ascend, and none is empty. Two neighbors that a delete has touched together fill at least half
// a block.
type timeIndex struct {
	blocks [][]timeEntry
	count  int
}

func (index *timeIndex) len() int { return index.count }

// min returns the first item.
func (index *timeIndex) min() (timeEntry, bool) {
	if index.count == 0 {
		return timeEntry{}, false
	}
	return index.blocks[0][0], true
}

// max returns the last item.
func (index *timeIndex) max() (timeEntry, bool) {
	if index.count == 0 {
		return timeEntry{}, false
	}
	block := index.blocks[len(index.blocks)-1]
	return block[len(block)-1], true
}

// blockFor returns the last block that begins at or before an item, or the first one.
func (index *timeIndex) blockFor(t timeEntry) int {
	last := len(index.blocks) - 1
	if last <= 0 || index.blocks[last][0].compare(t) <= 0 {
		return max(last, 0)
	}
	i, found := slices.BinarySearchFunc(index.blocks, t, func(block []timeEntry, t timeEntry) int {
		return block[0].compare(t)
	})
	if found {
		return i
	}
	return max(i-1, 0)
}

// insert adds an item that is not there yet.
func (index *timeIndex) insert(t timeEntry) {
	index.count++
	if len(index.blocks) == 0 {
		index.blocks = append(index.blocks, []timeEntry{t})
		return
	}
	i := index.blockFor(t)
	block := index.blocks[i]
	pos := len(block)
	for pos > 0 && block[pos-1].compare(t) > 0 {
		pos--
	}
	switch {
	case len(block) < timeBlockMax:
		index.blocks[i] = slices.Insert(block, pos, t)
	case pos == len(block) && i+1 == len(index.blocks):
		index.blocks = append(index.blocks, append(make([]timeEntry, 0, timeBlockMax), t))
	default:
		const half = timeBlockMax / 2
		upper := append(make([]timeEntry, 0, timeBlockMax), block[half:]...)
		index.blocks = slices.Insert(index.blocks, i+1, upper)
		index.blocks[i] = block[:half]
		if pos <= half {
			index.blocks[i] = slices.Insert(index.blocks[i], pos, t)
		} else {
			index.blocks[i+1] = slices.Insert(upper, pos-half, t)
		}
	}
}

// delete removes an item, if it is there.
func (index *timeIndex) delete(t timeEntry) {
	if index.count == 0 {
		return
	}
	i := index.blockFor(t)
	pos, found := slices.BinarySearchFunc(index.blocks[i], t, timeEntry.compare)
	if !found {
		return
	}
	index.count--
	index.blocks[i] = slices.Delete(index.blocks[i], pos, pos+1)
	switch {
	case len(index.blocks[i]) == 0:
		index.drop(i)
	case index.mergeWithNext(i):
	case i > 0:
		index.mergeWithNext(i - 1)
	}
}

// mergeWithNext merges blocks i and i+1 if together they fill less than half a block.
func (index *timeIndex) mergeWithNext(i int) bool {
	if i+1 == len(index.blocks) || len(index.blocks[i])+len(index.blocks[i+1]) >= timeBlockMax/2 {
		return false
	}
	index.blocks[i] = append(index.blocks[i], index.blocks[i+1]...)
	index.drop(i + 1)
	return true
}

func (index *timeIndex) drop(i int) {
	if i == 0 { // the common case needs no copying
		index.blocks[0] = nil
		index.blocks = index.blocks[1:]
		return
	}
	index.blocks = slices.Delete(index.blocks, i, i+1)
}

// popMin removes the first item.
func (index *timeIndex) popMin() {
	index.count--
	if index.blocks[0] = index.blocks[0][1:]; len(index.blocks[0]) == 0 {
		index.drop(0)
	}
}

// ascend calls fn for the items from a timestamp on, until it returns false.
func (index *timeIndex) ascend(from txn.Timestamp, fn func(timeEntry) bool) {
	index.ascendFrom(timeEntry{ts: from}, fn)
}

// ascendFrom calls fn for the items at or after first, until it returns false.
func (index *timeIndex) ascendFrom(first timeEntry, fn func(timeEntry) bool) {
	if index.count == 0 {
		return
	}
	i := index.blockFor(first)
	pos, _ := slices.BinarySearchFunc(index.blocks[i], first, timeEntry.compare)
	for ; i < len(index.blocks); i, pos = i+1, 0 {
		for _, t := range index.blocks[i][pos:] {
			if !fn(t) {
				return
			}
		}
	}
}
