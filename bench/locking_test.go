package bench_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// inLockingModes runs a test in both modes on both backends.
func inLockingModes(t *testing.T, test func(*testing.T, *cluster.Cluster, bench.Concurrency)) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, mode := range concurrencies(benchmode.Locking()) {
			t.Run(fmt.Sprint(backend, ",", mode), func(t *testing.T) {
				layout := cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3, Backend: backend}
				clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) { test(t, c, mode) })
			})
		}
	}
}

// runLocked requires a strictly serializable run that locks alone have ordered, and in which they were contended.
func runLocked(t *testing.T, c *cluster.Cluster, options bench.Options) *bench.Result {
	t.Helper()
	options.Callers, options.Clerks, options.Duration = 8, 2, time.Minute
	result, err := bench.Run(t.Context(), targetOf(c), options)
	require.NoError(t, err, "%+v", options)
	require.Equal(t, new(uint64(0)), result.StaleReads)
	require.Positive(t, result.Aborts["lock denied"], "%+v", options)
	require.Less(t, result.Seconds, 5.0, "a lock was left to expire: %+v", options)
	return result
}

func TestLockingHasNoStaleReads(t *testing.T) {
	readModifyWrite, err := bench.YCSBOf("f")
	require.NoError(t, err)
	readModifyWrite.Records, readModifyWrite.Read, readModifyWrite.ReadModifyWrite = 2, 0.125, 0.875
	inLockingModes(t, func(t *testing.T, c *cluster.Cluster, mode bench.Concurrency) {
		for _, options := range []bench.Options{
			{Reads: 4, WriteFraction: 0.5, Keys: 16, AnyShards: true},
			{Reads: 2, Writes: 3, Keys: 16, AnyShards: true, Sequential: true},
			{Kind: bench.Put, Keys: 1},
			{Kind: bench.Counter},
			{Kind: bench.Add},
			{Kind: bench.Append, Keys: 2},
			{Kind: bench.Transfer, Keys: 8, AnyShards: true},
			{Kind: bench.Transfer, Keys: 8, AnyShards: true, Bounded: true},
			{Kind: bench.Retwis, Keys: 40, Theta: 0.9, AnyShards: true},
			{Kind: bench.RunYCSB, YCSB: &readModifyWrite},
			smallBank(),
		} {
			options.Concurrency, options.Operations, options.Think = mode, 32, time.Millisecond
			result := runLocked(t, c, options)
			if options.Kind == bench.Counter && mode == bench.NoWait {
				require.Zero(t, result.Time.Queues)
			}
		}
	})
}

// The deadline ends calls while they back off, wait for a lock, think and commit.
func TestLockingWithCancelledCalls(t *testing.T) {
	inLockingModes(t, func(t *testing.T, c *cluster.Cluster, mode bench.Concurrency) {
		var calls bench.CallStats
		for _, slack := range []time.Duration{0, 2 * time.Millisecond, 8 * time.Millisecond, 20 * time.Millisecond} {
			result := runLocked(t, c, bench.Options{
				Kind: bench.Transfer, Keys: 8, AnyShards: true, Concurrency: mode, Operations: 60,
				Think: 2 * time.Millisecond, Deadline: 2*time.Millisecond + slack,
			})
			calls.InTime, calls.Late = calls.InTime+result.Calls.InTime, calls.Late+result.Calls.Late
		}
		require.Positive(t, calls.InTime)
		require.Positive(t, calls.Late)
	})
}

// A new primary has no locks, so it lets a second transaction read the key while the first one still runs.
func TestLockingReportsTheStaleReadsOfAFailover(t *testing.T) {
	inLockingModes(t, func(t *testing.T, c *cluster.Cluster, mode bench.Concurrency) {
		options := bench.Options{
			Kind: bench.Counter, Prefix: "p", Concurrency: mode, Callers: 2, Backoff: 5 * time.Millisecond,
			Think: 4 * time.Second, Duration: 9 * time.Second,
		}
		shard := clustertest.Clerk(t, c).ShardOf("p/00000000")
		options.Faults = []bench.Fault{{Action: "kill", Group: shard, At: 100 * time.Millisecond}}
		result, err := bench.Run(t.Context(), targetOf(c), options)
		require.NoError(t, err)
		require.Positive(t, *result.StaleReads)
	})
}

func TestStaleReadsVoidARunWithoutFaults(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		_, err := bench.Run(t.Context(), targetOf(c), bench.Options{
			Kind: bench.Counter, Concurrency: bench.NoWait, Callers: 2, Backoff: 5 * time.Millisecond,
			Think: 10 * time.Second, Stall: time.Second, StallFraction: 1, // so that locks expire
			Operations: 2, Duration: time.Minute,
		})
		require.ErrorIs(t, err, bench.ErrVoid)
		require.ErrorContains(t, err, "stale despite their locks")
	})
}

func TestLockingRefusesWhatItCannotLock(t *testing.T) {
	for _, options := range []bench.Options{{Kind: bench.Queue}, smallTPCC(1)} {
		options.Concurrency = bench.WaitDie
		require.ErrorIs(t, options.Validate(), bench.ErrOptions)
		require.ErrorContains(t, options.Validate(), "no range locks")
	}
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for message, update := range map[string]func(context.Context, *clerk.Txn) (int64, error){
			"must read that key with GetForUpdate": func(ctx context.Context, tx *clerk.Txn) (int64, error) {
				_, err := tx.Get(ctx, "p/a")
				return 0, errors.Join(err, tx.Put("p/a", nil))
			},
			"it has a scan": func(ctx context.Context, tx *clerk.Txn) (int64, error) {
				_, err := tx.DeleteRange(ctx, clerk.Prefix("p/b"))
				return 0, err
			},
		} {
			workload := stubWorkload{key: "p/a", operation: bench.Operation{Name: "A", Update: update}}
			options := bench.Options{Kind: "stub", Workload: workload.create, Prefix: "p", Callers: 1}
			options.Concurrency = bench.NoWait
			result, err := bench.Run(t.Context(), targetOf(c), options)
			require.ErrorIs(t, err, bench.ErrVoid)
			require.ErrorContains(t, err, message)
			require.NotEmpty(t, result.EndedEarly)
			require.NoError(t, bench.Delete(t.Context(), targetOf(c), options))
		}
	})
}
