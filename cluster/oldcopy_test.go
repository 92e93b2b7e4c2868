package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// putBack replaces the data directory of a stopped node.
func putBack(t *testing.T, c *cluster.Cluster, shard, replica uint32, copied string) {
	t.Helper()
	data := dataOf(t, c, shard, replica)
	require.NoError(t, os.RemoveAll(data))
	require.NoError(t, os.CopyFS(data, os.DirFS(copied)))
}

func dataOf(t *testing.T, c *cluster.Cluster, shard, replica uint32) string {
	t.Helper()
	config, err := cluster.ReadNodeConfig(filepath.Join(c.NodeDirectory(shard, replica), cluster.NodeFile))
	require.NoError(t, err)
	return config.Data
}

// awaitFailure waits until the status shows that a replica, or any one if replica is 0, has stopped for a reason.
func awaitFailure(t *testing.T, c *cluster.Cluster, shard, replica uint32, why string) {
	t.Helper()
	testutil.Within(t, func() bool {
		for _, r := range c.Survey(t.Context()) {
			if r.Group == shard && (r.Replica == replica || replica == 0) && r.Failure != "" {
				require.Contains(t, r.Failure, why)
				return true
			}
		}
		return false
	}, testTimeout, 50*time.Millisecond)
}

// An old copy of a replica's directory is restored. While the other replicas are running, they exclude it. While the only other
// replica with the latest write is down, the old copy is undetectable, and the group continues without that write. When that
// replica returns, the replicas from the earlier view stop with an error.
func TestRestoredOldDirectoryIsDetected(t *testing.T) {
	inVirtualTime(t, testRestoredOldDirectoryIsDetected)
}

func testRestoredOldDirectoryIsDetected(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3})
	connected := clustertest.Clerk(t, c)
	put(t, connected, "k", "old")
	require.NoError(t, c.Drain(within(t), 1, 3))
	copied := tempdir.New(t)
	require.NoError(t, os.CopyFS(copied, os.DirFS(dataOf(t, c, 1, 3))))
	require.NoError(t, c.Restart(1, 3))
	require.NoError(t, c.AwaitHealthy(within(t)))
	require.NoError(t, c.Drain(within(t), 1, 1))
	put(t, connected, "k", "new")
	require.NoError(t, c.Drain(within(t), 1, 3))

	newest := tempdir.New(t)
	require.NoError(t, os.CopyFS(newest, os.DirFS(dataOf(t, c, 1, 3))))
	putBack(t, c, 1, 3, copied)
	require.NoError(t, c.Restart(1, 3))
	awaitFailure(t, c, 1, 3, "the storage is an old copy")
	require.NoError(t, c.Kill(1, 3))
	putBack(t, c, 1, 3, newest)
	require.NoError(t, c.Restart(1, 3))
	requireValue(t, connected, "k", "new")

	require.NoError(t, c.Drain(within(t), 1, 3))
	putBack(t, c, 1, 3, copied)
	require.NoError(t, c.Drain(within(t), 1, 2))
	require.NoError(t, c.Restart(1, 1))
	require.NoError(t, c.Restart(1, 3))
	requireValue(t, connected, "k", "old") // no replica can know that this is outdated
	require.NoError(t, c.Restart(1, 2))
	awaitFailure(t, c, 1, 0, "the other replicas have lost committed operations")
}
