package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/txn"
)

// A write to a shard at its memory limit fails at once, names the limit, and has no effect. Reads and deletes still work. After
// a restart with a higher limit, writes succeed.
func TestFullShardRejectsWrites(t *testing.T) { inVirtualTime(t, testFullShardRejectsWrites) }

func testFullShardRejectsWrites(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	path := filepath.Join(c.NodeDirectory(1, 1), cluster.NodeFile)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	restart := func(memory string) {
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, os.WriteFile(path, append([]byte("memory = "+memory+"\n"), text...), 0o600))
		require.NoError(t, c.Restart(1, 1))
	}
	restart(`"32MiB"`)
	connected, runs := clustertest.Clerk(t, c), 0
	fill := func(n int) error {
		return connected.Update(within(t), func(tx *clerk.Txn) error {
			runs++
			for i := range 10 {
				if err := tx.Put(fmt.Sprint(n, "/", i), make([]byte, 1<<20)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for n := range 3 {
		require.NoError(t, fill(n))
	}
	err = fill(3)
	require.Equal(t, 4, runs, "the rejected transaction must not be retried")
	require.ErrorIs(t, err, clerk.ErrAborted)
	require.ErrorIs(t, err, txn.ErrMemory)
	var limit *txn.LimitError
	require.ErrorAs(t, err, &limit)
	require.Equal(t, uint64(32<<20), limit.Limit)
	require.Greater(t, limit.Actual, uint64(40<<20))
	_, err = connected.Get(within(t), "3/0")
	require.ErrorIs(t, err, clerk.ErrNotFound)
	value, err := connected.Get(within(t), "2/0")
	require.NoError(t, err)
	require.Len(t, value, 1<<20)
	require.NoError(t, connected.Delete(within(t), "2/0"))
	restart("0")
	require.NoError(t, fill(3))
}
