package openfiles

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func budgetOf(limit uint64, replicas int) *Budget {
	return NewBudget(limit, func() int { return replicas })
}

func TestShares(t *testing.T) {
	for _, test := range []struct {
		limit                                     uint64
		replicas, tables, nodes, clients, gateway int
	}{
		{256, 2, 32, 168, 148, 128},
		{256, 100, 32, 64, 48, 32},
		{4096, 9, 512, 3072, 3024, 2976},
		{math.MaxUint64, 0, 1 << 27, 3 << 28, 3<<28 - 12, 3<<28 - 24},
		{0, 2, 0, 0, 0, 0},
	} {
		b := budgetOf(test.limit, test.replicas)
		require.Equal(t, []int{test.tables, test.nodes, test.clients, test.gateway},
			[]int{b.Tables(), b.Connections(Nodes), b.Connections(Clients), b.Connections(Gateway)}, "%+v", test)
	}
}

func TestAllSharesFitIntoTheNeededLimit(t *testing.T) {
	for replicas := range 1026 {
		needed := budgetOf(0, replicas).Needed()
		for _, limit := range []int{needed, needed + 1, needed + 7, 2 * needed, 100 * needed} {
			b := budgetOf(uint64(limit), replicas)
			require.LessOrEqual(t, b.reserved()+b.Tables()+b.Connections(Nodes), limit)
			require.Positive(t, b.Connections(Gateway))
		}
	}
}
