package bench_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// Every workload runs on a real cluster, with contention, and its history is verified.
func TestRunsAreSerializable(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	options := testutil.Size(cluster.Options{Coordinators: 1, Replicas: 1}, cluster.Options{})
	clustertest.Run(t, options, testRunsAreSerializable)
}

func testRunsAreSerializable(t *testing.T, c *cluster.Cluster) {
	var aborted func(txn.Verdict) // the hook of the current run
	target := bench.Target{
		Dial: func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
			aborted = hooks.Aborted
			return clerk.Dial(ctx, clerk.Options{Coordinators: c.Endpoints(), DialOptions: c.DialOptions(), Hooks: hooks})
		},
		Meter: func(ctx context.Context) (bench.Cost, error) { return bench.MeterOf(c.Survey(ctx)) },
	}
	newest, err := bench.YCSBOf("d")
	require.NoError(t, err)
	scans, err := bench.YCSBOf("e")
	require.NoError(t, err)
	for _, options := range []bench.Options{
		{Kind: bench.Transaction, Shards: 1, Theta: 0.9},
		{Kind: bench.Transaction, Shards: 2, Theta: 1.2, Clerks: 2},
		{Kind: bench.Put, WarmUp: 100 * time.Millisecond},
		{Kind: bench.Get, Rate: 200},
		{Kind: bench.Counter, Keys: 1},
		{Kind: bench.Add, Keys: 2},
		{Kind: bench.Transfer, Shards: 2, Theta: 0.9},
		{Kind: bench.Transfer, Shards: 2, Keys: 16, Bounded: true},
		{Kind: bench.Append, Theta: 0.9},
		{Kind: bench.Queue, Clerks: 2},
		{Kind: bench.Retwis, Theta: 0.6},
		{Kind: bench.RunYCSB, YCSB: &newest},
		{Kind: bench.RunYCSB, YCSB: &scans},
	} {
		testutil.Step(t, string(options.Kind), func(t *testing.T) {
			options.Callers, options.Duration = testutil.Size(3, 8), 300*time.Millisecond
			if options.Keys == 0 {
				options.Keys = 64
			}
			seconds := 0
			options.Progress = func(second bench.Second) {
				seconds++
				aborted(txn.Verdict{Reason: txn.ConditionFailed}) // wait queues may prevent all real aborts
				require.Positive(t, second.Commits)
			}
			result, err := bench.Run(t.Context(), target, options)
			require.NoError(t, err)
			require.Equal(t, "SERIALIZABLE", result.Verdict)
			require.Positive(t, result.Commits)
			require.Greater(t, result.Recorded, int(result.Commits))
			require.Positive(t, result.FramesPerCommit)
			require.Equal(t, 1, seconds)
			require.Equal(t, result.Commits, sum(result.Series.Commits))
			require.Len(t, result.Series.Commits, 3)
			require.Equal(t, result.Max, result.Latency[len(result.Latency)-1].Took)
			requireFiguresOfTheKind(t, options, result)
			count, err := bench.Count(t.Context(), target, result.Options)
			require.NoError(t, err)
			require.GreaterOrEqual(t, count, min(result.Options.Keys, result.Options.Names()))
			require.NoError(t, bench.Delete(t.Context(), target, result.Options))
			count, err = bench.Count(t.Context(), target, result.Options)
			require.NoError(t, err)
			require.Zero(t, count)
		})
	}
}

func requireFiguresOfTheKind(t *testing.T, options bench.Options, result *bench.Result) {
	t.Helper()
	if options.Kind == bench.Transaction {
		require.EqualValues(t, 1, result.Aborts[txn.ConditionFailed.String()])
		require.Positive(t, result.FsyncsPerCommit)
	}
	if options.Kind == bench.Retwis {
		require.Len(t, result.Types, 4)
		require.Equal(t, result.Commits, commitsOfTypes(result))
	}
	if options.Kind == bench.RunYCSB {
		require.Equal(t, result.Commits, commitsOfTypes(result))
	}
	if options.Kind == bench.Counter {
		require.EqualValues(t, 1, result.HottestKey)
	}
	if options.Rate > 0 { // those that were due during a pause of the machine follow it; without a rate there are thousands
		require.Positive(t, result.Commits)
		require.Less(t, result.CommitsPerSecond, 4*options.Rate)
	}
}

func TestRecordMaxEndsARun(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		target := bench.TargetOf(c.ClerkOptions(), nil)
		target.Meter = func(context.Context) (bench.Cost, error) { return bench.Cost{}, nil }
		target.Memory = func() map[string]uint64 { return map[string]uint64{"node": 7} }
		result, err := bench.Run(t.Context(), target, bench.Options{Callers: 2, Keys: 64, Rate: 100, Duration: time.Minute, RecordMax: 20})
		require.NoError(t, err)
		require.Equal(t, "the limit of recorded transactions was reached", result.EndedEarly)
		require.Less(t, result.Seconds, 60.0)
		require.EqualValues(t, 7, result.PeakRSS)
	})
}

// If a replica is unreachable at the end, the cost per commit is missing, but the history is still verified.
func TestUnreachableReplicaLeavesTheCostUnmeasured(t *testing.T) {
	clustertest.Run(t, cluster.Options{
		Coordinators: 1, Shards: 1, Replicas: 3,
	}, func(t *testing.T, c *cluster.Cluster) {
		asked := 0
		target := bench.TargetOf(c.ClerkOptions(), nil)
		target.Meter = func(ctx context.Context) (bench.Cost, error) {
			if asked++; asked == 2 {
				require.NoError(t, c.Kill(1, 3))
			}
			return bench.MeterOf(c.Survey(ctx))
		}
		result, err := bench.Run(t.Context(), target,
			bench.Options{Callers: 2, Keys: 64, Duration: 200 * time.Millisecond})
		require.NoError(t, err)
		require.Equal(t, bench.Serializable, result.Verdict)
		require.Contains(t, result.Unmeasured, "replica 3 of group 1")
		require.Zero(t, result.FsyncsPerCommit)
	})
}

func commitsOfTypes(result *bench.Result) (all uint64) {
	for _, stats := range result.Types {
		all += stats.Commits
	}
	return all
}

func sum(counts []uint64) (all uint64) {
	for _, count := range counts {
		all += count
	}
	return all
}
