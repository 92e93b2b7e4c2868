package bench_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func requireAllCounted(t *testing.T, calls *bench.CallStats) {
	t.Helper()
	require.Equal(t, calls.Offered, calls.InTime+calls.Refused+calls.Late+calls.Unknown+calls.Dropped)
}

func TestOverloadIsAResult(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
			result, err := bench.Run(t.Context(), targetOf(c), bench.Options{
				Kind: bench.Counter, Callers: 1, Think: 10 * time.Millisecond,
				Offered: 300, Deadline: 100 * time.Millisecond, Duration: time.Second,
			})
			require.NoError(t, err)
			requireAllCounted(t, result.Calls)
			require.InDelta(t, 300, result.Calls.Offered, 60, "Callers does not limit the load")
			require.LessOrEqual(t, result.CommitsPerSecond, 100.0)
			require.Greater(t, result.Calls.Late+result.Calls.Refused+result.Calls.Unknown, uint64(100))
			require.LessOrEqual(t, result.Max, 101*time.Millisecond)
			unfinished := int64(result.Calls.Offered) - result.Time.Operations
			require.GreaterOrEqual(t, unfinished, int64(result.Sample.Unfinished))
			require.Less(t, unfinished, int64(60), "only the calls of the last deadline can end after the measurement")
			require.Zero(t, result.Time.Overdue, "in virtual time, every call starts when it is due")
		})
	}
}

// Some deadlines end during a commit. The history and the invariant hold only if those commits count.
func TestUnknownOutcomesAreResolved(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for backend, options := range map[string]bench.Options{
		cluster.BackendVR:   {Kind: bench.Counter, Keys: 20},
		cluster.BackendRaft: smallBank(),
	} {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
			options.Offered, options.Deadline, options.Duration = 200, 3500*time.Microsecond, time.Second
			result, err := bench.Run(t.Context(), targetOf(c), options)
			require.NoError(t, err)
			requireAllCounted(t, result.Calls)
			require.Positive(t, result.Calls.UnknownCommitted)
		})
	}
}

func TestCallsAreCountedByTheirEnd(t *testing.T) {
	sleeps := func(d time.Duration) func(context.Context) error {
		return func(context.Context) error { time.Sleep(d); return nil }
	}
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		for name, test := range map[string]struct {
			function func(context.Context) error
			want     func(bench.CallStats) uint64 // must be most of the calls; nil if the run is void
		}{
			"in time": {sleeps(0), func(s bench.CallStats) uint64 { return s.InTime }},
			"late":    {sleeps(20 * time.Millisecond), func(s bench.CallStats) uint64 { return s.Late }},
			"dropped": {sleeps(time.Second), func(s bench.CallStats) uint64 { return s.Dropped }},
			"refused": {
				func(context.Context) error { return fmt.Errorf("%w: %w", clerk.ErrUnavailable, clerk.ErrOverloaded) },
				func(s bench.CallStats) uint64 { return s.Refused },
			},
			"another error":       {func(context.Context) error { return clerk.ErrDenied }, nil},
			"a timeout too early": {func(context.Context) error { return context.DeadlineExceeded }, nil},
		} {
			testutil.Step(t, name, func(t *testing.T) {
				stub := stubWorkload{key: "p/a", operation: bench.Operation{Update: func(ctx context.Context, _ *clerk.Txn) (int64, error) {
					return 0, test.function(ctx)
				}}}
				result, err := bench.Run(t.Context(), targetOf(c), bench.Options{
					Kind: "stub", Prefix: "p", Workload: stub.create,
					Offered: 2000, Deadline: 10 * time.Millisecond, Duration: 400 * time.Millisecond,
				})
				if test.want == nil {
					require.ErrorIs(t, err, bench.ErrVoid)
					return
				}
				require.NoError(t, err)
				requireAllCounted(t, result.Calls)
				require.Greater(t, test.want(*result.Calls), result.Calls.Offered/2)
			})
		}
	})
}

func TestShapeOfATransaction(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		const roundTrip = 2 * memnet.DefaultLatency
		var reads, writes, shards atomic.Int64
		target := targetOf(c)
		dial, locator := target.Dial, clustertest.Clerk(t, c)
		target.Dial = func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
			record := hooks.Committed
			hooks.Committed = func(commit clerk.Committed) {
				record(commit)
				if len(commit.Reads) > 0 {
					reads.Add(int64(len(commit.Reads)))
					writes.Add(int64(len(commit.Writes)))
					shards.Or(1 << (locator.ShardOf(commit.Reads[0].OID) + locator.ShardOf(commit.Reads[1].OID)))
				}
			}
			return dial(ctx, hooks)
		}
		result, err := bench.Run(t.Context(), target, bench.Options{
			Keys: 64, Callers: 1, Operations: 40, Duration: time.Minute, Reads: 8, WriteFraction: 0.25, Sequential: true,
			AnyShards: true, Think: 5 * time.Millisecond, Stall: 100 * time.Millisecond, StallFraction: 0.5,
		})
		require.NoError(t, err)
		require.InDelta(t, 0.25, float64(writes.Load())/float64(reads.Load()), 0.1)
		require.EqualValues(t, 1<<2|1<<3|1<<4, shards.Load(), "two keys are on shards 1 and 1, 1 and 2, or 2 and 2")
		require.GreaterOrEqual(t, result.Time.Reads, 8*roundTrip)
		require.InDelta(t, 55*time.Millisecond, result.Time.Function, float64(20*time.Millisecond))
	})
}

func TestContradictoryOptions(t *testing.T) {
	for message, options := range map[string]bench.Options{
		"replaces the writes":          {Reads: 2, Writes: 1, WriteFraction: 0.5},
		"fraction: 2, need 0 to 1":     {WriteFraction: 2},
		"read-only fraction: -1":       {ReadOnlyFraction: -1},
		"fraction requires kind txn":   {Kind: bench.Put, ReadOnlyFraction: 1},
		"with 1 or more reads":         {Writes: 1, ReadOnlyFraction: 0.5},
		"adds require kind transfer":   {Bounded: true},
		"adds cannot be combined with": {Kind: bench.Transfer, Bounded: true, Sequential: true},
		"reads in sequence require":    {Kind: bench.Put, Sequential: true},
		"combined with a staleness":    {Reads: 2, Sequential: true, Staleness: new(time.Second)},
		"any shards require":           {Kind: bench.Counter, AnyShards: true},
		"combined with a spread":       {AnyShards: true, Shards: 2},
		"both a length and a fraction": {Stall: time.Second},
		"have no think time":           {Kind: bench.Get, Think: time.Second},
		"think time: -1":               {Think: -time.Second},
		"combined with a rate":         {Offered: 1, Rate: 1},
		"offered load: -1":             {Offered: -1},
		"needs a duration":             {Offered: 1, Operations: 1},
		"deadline: -1":                 {Offered: 1, Deadline: -time.Second},
		"kind queue supports neither":  {Kind: bench.Queue, Offered: 1},
	} {
		require.ErrorIs(t, options.Validate(), bench.ErrOptions, message)
		require.ErrorContains(t, options.Validate(), message)
	}
}
