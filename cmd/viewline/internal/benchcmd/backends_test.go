//go:build e2e

package benchcmd

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// backendRuns has a round for each of Raft's ratios of throughput. Its median latency is half of VR's, its p99 about
// the same, and its failover takes 2.5 times as long.
func backendRuns(throughput ...float64) (runs []sweep.Run) {
	const ms = time.Millisecond
	for i, factor := range throughput {
		for _, load := range []string{throughputLoad, latencyLoad, failoverLoad} {
			add := func(backend string, result bench.Result) {
				knobs := map[string]string{"backend": backend, loadKnob: load}
				runs = append(runs, sweep.Run{Knobs: knobs, Repeat: i + 1, Result: &result})
			}
			add("vr", bench.Result{CommitsPerSecond: 1000, P50: 2 * ms, P99: 100 * ms, Max: 400 * ms})
			add("raft", bench.Result{CommitsPerSecond: 1000 * factor, P50: ms, P99: time.Duration(99+i%3) * ms, Max: 1000 * ms})
		}
	}
	return runs
}

func backendsOutput(t *testing.T, format string, runs []sweep.Run) string {
	var text strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &text}}}
	a.Output = format
	require.NoError(t, a.writeBackends(&sweep.Header{Machine: sweep.Machine{Cores: 2}}, runs))
	return text.String()
}

func TestBackendsAnswer(t *testing.T) {
	slower := backendRuns(0.8, 0.8, 0.8, 0.8, 0.8, 0.8)
	busyAtRest := backendRuns(1, 1, 1)
	busyAtRest[1].RestCores = 0.6
	fewCalls := backendRuns(1, 1, 1)
	fewCalls[2].Result.Sample = &bench.Sample{Finished: 99}
	fewCalls[8].Result.Sample = &bench.Sample{Finished: 100}
	fewCalls[14].Result.Sample = &bench.Sample{Finished: 100}
	for name, test := range map[string]struct {
		runs []sweep.Run
		want string
	}{
		"differences": {slower, `(?s)^FIGURE.*\nthroughput +commits/s +1000 +800 +0.80 \(0.80 to 0.80\) +6\n.*\n\n` +
			`VR is better in: throughput, failover.\nRaft is better in: median latency.\n` +
			`The backends are equal within 10 % in: p99 latency.\n\n`},
		"noise": {
			backendRuns(0.4, 2.5, 0.5, 2, 0.7, 1.4),
			`(?s) \?1.00 .*\n\nInconclusive, with the rounds .* settle it: throughput \(\d{3}\).\n`,
		},
		"a difference only if taken alone": {
			backendRuns(0.98, 1.05, 1.15, 1.25, 1.3, 1.4), `(?s) 1.18 \(1.0\d to .*\n\nInconclusive, [^\n]*: throughput `,
		},
		"two rounds": {
			slower[:12], `\n\nThere are too few repeats to compare: throughput, median latency, p99 latency, failover.\n\n`,
		},
		"few calls":    {fewCalls, `(?s)\np99 latency +ms +- +- +- .*\nThere are too few calls to compare: p99 latency.\n`},
		"one load":     {slower[:3], `\n\nThere are too few repeats to compare: throughput.\n`},
		"busy at rest": {busyAtRest, `^warning: between its turns, raft used 0.20 cores and vr 0.00, .* 10 %\n`},
	} {
		t.Run(name, func(t *testing.T) { require.Regexp(t, test.want, backendsOutput(t, "", test.runs)) })
	}
}

// Raft catches up twice as fast as VR in each round, but takes three times as long to recover.
func TestBackendsCompareCatchUpAndRecovery(t *testing.T) {
	runs := backendRuns(1, 1, 1)
	for i, run := range runs {
		if run.Knobs[loadKnob] != failoverLoad {
			continue
		}
		runs[i].Load.MissedBytes = 1
		unit := time.Duration(run.Repeat) * 100 * time.Millisecond
		run.Result.CatchUp = map[string]time.Duration{"vr": 2 * unit, "raft": unit}[run.Knobs["backend"]]
		run.Result.Recovery = map[string]time.Duration{"vr": 3 * unit, "raft": 9 * unit}[run.Knobs["backend"]]
	}
	text := backendsOutput(t, "", runs)
	require.Regexp(t, `\ncatch-up +ms +400 +200 +0.50 \(0.50 to 0.50\) +3\nrecovery +ms +600 +1800 +3.00 `, text)
	require.Contains(t, text, "\nRaft is better in: median latency, catch-up.\n")
	require.Contains(t, text, "\nVR is better in: failover, recovery.\n")
	require.NotContains(t, backendsOutput(t, "", runs[:5]), "catch-up", "only VR has a run")
}

func TestBackendsJSON(t *testing.T) {
	var output struct{ Figures []backendFigure }
	require.NoError(t, json.Unmarshal([]byte(backendsOutput(t, "json", backendRuns(0.5, 1, 4))), &output))
	throughput, failover := output.Figures[0], output.Figures[3]
	require.Equal(t, []float64{1, 0.5, 4}, []float64{throughput.Ratio.Median, throughput.Ratio.Low, throughput.Ratio.High})
	require.InDelta(t, math.Cbrt(2), throughput.Ratio.Estimate.Mean, 1e-9)
	require.Equal(t, []string{"", "inconclusive"}, []string{throughput.Better, throughput.Verdict})
	require.Greater(t, throughput.Rounds, throughput.Ratio.Estimate.Rounds)
	require.Equal(t, []string{"VR", "differs"}, []string{failover.Better, failover.Verdict})
}

// Neither a clear difference in throughput nor the noise of the other loads affects the precision.
func TestBackendsStopOnTheWidthOfTheThroughputRatio(t *testing.T) {
	var options sweep.Options
	limits := stopping{precision: 0.03, intervals: backendThroughput}
	limits.limit(&options)
	require.False(t, options.IsPrecise(backendRuns(3, 4, 3, 4, 3, 4)))
	precise := backendRuns(0.99, 1.01, 0.99, 1.01, 0.99, 1.01)
	precise[len(precise)-1].Result.CommitsPerSecond = 1
	require.True(t, options.IsPrecise(precise))
}
