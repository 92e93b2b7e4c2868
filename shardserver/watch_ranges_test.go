package shardserver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

func TestRangeTreeMatchesAList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func(n int) string { return fmt.Sprintf("%03d", n) }
	numbers := func(requests []*watchCall) (result []int) {
		for _, w := range requests {
			result = append(result, w.index)
		}
		slices.Sort(result)
		return result
	}
	var tree rangeTree
	var list []*watchCall
	for step := range 2000 {
		if random.IntN(100) < len(list) {
			i := random.IntN(len(list))
			tree.remove(list[i])
			list = slices.Delete(list, i, i+1)
		} else {
			w := &watchCall{index: step}
			for range 1 + random.IntN(3) {
				from := random.IntN(500)
				within := txn.Range{From: key(from), To: key(from + 1 + random.IntN(5))}
				if random.IntN(100) == 0 {
					within.To = ""
				}
				w.watch.Ranges = append(w.watch.Ranges, within)
			}
			tree.add(w)
			list = append(list, w)
		}
		keys := []string{key(random.IntN(510)), key(random.IntN(510)), key(random.IntN(510))}[:1+random.IntN(3)]
		slices.Sort(keys)
		want := slices.DeleteFunc(slices.Clone(list), func(w *watchCall) bool { return !containsAny(w.watch.Ranges, keys) })
		require.Equal(t, numbers(want), slices.Compact(numbers(tree.matching(keys))))
		require.Equal(t, len(want) > 0, slices.ContainsFunc(keys, tree.contains))
		require.Equal(t, numbers(list), numbers(tree.all()))
		require.Equal(t, len(list), tree.requests)
	}
}

func TestRangeTreeIsBalanced(t *testing.T) {
	var height func(*rangeNode) int
	height = func(n *rangeNode) int {
		if n == nil {
			return 0
		}
		return 1 + max(height(n.left), height(n.right))
	}
	for _, distinct := range []int{1, 100, watchesMax} {
		var tree rangeTree
		for i := range watchesMax {
			tree.add(&watchCall{watch: history.Watch{Ranges: []txn.Range{txn.Prefix(fmt.Sprintf("%05d", i%distinct))}}})
		}
		require.Less(t, height(tree.root), 45, "%d ranges", distinct)
	}
}
