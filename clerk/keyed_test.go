package clerk

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKeyedMatchesAMap(t *testing.T) {
	random, want := rand.New(rand.NewPCG(1, 2)), map[string]int{}
	var list keyed[int]
	for step := range 200 {
		oid := strconv.Itoa(random.IntN(3 * linearKeysMax))
		before, known := want[oid]
		got, found := list.get(oid)
		require.Equal(t, []any{before, known, known}, []any{got, found, list.has(oid)})
		list.set(oid, step)
		want[oid] = step
		require.Equal(t, want, maps.Collect(list.all))
		require.Equal(t, len(want), list.len())
	}
}
