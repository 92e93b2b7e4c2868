//go:build e2e && linux

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// smallDisk returns a separate file system with this many MiB.
func smallDisk(t *testing.T, size int) string {
	t.Helper()
	path := tempdir.New(t)
	if err := syscall.Mount("tmpfs", path, "tmpfs", 0, fmt.Sprintf("size=%dm", size)); err != nil {
		t.Skip("a disk of its own cannot be had here: ", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(path, syscall.MNT_DETACH)) })
	return path
}

// fill fills a disk completely, using the file that it returns.
func fill(t *testing.T, disk string) string {
	t.Helper()
	path := filepath.Join(disk, "filler")
	file, err := os.Create(path)
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	_, err = io.Copy(file, endless{})
	require.ErrorIs(t, err, syscall.ENOSPC)
	return path
}

type endless struct{}

func (endless) Read(into []byte) (int, error) { return len(into), nil }

// TestReplicaRestartsWhenDiskHasSpace: a replica whose disk is full says so, and takes part again when there is
// space, without a restart of its process.
func TestReplicaRestartsWhenDiskHasSpace(t *testing.T) {
	onBackends(t, func(t *testing.T, backend string) {
		disk := smallDisk(t, 96)
		c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1})
		connected := clustertest.Clerk(t, c)
		require.NoError(t, c.Kill(1, 3))
		config, err := cluster.ReadNodeConfig(filepath.Join(c.NodeDirectory(1, 3), cluster.NodeFile))
		require.NoError(t, err)
		data := filepath.Join(disk, "data")
		require.NoError(t, os.CopyFS(data, os.DirFS(config.Data)))
		config.Data = data
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- cluster.Run(ctx, config, cluster.NodeOptions{Network: network}, time.Second) }()
		defer func() {
			cancel()
			require.NoError(t, <-ended)
		}()
		require.NoError(t, c.AwaitHealthy(within(t)))

		filler := fill(t, disk)
		stopped := func() bool {
			for _, r := range c.Survey(t.Context()) {
				if said := r.Failure + r.Reason; r.Group == 1 && r.Replica == 3 && said != "" {
					require.Regexp(t, "no space left on device|the disk is full", said)
					return true
				}
			}
			return false
		}
		value := make([]byte, 512<<10)
		for n := 0; !stopped(); n++ {
			require.Less(t, n, 200, "the replica did not stop on its full disk")
			require.NoError(t, connected.Put(within(t), fmt.Sprint("large/", n%4), value))
		}
		require.NoError(t, os.Remove(filler))
		require.NoError(t, c.AwaitHealthy(within(t)))
		put(t, connected, "after", "1")
		requireSameStates(t, c, 3)
	})
}
