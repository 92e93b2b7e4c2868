package history

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALoadingTableMatchesAMap(t *testing.T) {
	random, table, want := rand.New(rand.NewPCG(1, 2)), newObjectTable(), map[string]uint32{}
	table.loading = true
	for step := range 5000 {
		oid := fmt.Sprintf("%05d", max(step-random.IntN(3)*random.IntN(20), 0)) // about a third ascend
		number := table.findOrAdd(oid)
		if known, exists := want[oid]; exists {
			require.Equal(t, known, number, oid)
		}
		want[oid] = number
		if random.IntN(5) == 0 {
			table.removeIfUnused(number)
			delete(want, oid)
		}
	}
	table.finishLoading()
	require.Equal(t, len(want), table.numbers.Len())
	require.Equal(t, want, numbersOf(table))
}
