package lineage

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// A Lineage is replicated state, and earlier releases compute it with plain sorts.
func TestOrdersEqualThoseOfPlainSorts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		spans := make([]Span, 1+random.IntN(20))
		indexes := make([]int, len(spans))
		for i := range spans {
			spans[i] = Span{Term: random.Uint64N(12), UpTo: txn.Timestamp(random.IntN(8))}
			indexes[i] = i
		}
		slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(spans[a].UpTo, spans[b].UpTo) })
		count := 1 + random.IntN(len(spans))
		require.Equal(t, indexes[:count], firstEnded(spans, count))

		sorted := slices.Clone(spans)
		sortByTerm(sorted)
		require.ElementsMatch(t, spans, sorted)
		require.True(t, slices.IsSortedFunc(sorted, func(a, b Span) int { return cmp.Compare(a.Term, b.Term) }))
	}
}
