package bench

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

func TestStalenessIsValidated(t *testing.T) {
	for want, options := range map[string]Options{
		"requires read-only operations": {Staleness: new(time.Second)},
		"-1s, need 0s to 1m0s":          {Kind: Get, Staleness: new(-time.Second)},
		"1h0m0s, need 0s to 1m0s":       {Kind: Get, Staleness: new(time.Hour)},
		"requires a staleness":          {Kind: Get, ReadDeadline: time.Second},
		"read deadline: -1s":            {Kind: Get, Staleness: new(time.Second), ReadDeadline: -time.Second},
	} {
		require.ErrorIs(t, options.Validate(), ErrOptions)
		require.ErrorContains(t, options.Validate(), want)
	}
}

// A key is written at timestamps 10 and 20, five seconds and one second before a read with a staleness of three seconds.
func TestVerifierChecksStaleReads(t *testing.T) {
	for name, c := range map[string]struct {
		at, version txn.Timestamp
		want        string
	}{
		"within the bound":         {15, 10, ""},
		"wrong for its timestamp":  {25, 10, "it missed a write"},
		"older than the staleness": {5, 0, "it had ended before the other began"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				history := NewRecorder(100).history
				v := newVerifier(history, 1)
				v.staleness = 3 * time.Second
				for i, pause := range []time.Duration{4 * time.Second, time.Second} {
					now := history.Clock(time.Now())
					history.Add(check.Transaction{TS: txn.Timestamp(10 + 10*i), Start: now, End: now, Writes: []check.Write{{OID: "a"}}})
					time.Sleep(pause)
					require.NoError(t, v.step())
				}
				began := time.Now()
				v.enter(0, began)
				time.Sleep(time.Minute)
				require.NoError(t, v.step())
				history.Viewed(clerk.Viewed{
					Timestamp: c.at, Began: began.Add(-v.staleness), Answered: time.Now(),
					Reads: []clerk.Read{{OID: "a", Version: c.version, Value: clerk.Value{Present: c.version > 0}}},
				})
				if err := v.finish(); c.want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, c.want)
				}
			})
		})
	}
}

func TestStaleRuns(t *testing.T) {
	scans, err := YCSBOf("e")
	require.NoError(t, err)
	scans.Records, scans.ScanMax = 64, 5
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3}, func(t *testing.T, c *cluster.Cluster) {
		for _, options := range []Options{{Kind: Get}, {Kind: Transaction, Reads: 2}, {Kind: Retwis}, {Kind: RunYCSB, YCSB: &scans}} {
			testutil.Step(t, string(options.Kind), func(t *testing.T) {
				options.Staleness, options.ReadDeadline = new(500*time.Millisecond), time.Hour
				options.Callers, options.Keys, options.Rate, options.Operations, options.Duration = 4, 64, 100, 40, time.Minute
				var stale atomic.Uint64
				result, err := Run(t.Context(), Target{
					Dial: func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
						access := c.ClerkOptions()
						access.Hooks = hooks
						access.Hooks.Viewed = func(v clerk.Viewed) {
							if v.Answered.Sub(v.Began) >= *options.Staleness {
								stale.Add(1)
							}
							hooks.Viewed(v)
						}
						return clerk.Dial(ctx, access)
					},
					Meter: func(context.Context) (Cost, error) { return Cost{}, nil },
				}, options)
				require.NoError(t, err)
				require.Positive(t, result.Reads.Served)
				require.Zero(t, result.Reads.Failed)
				require.GreaterOrEqual(t, stale.Load(), result.Reads.Served)
			})
		}
	})
}

func TestReadStatsCoverTheMeasurement(t *testing.T) {
	line, began := newTimeline(time.Second), time.Now()
	line.readDone(began, began, true) // during the warm-up
	line.begin(began)
	line.readDone(began, began.Add(time.Millisecond), true)
	line.end(began.Add(time.Second))
	line.readDone(began, began.Add(2*time.Second), false)
	stats := line.readStats()
	require.Equal(t, []uint64{1, 1}, []uint64{stats.Served, stats.Failed})
	require.InEpsilon(t, 2, stats.Max.Seconds(), 0.01)
}
