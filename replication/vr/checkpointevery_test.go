package vr_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/vr"
)

// While the operations since the last checkpoint are smaller than that checkpoint, the next one is postponed.
func TestCheckpointsOfALargeState(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		most, want uint64
	}{"no other limit": {0, 10}, "a later one": {60, 4}} { // after 20, 80, 140 and 200 operations
		testutil.RunVirtual(t, name, func(t *testing.T) {
			g := newGroup(t, 1, func(o *vr.Options) { o.CheckpointEvery, o.CheckpointEveryMax = 20, test.most })
			g.machines[0].pad(1 << 20)
			for n := range 10 {
				g.mustCommit(20*n+1, 20*n+20)
				g.eventually("the checkpoint is written", func() bool { return g.value(0, "checkpoints") == g.value(0, "checkpoints_begun") })
			}
			require.Equal(t, test.want, g.value(0, "checkpoints"))
		})
	}
}
