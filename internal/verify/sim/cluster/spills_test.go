package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
)

// TestSpills runs seeds with spills.
func TestSpills(t *testing.T) {
	params, err := Profile("spills")
	require.NoError(t, err)
	totals := runSeeds(t, seedCount/8, params)
	t.Logf("%d seeds: %d commits, %d moves, %+v",
		totals.Seeds, totals.Coverage[EventCommitted], totals.Moves.Done, totals.spills)
	if !search.Requested() {
		require.Positive(t, min(totals.Moves.Done, totals.spills.folds, totals.spills.readErrors))
	}
}
