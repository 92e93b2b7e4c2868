package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestJoins runs seeds in which nodes join and are lost while slots move, a sixth as many as -seeds.
func TestJoins(t *testing.T) {
	params, err := Profile("joins")
	require.NoError(t, err)
	totals := Batch{Start: *start, Count: *seedCount / 6, Params: params}.Run(t.Context())
	require.Empty(t, totals.TwoWays)
	for _, failure := range totals.Failures {
		t.Error(describeFailure(failure, "joins"))
	}
	n := totals.Nodes
	t.Logf("%d seeds of %d steps: %+v %+v", totals.Seeds, totals.Steps/totals.Seeds, n, totals.Moves)
	require.GreaterOrEqual(t, n.Repairs, totals.Seeds)
	require.Positive(t, min(n.Joins, totals.Moves.Done))
	if totals.Seeds >= 50 {
		require.Positive(t, min(n.Drains, n.ShardsAdded, n.ShardsRemoved, n.Crashes))
	}
}
