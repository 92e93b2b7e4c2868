package history

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestTimeIndexIsASortedList compares a timeIndex with a sorted list while it grows, keeps its size and shrinks.
func TestTimeIndexIsASortedList(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 1))
		span := 1 + random.IntN(1<<random.IntN(12)) // how far from the ends entries are inserted and deleted
		var line timeIndex
		list := []timeEntry{}
		for step := range 6000 {
			item := timeEntry{ts: txn.Timestamp(step/3 + random.IntN(span)), number: uint32(random.IntN(4))}
			place, found := slices.BinarySearchFunc(list, item, timeEntry.compare)
			switch leaves := random.IntN(100) < 15+step/60; {
			case leaves && len(list) > 0 && random.IntN(2) == 0:
				line.popMin()
				list = slices.Delete(list, 0, 1)
			case leaves && len(list) > 0:
				place = random.IntN(min(span, len(list)))
				line.delete(list[place])
				list = slices.Delete(list, place, place+1)
			case found:
				line.delete(item)
				list = slices.Delete(list, place, place+1)
			case leaves:
				line.delete(item) // it is not there
			default:
				line.insert(item)
				list = slices.Insert(list, place, item)
			}
			if step%50 == 0 {
				checkTimeline(t, &line, list, item.ts)
			}
		}
	}
}

func checkTimeline(t *testing.T, line *timeIndex, list []timeEntry, from txn.Timestamp) {
	t.Helper()
	itemsFrom := func(from txn.Timestamp) (items []timeEntry) {
		line.ascend(from, func(item timeEntry) bool {
			items = append(items, item)
			return true
		})
		return items
	}
	require.Equal(t, len(list), line.len())
	require.Equal(t, list, append([]timeEntry{}, itemsFrom(0)...))
	place, _ := slices.BinarySearchFunc(list, timeEntry{ts: from}, timeEntry.compare)
	require.Equal(t, len(list)-place, len(itemsFrom(from)))
	first, some := line.min()
	last, _ := line.max()
	require.Equal(t, len(list) > 0, some)
	if some {
		require.Equal(t, []timeEntry{list[0], list[len(list)-1]}, []timeEntry{first, last})
	}
}

// TestTimeIndexMergesBlocks: long-lived entries do not occupy a block each.
func TestTimeIndexMergesBlocks(t *testing.T) {
	const items = 100 * timeBlockMax
	var line timeIndex
	for i := range items {
		line.insert(timeEntry{ts: txn.Timestamp(i)})
	}
	for i := range items {
		if i%timeBlockMax != 0 {
			line.delete(timeEntry{ts: txn.Timestamp(i)})
		}
	}
	require.Equal(t, 100, line.len())
	require.LessOrEqual(t, len(line.blocks), 8)
}

// TestTimeIndexFillsItsBlocks: entries inserted in descending order after a full block do not get a block each.
func TestTimeIndexFillsItsBlocks(t *testing.T) {
	var line timeIndex
	for i := range timeBlockMax {
		line.insert(timeEntry{ts: txn.Timestamp(i)})
	}
	for i := range 100 * timeBlockMax {
		line.insert(timeEntry{ts: txn.Timestamp(1_000_000 - i)})
	}
	require.LessOrEqual(t, len(line.blocks), 202)
}
