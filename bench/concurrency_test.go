package bench_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func concurrencies(modes []benchmode.Mode) (names []bench.Concurrency) {
	for _, m := range modes {
		names = append(names, bench.Concurrency(m.Name))
	}
	return names
}

func TestEveryConstantHasItsRow(t *testing.T) {
	for constant, want := range map[bench.Concurrency]callopt.Mode{
		bench.OCC: callopt.ModeOCC, bench.Queues: callopt.ModeQueues, bench.Dependencies: callopt.ModeDependencies,
		bench.NoWait: callopt.ModeNoWait, bench.WaitDie: callopt.ModeWaitDie, bench.Default: callopt.ModeOneState,
	} {
		m, found := benchmode.Find(string(constant))
		require.True(t, found, constant)
		require.Equal(t, want, m.Clerk, constant)
	}
}

// Each mode uses exactly its mechanisms, as the shards count them, and the parts of its time add up to the latency.
func TestConcurrencyModes(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3, Backend: backend}, testModes)
		})
	}
}

func testModes(t *testing.T, c *cluster.Cluster) {
	target := bench.TargetOf(clerk.Options{Coordinators: c.Endpoints(), DialOptions: c.DialOptions()}, nil)
	target.Meter = func(context.Context) (bench.Cost, error) { return bench.Cost{}, nil }
	for _, mode := range []bench.Concurrency{bench.OCC, bench.Queues, bench.Dependencies} {
		result, err := bench.Run(t.Context(), target, bench.Options{
			Kind: bench.Transfer, Concurrency: mode, Shards: 2, Keys: 64, Theta: 3, Callers: 8, Prefix: string(mode),
			Operations: 150, Duration: time.Minute,
		})
		require.NoError(t, err, mode)
		dependents, b := uint64(0), result.Time
		for _, replica := range c.Survey(t.Context()) {
			dependents += replica.Counters["txn_dependent"]
		}
		t.Logf("%s: %.2f aborts per commit, %d dependents, %+v", mode, result.AbortsPerCommit, dependents, b)
		require.Equal(t, mode == bench.Dependencies, dependents > 0, mode)
		require.Equal(t, mode != bench.OCC, b.Queues > 0, mode)
		require.InEpsilon(t, b.Mean, b.Function+b.Reads+b.Queues+b.Timestamp+b.Commit+b.Backoff+b.FailedRuns, 0.01, mode)
	}
}

func TestQueueTimeAddsUp(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		result, err := bench.Run(t.Context(), targetOf(c), bench.Options{Kind: bench.Queue, Callers: 8, Operations: 40})
		require.NoError(t, err)
		b := result.Time
		require.InEpsilon(t, b.Mean, b.Function+b.Reads+b.Queues+b.Timestamp+b.Commit+b.Backoff+b.FailedRuns, 0.01)
	})
}

func TestReadOnlyFraction(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			layout := cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3, Backend: backend}
			clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
				for _, mode := range concurrencies(benchmode.All()) {
					require.Zero(t, measureReadOnly(t, c, mode, 0), mode)
					require.InDelta(t, 0.75, measureReadOnly(t, c, mode, 0.75), 0.24, mode)
					require.Equal(t, 1.0, measureReadOnly(t, c, mode, 1), mode)
				}
			})
		})
	}
}

// measureReadOnly returns the fraction of the transactions of a verified run that wrote nothing.
func measureReadOnly(t *testing.T, c *cluster.Cluster, mode bench.Concurrency, fraction float64) float64 {
	const operations = 100
	var writers atomic.Int64
	target := targetOf(c)
	dial := target.Dial
	target.Dial = func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
		record := hooks.Committed
		hooks.Committed = func(commit clerk.Committed) {
			record(commit)
			if len(commit.Reads) > 0 && len(commit.Writes) > 0 {
				writers.Add(1)
			}
		}
		return dial(ctx, hooks)
	}
	result, err := bench.Run(t.Context(), target, bench.Options{
		ReadOnlyFraction: fraction, Concurrency: mode, Keys: 16, AnyShards: true, Callers: 4, Think: time.Millisecond,
		Operations: operations, Duration: time.Minute,
	})
	require.NoError(t, err, mode)
	require.Equal(t, bench.Serializable, result.Verdict, mode)
	require.GreaterOrEqual(t, result.Recorded, operations, "the checker sees the read-only transactions too")
	return 1 - float64(writers.Load())/operations
}
