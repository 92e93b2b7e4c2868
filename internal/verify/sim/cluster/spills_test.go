package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSpills runs seeds with spills, an eighth as many as -seeds.
func TestSpills(t *testing.T) {
	params, err := Profile("spills")
	require.NoError(t, err)
	totals := Batch{Start: *start, Count: *seedCount / 8, Params: params}.Run(t.Context())
	require.Empty(t, totals.TwoWays)
	for _, failure := range totals.Failures {
		t.Error(describeFailure(failure, "spills"))
	}
	t.Logf("%d seeds: %d commits, %d moves, %+v",
		totals.Seeds, totals.Coverage[EventCommitted], totals.Moves.Done, totals.spills)
	require.Positive(t, min(totals.Moves.Done, totals.spills.folds, totals.spills.readErrors))
}
