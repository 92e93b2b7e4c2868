package bench_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// requirePartsAddUp checks the parts of the time against the mean, which the callers measure independently.
func requirePartsAddUp(t *testing.T, b *bench.Breakdown) {
	t.Helper()
	var parts time.Duration
	for _, part := range b.Parts() {
		parts += part
	}
	require.InEpsilon(t, b.Mean, parts, 0.01, "%+v", b)
}

// requireLittlesLaw checks that the mean latency of a closed loop is its callers divided by its throughput.
func requireLittlesLaw(t *testing.T, result *bench.Result) {
	t.Helper()
	callers := result.Options.Callers * max(result.Options.Clients, 1)
	require.InEpsilon(t, float64(callers)/result.CommitsPerSecond, result.Time.Mean.Seconds(), 0.05)
	requirePartsAddUp(t, result.Time)
}

// closedLoop is a drawn run. Its shard is paused for the outage, which starts at outageAt after the load.
type closedLoop struct {
	backend          string
	options          bench.Options
	outageAt, outage time.Duration
}

// drawClosedLoop has every combination of a mode, a backend, a warm-up and a trouble in 60 consecutive seeds.
func drawClosedLoop(seed uint64) closedLoop {
	random := rand.New(rand.NewPCG(seed, 0))
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(random.Int64N(int64(most-least))).Truncate(time.Millisecond)
	}
	modes := concurrencies(benchmode.All())
	mode := modes[seed%uint64(len(modes))]
	loop := closedLoop{backend: []string{cluster.BackendVR, cluster.BackendRaft}[seed%2], options: bench.Options{
		Kind: bench.Counter, Keys: 1 + random.IntN(2), Concurrency: mode, Callers: 2 + random.IntN(7), Seed: seed,
		Think: between(20*time.Millisecond, 60*time.Millisecond), Backoff: between(10*time.Millisecond, 50*time.Millisecond),
		Duration: between(1500*time.Millisecond, 2500*time.Millisecond),
	}}
	o := &loop.options
	if random.IntN(2) == 0 {
		o.Kind, o.Keys, o.Theta, o.AnyShards = bench.Transfer, 16, 1.2, true
	}
	if seed/2%2 == 0 {
		o.WarmUp = between(time.Second, 3*time.Second)
	}
	switch seed % 3 {
	case 1:
		o.Stall, o.StallFraction = between(200*time.Millisecond, 600*time.Millisecond), 0.05
	case 2: // it may cross either end of the measurement
		loop.outage = between(200*time.Millisecond, 700*time.Millisecond)
		loop.outageAt = between(max(o.WarmUp-loop.outage, 100*time.Millisecond), o.WarmUp+o.Duration)
		o.Faults = []bench.Fault{{Action: "heal", Group: 1}} // a run with a fault may lose locks
	}
	return loop
}

func (l closedLoop) run(t *testing.T, c *cluster.Cluster) *bench.Result {
	target := targetOf(c)
	target.Inflict = func(_ context.Context, fault bench.Fault) (bench.Fault, error) { return fault, nil }
	var outage sync.WaitGroup
	defer outage.Wait()
	if l.outage > 0 {
		outage.Go(func() {
			time.Sleep(l.outageAt)
			assert.NoError(t, c.Pause(1, 1))
			time.Sleep(l.outage)
			assert.NoError(t, c.Resume(1, 1))
		})
	}
	result, err := bench.Run(t.Context(), target, l.options)
	require.NoError(t, err)
	return result
}

func TestClosedLoopsObeyLittlesLaw(t *testing.T) {
	for seed := range testutil.Size[uint64](6, 120) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			loop := drawClosedLoop(seed)
			t.Logf("%+v", loop)
			layout := cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Backend: loop.backend}
			clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
				result := loop.run(t, c)
				requireLittlesLaw(t, result)
				require.Equal(t, result.Commits, result.Sample.Finished)
				require.LessOrEqual(t, result.Sample.Unfinished, uint64(loop.options.Callers))
				if result.Starved > 0 {
					require.GreaterOrEqual(t, result.Max, loop.options.Duration)
				}
			})
		})
	}
}

// sleepers is a workload whose calls only sleep. Caller 0 makes views of the type "slow", and the others of "fast".
type sleepers struct {
	stubWorkload
	slow, fast time.Duration
}

func (w sleepers) Next(caller int, _ *rand.Rand) bench.Operation {
	name, took := "fast", w.fast
	if caller == 0 {
		name, took = "slow", w.slow
	}
	return bench.Operation{Name: name, View: func(context.Context, *clerk.Snapshot) error {
		time.Sleep(took)
		return nil
	}}
}

// withSleepers returns options with that workload.
func withSleepers(options bench.Options, slow, fast time.Duration) bench.Options {
	options.Kind, options.Prefix = "sleepers", "shared"
	options.Workload = func(bench.Options) (bench.Workload, error) {
		return sleepers{stubWorkload{key: "shared/a"}, slow, fast}, nil
	}
	return options
}

func runOnBothBackends(t *testing.T, options bench.Options, check func(*testing.T, *bench.Result)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			layout := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Backend: backend}
			clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
				result, err := bench.Run(t.Context(), targetOf(c), options)
				require.NoError(t, err)
				check(t, result)
			})
		})
	}
}

// requireSlowCall checks that the figures of all calls, of their type and of the reads have a call of this length.
func requireSlowCall(t *testing.T, result *bench.Result, took time.Duration, isLowerBound bool) {
	t.Helper()
	require.Len(t, result.Types, 2)
	slow := result.Types[1]
	for _, longest := range []time.Duration{result.Max, result.P99, slow.Max, result.Reads.Max, result.Reads.P99} {
		require.InEpsilon(t, took, longest, 0.01)
	}
	for _, sample := range []*bench.Sample{result.Sample, slow.Sample, result.Reads.Sample} {
		require.Equal(t, isLowerBound, sample.MaxIsLowerBound)
		require.Equal(t, isLowerBound, sample.P99IsLowerBound)
	}
	require.False(t, result.Sample.P50IsLowerBound)
	require.Positive(t, result.Reads.Failed)
}

func TestCallThatSpansTheMeasurementCounts(t *testing.T) {
	options := bench.Options{Callers: 2, WarmUp: time.Second, Duration: time.Second, Staleness: new(time.Duration(0))}
	runOnBothBackends(t, withSleepers(options, 3*time.Second, 50*time.Millisecond), func(t *testing.T, r *bench.Result) {
		requireSlowCall(t, r, 3*time.Second, true)
		requireLittlesLaw(t, r)
		require.Equal(t, 0.5, r.Starved)
		require.False(t, r.Sample.SupportsP99())
	})
}

// The second slow call is unfinished. It is not longer than the first, so the maximum is exact.
func TestCallFromTheWarmUpCounts(t *testing.T) {
	options := bench.Options{Callers: 2, WarmUp: time.Second, Duration: time.Second, Staleness: new(time.Duration(0))}
	const slow = 1500 * time.Millisecond
	runOnBothBackends(t, withSleepers(options, slow, 50*time.Millisecond), func(t *testing.T, r *bench.Result) {
		requireSlowCall(t, r, slow, false)
		requireLittlesLaw(t, r)
		require.Equal(t, &bench.Sample{Finished: 1, Unfinished: 1}, r.Types[1].Sample)
		require.Zero(t, r.Starved)
	})
}

// One caller serves 10 of 40 calls a second. A call that is due at time x would wait for 3x, and x averages 2 s.
func TestBacklogOfARateCounts(t *testing.T) {
	options := bench.Options{Callers: 1, Rate: 40, WarmUp: 1050 * time.Millisecond, Duration: 1900 * time.Millisecond}
	runOnBothBackends(t, withSleepers(options, 98*time.Millisecond, 0), func(t *testing.T, r *bench.Result) {
		require.InEpsilon(t, 6*time.Second, r.Time.Mean, 0.05)
		requirePartsAddUp(t, r.Time)
		require.InDelta(t, 89, r.Sample.Unfinished, 2)
		require.True(t, r.Sample.P50IsLowerBound)
	})
}

// One caller serves 10 of 14 calls a second, so most calls finish, and the unfinished ones are younger than those.
func TestSmallBacklogMakesEveryFigureALowerBound(t *testing.T) {
	options := bench.Options{Callers: 1, Rate: 14, Duration: 3 * time.Second, Staleness: new(time.Duration(0))}
	runOnBothBackends(t, withSleepers(options, 98*time.Millisecond, 0), func(t *testing.T, r *bench.Result) {
		require.Greater(t, r.Sample.Finished, r.Sample.Unfinished)
		for _, sample := range []*bench.Sample{r.Sample, r.Reads.Sample, r.Types[0].Sample} {
			require.True(t, sample.P50IsLowerBound)
		}
	})
}

// The caller is still working on the calls of the warm-up when the measurement ends.
func TestBacklogWithADeadlineIsDropped(t *testing.T) {
	options := bench.Options{Callers: 1, Rate: 40, Deadline: time.Minute, WarmUp: time.Second, Duration: time.Second}
	runOnBothBackends(t, withSleepers(options, 98*time.Millisecond, 0), func(t *testing.T, r *bench.Result) {
		require.Equal(t, &bench.CallStats{Offered: 40, Dropped: 40}, r.Calls)
	})
}

func TestIdleCallersAreNotStarved(t *testing.T) {
	options := bench.Options{Callers: 16, Rate: 4, Duration: time.Second}
	const took = 300 * time.Millisecond
	runOnBothBackends(t, withSleepers(options, took, took), func(t *testing.T, r *bench.Result) {
		require.Equal(t, &bench.Sample{Finished: 3, Unfinished: 1}, r.Sample)
		require.Zero(t, r.Starved)
	})
}

// The first call of an offered load has caller 0.
func TestOfferedCallFromTheWarmUpCounts(t *testing.T) {
	options := bench.Options{
		Offered: 40, Deadline: 5 * time.Second, WarmUp: time.Second, Duration: time.Second, Staleness: new(time.Duration(0)),
	}
	runOnBothBackends(t, withSleepers(options, 3*time.Second, 8*time.Millisecond), func(t *testing.T, r *bench.Result) {
		requireSlowCall(t, r, 3*time.Second, true)
		want := 10*time.Millisecond + time.Second/time.Duration(r.Commits)
		require.InEpsilon(t, want, r.Time.Mean, 0.05)
		requirePartsAddUp(t, r.Time)
		require.Zero(t, r.Starved)
	})
}

// Only the first call is late.
func TestLateCallFromTheWarmUpCounts(t *testing.T) {
	var calls atomic.Int64
	stub := stubWorkload{key: "p/a", operation: bench.Operation{View: func(context.Context, *clerk.Snapshot) error {
		if calls.Add(1) == 1 {
			time.Sleep(1500 * time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond)
		return nil
	}}}
	options := bench.Options{
		Kind: "stub", Prefix: "p", Workload: stub.create,
		Callers: 1, Deadline: time.Second, WarmUp: time.Second, Duration: time.Second,
	}
	runOnBothBackends(t, options, func(t *testing.T, r *bench.Result) {
		calls.Store(0)
		require.Equal(t, &bench.CallStats{InTime: r.Commits, Late: 1, Offered: r.Commits + 1}, r.Calls)
	})
}

func TestCallerWithOnlyLateCallsIsStarved(t *testing.T) {
	options := bench.Options{Callers: 2, Deadline: time.Second, WarmUp: time.Second, Duration: time.Second}
	options = withSleepers(options, 1500*time.Millisecond, 50*time.Millisecond)
	runOnBothBackends(t, options, func(t *testing.T, r *bench.Result) {
		require.InEpsilon(t, 2/float64(r.Calls.Offered), r.Time.Mean.Seconds(), 0.01)
		requirePartsAddUp(t, r.Time)
		require.Equal(t, 0.5, r.Starved)
	})
}

// One of three clients has only the slow caller, so none of its calls ends during the measurement.
func TestMergeCountsAStarvedClient(t *testing.T) {
	options := withSleepers(bench.Options{
		Clients: 3, Callers: 1, WarmUp: time.Second, Duration: 2 * time.Second, Staleness: new(time.Duration(0)),
	}, 4*time.Second, 100*time.Millisecond)
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		require.NoError(t, bench.Load(t.Context(), targetOf(c), options))
		result, err := merge(t, runClients(t, c, options)...)
		require.NoError(t, err)
		requireSlowCall(t, result, 4*time.Second, true)
		require.InEpsilon(t, 3*2/float64(result.Commits), result.Time.Mean.Seconds(), 0.01)
		requirePartsAddUp(t, result.Time)
		require.InDelta(t, 1.0/3, result.Starved, 1e-9)
		require.Equal(t, result.Commits, result.Sample.Finished)
	})
}

// A caller that keeps losing reaches the limit, which is 3 s by default.
func TestBackoffLimitBoundsThePauses(t *testing.T) {
	options := bench.Options{
		Kind: bench.Counter, Concurrency: bench.OCC, Callers: 4, Think: 20 * time.Millisecond, Duration: 2 * time.Second,
		Backoff: 30 * time.Millisecond, BackoffLimit: 40 * time.Millisecond,
	}
	runOnBothBackends(t, options, func(t *testing.T, r *bench.Result) {
		pause := r.Time.Backoff.Seconds() / r.AbortsPerCommit
		require.InDelta(t, 0.02, pause, 0.005, "a pause is random below its limit")
	})
}

func TestBackoffLimitIsValidated(t *testing.T) {
	require.NoError(t, bench.Options{Backoff: time.Second, BackoffLimit: time.Second}.Validate())
	for message, options := range map[string]bench.Options{
		"backoff limit: -1, need 0 to 10":            {BackoffLimit: -time.Second},
		"backoff limit: 11, need 0 to 10":            {BackoffLimit: 11 * time.Second},
		"backoff: 1, need 0 to 0.1":                  {Backoff: time.Second},
		"limit of 10ms is below the backoff of 30ms": {Backoff: 30 * time.Millisecond, BackoffLimit: 10 * time.Millisecond},
		"limit of 500µs is below the backoff of 1ms": {BackoffLimit: 500 * time.Microsecond},
	} {
		require.ErrorIs(t, options.Validate(), bench.ErrOptions, message)
		require.ErrorContains(t, options.Validate(), message)
	}
}
