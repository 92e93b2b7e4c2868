package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// TestNodesBypassClientSessionLimit: a shard cannot serve without the coordinator. So clients that use up all
// streams there must not keep the shard out.
func TestNodesBypassClientSessionLimit(t *testing.T) {
	inVirtualTime(t, testNodesBypassClientSessionLimit)
}

func testNodesBypassClientSessionLimit(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	require.NoError(t, c.Kill(1, 1))
	require.NoError(t, c.Kill(cluster.CoordinatorGroup, 1))
	path := filepath.Join(c.NodeDirectory(cluster.CoordinatorGroup, 1), cluster.NodeFile)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, append([]byte("sessions_max = 1\n"), text...), 0o600))
	require.NoError(t, c.Restart(cluster.CoordinatorGroup, 1))
	connected := clustertest.Clerk(t, c) // uses the only stream
	require.NoError(t, c.Restart(1, 1))
	put(t, connected, "key", "value")
}
