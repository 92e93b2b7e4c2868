package cluster_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
)

// TestReplicasHashTheSameStates: while transactions run, and a replica restarts from a checkpoint and its log, the
// replicas of a shard hash their states at the same operations, and the hashes are equal.
func TestReplicasHashTheSameStates(t *testing.T) { onBackendsInFull(t, testReplicasHashTheSameStates) }

func testReplicasHashTheSameStates(t *testing.T, backend string) {
	c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1, Tuning: cluster.Tuning{StateHashEvery: 50, CheckpointEvery: 70}})
	connected := clustertest.Clerk(t, c)
	for i := range 300 {
		put(t, connected, fmt.Sprint("key", i%40), fmt.Sprint(i))
		if i == 100 {
			require.NoError(t, c.Kill(1, 3))
		}
		if i == 200 {
			require.NoError(t, c.Restart(1, 3))
		}
	}
	require.NoError(t, c.AwaitHealthy(within(t)))
	require.NoError(t, operator.Poll(within(t), func() error {
		put(t, connected, "one more", "operation")
		replicas := c.Survey(within(t))
		require.Empty(t, operator.DivergenceWarning(replicas))
		at := map[uint64]int{}
		for i := range replicas {
			at[replicas[i].Counters["state_hash_at"]]++
		}
		delete(at, 0)
		for _, count := range at {
			if count == 3 {
				return nil
			}
		}
		return fmt.Errorf("hashes were taken at %v", at)
	}))
}
