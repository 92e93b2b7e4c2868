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

func (l *timeIndex) len() int { return l.count }

// min returns the first item.
func (l *timeIndex) min() (timeEntry, bool) {
	if l.count == 0 {
		return timeEntry{}, false
	}
	return l.blocks[0][0], true
}

// max returns the last item.
func (l *timeIndex) max() (timeEntry, bool) {
	if l.count == 0 {
		return timeEntry{}, false
	}
	block := l.blocks[len(l.blocks)-1]
	return block[len(block)-1], true
}

// blockFor returns the last block that begins at or before an item, or the first one.
func (l *timeIndex) blockFor(t timeEntry) int {
	last := len(l.blocks) - 1
	if last <= 0 || l.blocks[last][0].compare(t) <= 0 {
		return max(last, 0)
	}
	i, found := slices.BinarySearchFunc(l.blocks, t, func(block []timeEntry, t timeEntry) int { return block[0].compare(t) })
	if found {
		return i
	}
	return max(i-1, 0)
}

// insert adds an item that is not there yet.
func (l *timeIndex) insert(t timeEntry) {
	l.count++
	if len(l.blocks) == 0 {
		l.blocks = append(l.blocks, []timeEntry{t})
		return
	}
	i := l.blockFor(t)
	block := l.blocks[i]
	pos := len(block)
	for pos > 0 && block[pos-1].compare(t) > 0 {
		pos--
	}
	switch {
	case len(block) < timeBlockMax:
		l.blocks[i] = slices.Insert(block, pos, t)
	case pos == len(block) && i+1 == len(l.blocks):
		l.blocks = append(l.blocks, append(make([]timeEntry, 0, timeBlockMax), t))
	default:
		const half = timeBlockMax / 2
		upper := append(make([]timeEntry, 0, timeBlockMax), block[half:]...)
		l.blocks = slices.Insert(l.blocks, i+1, upper)
		l.blocks[i] = block[:half]
		if pos <= half {
			l.blocks[i] = slices.Insert(l.blocks[i], pos, t)
		} else {
			l.blocks[i+1] = slices.Insert(upper, pos-half, t)
		}
	}
}

// delete removes an item, if it is there.
func (l *timeIndex) delete(t timeEntry) {
	if l.count == 0 {
		return
	}
	i := l.blockFor(t)
	pos, found := slices.BinarySearchFunc(l.blocks[i], t, timeEntry.compare)
	if !found {
		return
	}
	l.count--
	l.blocks[i] = slices.Delete(l.blocks[i], pos, pos+1)
	switch {
	case len(l.blocks[i]) == 0:
		l.drop(i)
	case l.mergeWithNext(i):
	case i > 0:
		l.mergeWithNext(i - 1)
	}
}

// mergeWithNext merges blocks i and i+1 if together they fill less than half a block.
func (l *timeIndex) mergeWithNext(i int) bool {
	if i+1 == len(l.blocks) || len(l.blocks[i])+len(l.blocks[i+1]) >= timeBlockMax/2 {
		return false
	}
	l.blocks[i] = append(l.blocks[i], l.blocks[i+1]...)
	l.drop(i + 1)
	return true
}

func (l *timeIndex) drop(i int) {
	if i == 0 { // the common case needs no copying
		l.blocks[0] = nil
		l.blocks = l.blocks[1:]
		return
	}
	l.blocks = slices.Delete(l.blocks, i, i+1)
}

// popMin removes the first item.
func (l *timeIndex) popMin() {
	l.count--
	if l.blocks[0] = l.blocks[0][1:]; len(l.blocks[0]) == 0 {
		l.drop(0)
	}
}

// ascend calls fn for the items from a timestamp on, until it returns false.
func (l *timeIndex) ascend(from txn.Timestamp, fn func(timeEntry) bool) {
	l.ascendFrom(timeEntry{ts: from}, fn)
}

// ascendFrom calls fn for the items at or after first, until it returns false.
func (l *timeIndex) ascendFrom(first timeEntry, fn func(timeEntry) bool) {
	if l.count == 0 {
		return
	}
	i := l.blockFor(first)
	pos, _ := slices.BinarySearchFunc(l.blocks[i], first, timeEntry.compare)
	for ; i < len(l.blocks); i, pos = i+1, 0 {
		for _, t := range l.blocks[i][pos:] {
			if !fn(t) {
				return
			}
		}
	}
}
