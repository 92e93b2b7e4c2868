package bench_test

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// runInTurns runs two loads in one cluster.
func runInTurns(t *testing.T, c *cluster.Cluster, loads [2]bench.Options) (results [2]*bench.Result, errs [2]error) {
	target := targetOf(c)
	target.Memory = func() map[string]uint64 { return map[string]uint64{"node": 7} }
	_, errs = alternate.Together(t.Context(), 1, func(ctx context.Context, side int) (err error) {
		results[side], err = bench.Run(ctx, target, loads[side])
		return err
	})
	return results, errs
}

// viewer is a workload whose views call a function.
type viewer struct {
	stubWorkload
	view func() error
}

func (w viewer) Next(int, *rand.Rand) bench.Operation {
	return bench.Operation{Name: "view", View: func(context.Context, *clerk.Snapshot) error { return w.view() }}
}

func viewerLoad(prefix string, violation error, view func() error) bench.Options {
	return bench.Options{
		Kind: "viewer", Prefix: prefix, Callers: 1, Duration: time.Millisecond,
		Workload: func(bench.Options) (bench.Workload, error) {
			return viewer{stubWorkload{key: prefix + "/a", violation: violation}, view}, nil
		},
	}
}

// The machine's speed swings by 30 % either way in 12 seconds, and the first call after a rest is slow.
func TestRunsInTurnsHaveTheTrueRatioAndNoColdCalls(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		began := time.Now()
		var active atomic.Int64
		var loads [2]bench.Options
		for side, prefix := range []string{"fast", "slow"} {
			loads[side] = viewerLoad(prefix, nil, func() error {
				if active.Swap(int64(side)) != int64(side) {
					time.Sleep(100 * time.Millisecond)
				}
				drift := 1 + 0.3*math.Sin(2*math.Pi*time.Since(began).Seconds()/12)
				time.Sleep(time.Duration(float64(side+1) * drift * float64(10*time.Millisecond)))
				return nil
			})
			loads[side].Duration = 4 * time.Second
		}
		results, errs := runInTurns(t, c, loads)
		require.NoError(t, errors.Join(errs[:]...))
		asleep := func(r *bench.Result) float64 { return 1/r.CommitsPerSecond - r.Time.Timestamp.Seconds() }
		require.InEpsilon(t, 2, asleep(results[1])/asleep(results[0]), 0.05)
		for _, result := range results {
			require.Less(t, result.Max, 30*time.Millisecond)
			require.Equal(t, result.Commits, result.Sample.Finished)
			require.Equal(t, result.Commits, sum(result.Series.Commits))
			require.Equal(t, result.Commits, commitsOfTypes(result))
			require.NotContains(t, result.Series.Commits[:len(result.Series.Commits)-1], uint64(0), "a rest is no interval")
			require.NotContains(t, result.Series.RSS["node"], uint64(0))
			requireLittlesLaw(t, result)
		}
	})
}

func TestRunsInTurnsAreVerified(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		layout := unreplicated()
		layout.Backend = backend
		clustertest.Run(t, layout, func(t *testing.T, c *cluster.Cluster) {
			load := bench.Options{Callers: 4, Keys: 64, Shards: 2, Think: 20 * time.Millisecond, Duration: time.Millisecond}
			results, errs := runInTurns(t, c, [2]bench.Options{load, load})
			require.NoError(t, errors.Join(errs[:]...))
			for _, result := range results {
				require.Equal(t, bench.Serializable, result.Verdict)
				require.Greater(t, result.Recorded, int(result.Commits), "the untimed operations are checked too")
			}

			pause := func(err error) func() error {
				return func() error {
					time.Sleep(time.Millisecond)
					return err
				}
			}
			violating, failing := viewerLoad("a", io.EOF, pause(nil)), viewerLoad("b", nil, pause(io.EOF))
			_, errs = runInTurns(t, c, [2]bench.Options{violating, failing})
			require.ErrorIs(t, errs[0], bench.ErrNotSerializable)
			require.ErrorIs(t, errs[1], bench.ErrVoid)

			limited := load
			limited.RecordMax = 10
			results, errs = runInTurns(t, c, [2]bench.Options{load, limited})
			require.ErrorIs(t, errs[0], bench.ErrVoid)
			require.ErrorIs(t, errs[1], bench.ErrVoid)
			require.Contains(t, results[1].EndedEarly, "the limit of recorded transactions")
		})
	}
}

// Without its failures, the checker would take the write of a canceled commit for a violation.
func TestTurnThatEndsEarlyKeepsItsFailures(t *testing.T) {
	clustertest.Run(t, unreplicated(), func(t *testing.T, c *cluster.Cluster) {
		var calls atomic.Int64
		limited := viewerLoad("a", nil, func() error {
			time.Sleep(time.Millisecond)
			if calls.Add(1) == 1 {
				return clerk.ErrUpgrade // ends the run
			}
			return nil
		})
		other := viewerLoad("b", nil, func() error {
			time.Sleep(time.Millisecond)
			return nil
		})
		results, errs := runInTurns(t, c, [2]bench.Options{limited, other})
		require.NotEmpty(t, results[0].EndedEarly)
		require.EqualValues(t, 1, results[0].Failures)
		require.ErrorIs(t, errs[0], clerk.ErrUpgrade)
	})
}
