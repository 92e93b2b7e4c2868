package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestOnlyStepsOfMovesCrashPrimaries(t *testing.T) {
	require.False(t, isStepOfMove(&pb.Request{}))
	for step := 1; step < len(pb.MoveStep_name); step++ {
		request := &pb.Request{Body: &pb.Request_Move{Move: &pb.MoveRequest{Step: pb.MoveStep(step)}}}
		require.Equal(t, step <= len(Moves{}.Crashes), isStepOfMove(request), "%v", pb.MoveStep(step))
	}
}

// TestMoves runs seeds with moves. Three in 32 have a profile other than briefMoves, which takes much longer.
func TestMoves(t *testing.T) {
	profiles := moveProfiles()
	totals := runSeeds(t, seedCount/4, func(seed uint64) Params {
		r := mutant{profile: briefMoves}
		if i := seed % 32; i < uint64(len(profiles)) {
			r.profile = profiles[i]
		}
		return r.params(seed)
	})
	t.Logf("%d seeds: %+v", totals.Seeds, totals.Moves)
	if search.Requested() {
		return
	}
	require.Positive(t, totals.Moves.Done)
	if totals.Seeds >= 75 {
		require.Positive(t, min(totals.Moves.Cancelled, totals.Moves.Resplits))
		require.NotContains(t, totals.Moves.Crashes, uint64(0))
	}
}
