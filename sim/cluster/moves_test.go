package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMoves runs seeds with moves, a quarter as many as -seeds. Three in 32 have a profile other than briefMoves, which takes
// much longer.
func TestMoves(t *testing.T) {
	profiles := moveProfiles()
	totals := Batch{Start: *start, Count: *seedCount / 4, Params: func(seed uint64) Params {
		r := mutant{profile: briefMoves}
		if i := seed % 32; i < uint64(len(profiles)) {
			r.profile = profiles[i]
		}
		return r.params(seed)
	}}.Run(t.Context())
	require.Empty(t, totals.TwoWays)
	for _, failure := range totals.Failures {
		t.Errorf("seed %d: %.400q", failure.Seed, failure.Problems)
	}
	t.Logf("%d seeds: %+v", totals.Seeds, totals.Moves)
	require.Positive(t, totals.Moves.Done)
	if totals.Seeds >= 75 {
		require.Positive(t, min(totals.Moves.Cancelled, totals.Moves.Resplits))
		require.NotContains(t, totals.Moves.Crashes, uint64(0))
	}
}
