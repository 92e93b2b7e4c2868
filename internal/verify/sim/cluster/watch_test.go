package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
)

func TestMostSeedsHaveWatchers(t *testing.T) {
	watched := 0
	for seed := range uint64(1000) {
		watched += min(1, DrawParams(seed).Watchers)
	}
	require.InDelta(t, 700, watched, 100)
}

// TestWatchesInDoubt runs seeds until watches of each kind of start have received changes.
func TestWatchesInDoubt(t *testing.T) {
	params, err := Profile("watchesInDoubt")
	require.NoError(t, err)
	var total watchCounts
	for i := uint64(0); i < seedCount/10 || min(total.fromNow, total.fromMark, total.fromPast) == 0; i++ {
		require.Less(t, i, 20+seedCount, "one kind of watch has received nothing: %+v", total)
		report := Run(search.First()+i, params(search.First()+i), nil)
		require.Empty(t, report.Problems, describeFailure(report, "watchesInDoubt"))
		total.fromNow += report.watches.fromNow
		total.fromMark += report.watches.fromMark
		total.fromPast += report.watches.fromPast
	}
	t.Logf("%+v", total)
}
