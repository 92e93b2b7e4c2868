package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/txn"
)

// setMemory restarts a replica with a memory limit.
func setMemory(t testing.TB, c *cluster.Cluster, group, replica uint32, memory string) {
	t.Helper()
	path := filepath.Join(c.NodeDirectory(group, replica), cluster.NodeFile)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	text = regexp.MustCompile(`(?m)^memory = .*\n`).ReplaceAll(text, nil)
	require.NoError(t, c.Kill(group, replica))
	require.NoError(t, os.WriteFile(path, append([]byte("memory = "+memory+"\n"), text...), 0o600))
	require.NoError(t, c.Restart(group, replica))
}

// A write to a shard at its memory limit fails at once, names the limit, and has no effect. Reads and deletes still work. After
// a restart with a higher limit, writes succeed.
func TestFullShardRejectsWrites(t *testing.T) {
	testutil.SkipUnlessFull(t)
	inVirtualTime(t, testFullShardRejectsWrites)
}

func testFullShardRejectsWrites(t *testing.T) {
	tuning := server.WithoutSpilling(cluster.Tuning{})
	c := startCluster(t, cluster.Options{Tuning: tuning, Coordinators: 1, Shards: 1, Replicas: 1})
	setMemory(t, c, 1, 1, `"32MiB"`)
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
	err := fill(3)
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
	setMemory(t, c, 1, 1, "0")
	require.NoError(t, fill(3))
}

// Workers can drain a queue whose shards accept no new key.
func TestClaimsWorkOnFullShards(t *testing.T) {
	testutil.SkipUnlessFull(t)
	inVirtualTime(t, testClaimsWorkOnFullShards)
}

func testClaimsWorkOnFullShards(t *testing.T) {
	tuning := server.WithoutSpilling(cluster.Tuning{})
	c := startCluster(t, cluster.Options{Tuning: tuning, Coordinators: 1, Shards: 2, Replicas: 1})
	setMemory(t, c, 1, 1, `"32MiB"`)
	setMemory(t, c, 2, 1, `"32MiB"`)
	connected := clustertest.Clerk(t, c)
	q, err := queue.New(connected, "jobs")
	require.NoError(t, err)
	const items = 10
	for range items {
		require.NoError(t, q.Add(within(t), []byte("item")))
	}
	for size, key := 1<<20, 0; size > 0; size /= 4 {
		for full := map[uint32]bool{}; len(full) < 2; key++ {
			if err := connected.Put(within(t), fmt.Sprint(key), make([]byte, size)); err != nil {
				require.ErrorIs(t, err, txn.ErrMemory)
				full[connected.ShardOf(fmt.Sprint(key))] = true
			}
		}
	}
	require.ErrorIs(t, q.Add(within(t), []byte("item")), txn.ErrMemory)
	var jobs []*queue.Job
	for range items {
		job, err := q.Claim(within(t), queue.ClaimOptions{})
		require.NoError(t, err)
		require.NoError(t, job.Extend(within(t), time.Minute))
		jobs = append(jobs, job)
	}
	for _, job := range jobs {
		require.NoError(t, job.Ack(within(t)))
	}
	left, err := q.Len(within(t))
	require.NoError(t, err)
	require.Zero(t, left)
}

// Overwrites shorten the history and never fail, also after a failover. Readers that fall behind learn why, and a backup completes.
func TestOverwritesShortenTheHistory(t *testing.T) {
	testutil.SkipUnlessFull(t)
	inVirtualTime(t, testOverwritesShortenTheHistory)
}

func testOverwritesShortenTheHistory(t *testing.T) {
	// Each writer overwrites its key once a second. These keys come first in a scan, so a backup must read them again.
	const limit, writers, size = 32 << 20, 8, 256 << 10
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3})
	for replica := range uint32(3) {
		setMemory(t, c, 1, 1+replica, `"32MiB"`)
	}
	require.NoError(t, c.AwaitHealthy(within(t)))
	connected := clustertest.Clerk(t, c)
	for i := range 20 {
		require.NoError(t, connected.Put(within(t), fmt.Sprint("cold", i), make([]byte, 1<<20)))
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	for i := range writers {
		writer := clustertest.Clerk(t, c)
		load.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				if err := writer.Put(within(t), fmt.Sprint("busy", i), make([]byte, size)); err != nil && !errors.Is(err, clerk.ErrOutcomeUnknown) {
					t.Error(err)
				}
			}
		})
	}
	for round := range 2 {
		requireShortHistory(t, connected)
		put(t, connected, fmt.Sprint("new", round), "1")
		replicas := c.Survey(within(t))
		require.Regexp(t, `shard 1 \([4-6]s available in 33 MB\)`, operator.ShortHistoryWarning(replicas))
		require.Empty(t, operator.MemoryWarning(replicas))
		for _, r := range replicas {
			if r.Group == 1 && r.Error == "" {
				require.InDelta(t, limit, r.Counters["memory_bytes"], 2*writers*size)
				require.EqualValues(t, 1, r.Counters["history_shortened"])
			}
		}
		if round == 0 {
			primary, err := c.Primary(within(t), 1)
			require.NoError(t, err)
			require.NoError(t, c.Kill(1, primary))
		}
	}
	done, err := backup.Run(within(t), connected, backup.NewDirectory(tempdir.New(t)), backup.Options{Rate: 2 << 20}) // about twice the history
	require.NoError(t, err)
	require.Greater(t, done.Objects, int64(20+writers+2), "changed keys are read again from a later snapshot")
}

// requireShortHistory checks that a slow View, scan and watch fail with an error that names the memory limit.
func requireShortHistory(t *testing.T, c *clerk.Clerk) {
	t.Helper()
	requireCause := func(err error) {
		require.ErrorIs(t, err, clerk.ErrSnapshotTooOld)
		require.ErrorContains(t, err, "shard 1 has shortened its history to stay within its `memory` limit")
	}
	require.NoError(t, c.View(within(t), func(s *clerk.Snapshot) error {
		time.Sleep(time.Second)
		_, err := s.Get(within(t), "cold0")
		require.NoError(t, err)
		time.Sleep(8 * time.Second)
		_, err = s.Get(within(t), "cold1")
		requireCause(err)
		for _, err = range s.Scan(within(t), clerk.Prefix("busy"), clerk.ScanOptions{}) {
			break
		}
		requireCause(err)
		for _, err = range c.Watch(within(t), s.Timestamp(), clerk.WatchOptions{}, clerk.Prefix("busy")) {
			break
		}
		requireCause(err)
		return nil
	}))
}
