//go:build e2e

package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/txn"
)

// limitMemory restarts the only shard of a cluster with a memory limit.
func limitMemory(t *testing.T, c *cluster.Cluster, directory, limit string) {
	t.Helper()
	path := filepath.Join(directory, cluster.NodeName(1, 1), "node.toml")
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "memory = %q\n%s", limit, text), 0o600))
	require.NoError(t, errors.Join(c.Kill(1, 1), c.Restart(1, 1), c.AwaitHealthy(within(t))))
}

func limitedTarget(t *testing.T, limit string) restoreTarget {
	options := small()
	options.Directory = tempdir.New(t)
	options.Tuning = server.WithoutSpilling(options.Tuning)
	into := target(t, options)
	limitMemory(t, into.Cluster, options.Directory, limit)
	return into
}

// TestRestoreNeedsRoomForTheFinalStateOnly: neither the versions in a chain nor those of earlier attempts use the shard's memory.
func TestRestoreNeedsRoomForTheFinalStateOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newMemoryStore()
		for i := range 2 {
			var parts []*part
			for n := range 24 {
				parts = append(parts, puts(make([]byte, 1e6+i), 0, account(n)))
			}
			require.NoError(t, addBackup(t.Context(), store, txn.Timestamp(i+1), i > 0, parts...))
		}
		into := limitedTarget(t, "32MiB")
		for range 2 {
			done, err := into.restore(t, store)
			require.NoError(t, err)
			require.EqualValues(t, 24, done.Objects)
		}
	})
}

// TestRestoreOfAFullShard: a shard that has used its reserve beyond the limit fits into one with the same limit.
func TestRestoreOfAFullShard(t *testing.T) {
	options := small()
	options.Directory = tempdir.New(t)
	options.Tuning = server.WithoutSpilling(options.Tuning)
	clustertest.Run(t, options, func(t *testing.T, source *cluster.Cluster) {
		limitMemory(t, source, options.Directory, "32MiB")
		c, store, keys := clustertest.Clerk(t, source), newMemoryStore(), 0
		for range 32 {
			require.NoError(t, c.Put(within(t), account(keys), make([]byte, 1e6)))
			keys++
		}
		require.NoError(t, c.Update(within(t), func(tx *clerk.Txn) (err error) {
			for n := range 9_999 {
				err = errors.Join(err, tx.Put(account(keys+n), nil))
			}
			return errors.Join(err, tx.Delete("absent"))
		}))
		require.ErrorIs(t, c.Put(within(t), "more", nil), txn.ErrLimit)
		_, err := Run(within(t), c, store, Options{})
		require.NoError(t, err)
		into := limitedTarget(t, "32MiB")
		done, err := into.restore(t, store)
		require.NoError(t, err)
		require.EqualValues(t, keys+9_999, done.Objects)
		into.end(t, into.Groups())
		require.ErrorIs(t, clustertest.Clerk(t, into.Cluster).Put(within(t), "more", nil), txn.ErrLimit, "the margin ends with the restore")
	})
}
