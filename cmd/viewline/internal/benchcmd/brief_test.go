package benchcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
)

func TestBriefOutput(t *testing.T) {
	var text strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
	require.NoError(t, a.writeAllRuns(&benchFlags{}, []*bench.Result{{
		Options: bench.Options{}.WithDefaults(), CommitsPerSecond: 1000, Verdict: bench.Serializable,
		Time: &bench.Breakdown{Mean: 10, Queues: 7, Commit: 3}, Interference: bench.Interference{Others: 0.5},
		Types: []bench.TypeStats{{Name: "Payment", CommitsPerSecond: 430, P99: time.Second}},
	}}))
	require.Regexp(t, `(?s)^warning: the machine was busy.*\nKIND[^\n]{1,76}\n.*\nPayment +430 .*`+
		`\nThe cluster made 1000 commits/s; the largest part of the latency was "queues" \(70 %\).\n$`, text.String())
}

func TestARatioIsInTheRowThatItDescribes(t *testing.T) {
	var runs []sweep.Run
	for mode, rates := range map[string][]float64{"occ": {100, 100}, "queues": {90, 120}, "dependencies": {300, 300}} {
		for round, rate := range rates {
			knobs := map[string]string{"concurrency": mode}
			runs = append(runs, sweep.Run{Knobs: knobs, Repeat: round + 1, Result: &bench.Result{CommitsPerSecond: rate}})
		}
	}
	axis, err := parseAxis(allModes)
	require.NoError(t, err)
	b := newBriefSweep(sweep.Plan{Axes: []sweep.Axis{axis}}, runs)
	header, rows := b.table()
	require.Equal(t, []string{"concurrency", "commits/s", "÷ occ"}, header[:3])
	for i, want := range []string{"occ +100 +- ", "queues +105 ~1.05 ", "dependencies +300 +3.00 "} {
		require.Regexp(t, want, fmt.Sprintln(rows[i]...))
	}
	require.Equal(t, "The largest difference: concurrency=dependencies has 3.00 times the throughput of concurrency=occ.",
		b.conclusion())
}

func TestAnOldClusterRefusesModesThatItLacks(t *testing.T) {
	old := existingCluster{replicas: []operator.Replica{{Group: 1, Serving: true, Format: 4}}}
	require.NoError(t, old.checkMode(bench.OCC))
	require.ErrorIs(t, old.checkMode(bench.Queues), clerk.ErrUpgrade)
	require.ErrorIs(t, old.checkMode(bench.Dependencies), clerk.ErrUpgrade)
}
