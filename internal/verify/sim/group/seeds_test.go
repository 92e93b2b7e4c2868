package group

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// traceReplay prints the events of the seed that is replayed with -v.
func traceReplay(options Options) {
	if search.Replaying() && testing.Verbose() {
		options.Seed, options.Trace = search.First(), os.Stdout
		Run(options)
	}
}

// runSeeds runs the selected seeds, requires that they pass, and returns their totals.
func runSeeds(t *testing.T, sampleSize uint64, options Options) (totals *Totals) {
	traceReplay(options)
	search.Range(t, sampleSize, func(ctx context.Context, first, count uint64) uint64 {
		totals = Batch{Options: options, Start: first, Count: count}.Run(ctx)
		for _, report := range totals.Failures {
			t.Errorf("seed %d: %v\n%s", report.Seed, report.Violation, search.Command(t, report.Seed))
		}
		require.Empty(t, totals.TwoWays, "these seeds are not deterministic")
		require.Zero(t, len(totals.Failures), "failed seeds")
		return totals.Seeds
	})
	return totals
}

// TestSeeds runs the seeds of `viewline sim vr`, which can also reduce a failure.
func TestSeeds(t *testing.T) {
	began := time.Now()
	totals := runSeeds(t, testutil.Size[uint64](200, 5_000), Options{})
	took := time.Since(began)
	seeds := float64(max(totals.Seeds, 1))
	t.Logf("%d seeds in %.1f s (%.0f a second): %.1f committed, %.1f view changes, %.0f events a seed; healed in at most %d ticks",
		totals.Seeds, took.Seconds(), seeds/took.Seconds(), float64(totals.Committed)/seeds, float64(totals.ViewChanges)/seeds,
		float64(totals.Events)/seeds, totals.HealTicksMax)
	var table strings.Builder
	require.NoError(t, totals.Coverage.WriteTable(&table, totals.Seeds))
	t.Log("\n" + table.String())
	if totals.Seeds < 10_000 {
		return // too few for the rare events, and for averages
	}
	missing := slices.DeleteFunc(totals.Coverage.Missing(), func(e Event) bool { return e >= EventStayedStopped && e <= EventForceLostNothing })
	require.Empty(t, missing, "these never happened")
	require.GreaterOrEqual(t, totals.Committed, 20*totals.Seeds, "too little is committed for the checks to mean much")
	require.GreaterOrEqual(t, totals.ViewChanges, 2*totals.Seeds)
}

// If more than f replicas lose acknowledged operations at once, the group may become permanently unavailable. It stays
// safe, and does not continue as if nothing were missing. After a forced restart it continues, and loses nothing that
// is on the disk of a chosen replica.
func TestGroupStaysSafeBeyondFFailures(t *testing.T) {
	count := testutil.Size[uint64](200, 1000)
	totals := runSeeds(t, count, Options{Durability: ChoiceLossy, BeyondF: true})
	if search.Requested() {
		return
	}
	stopped := totals.Coverage[EventStayedStopped]
	forced, lost := totals.Coverage[EventForced], totals.Coverage[EventForceLost]
	t.Logf("%d of %d groups stayed stopped; %d were forced, %d of them lost something", stopped, totals.Seeds, forced, lost)
	require.Greater(t, forced, stopped/3)
	require.NotZero(t, lost)
	require.NotZero(t, totals.Coverage[EventForceLostNothing])
	t.Logf("%d of them with a witness, of which %d had to start with nothing", totals.Coverage[EventForcedWithWitness], totals.Coverage[EventForceDiscarded])
	require.NotZero(t, totals.Coverage[EventForcedWithWitness])
	require.Greater(t, stopped, count/20)
	require.Less(t, stopped, count)
}

func BenchmarkSeed(b *testing.B) {
	b.ReportAllocs()
	var runner Runner
	for i := range b.N {
		if report := runner.Run(Options{Seed: uint64(i + 1)}); report.Violation != nil {
			b.Fatal(report.Violation)
		}
	}
}
