package report

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// modeSweep has six rounds, in which each mode has a throughput for each value of a knob.
func modeSweep(t *testing.T, knob string, values []string, rates map[string][]float64) (*sweep.Header, []sweep.Run) {
	header := &sweep.Header{}
	var all []sweep.Run
	for mode, of := range rates {
		for i, value := range values {
			g := generated{backends: []string{"vr"}, callers: []int{64}, thetas: []float64{0}, repeats: 6, factor: 1}
			var runs []sweep.Run
			header, runs = g.sweep(t)
			for _, run := range runs {
				run.Knobs = map[string]string{knob: value, knobConcurrency: mode}
				run.Load.Concurrency = bench.Concurrency(mode)
				run.Result.CommitsPerSecond = of[i]
				all = append(all, run)
			}
		}
	}
	header.Plan.Axes = []sweep.Axis{{Knob: knob, Values: values}}
	return header, all
}

func TestCrossoverIsNamed(t *testing.T) {
	rates := map[string][]float64{"occ": {300, 200, 100}, "dependencies": {200, 200, 200}}
	header, runs := modeSweep(t, "write-fraction", []string{"0.1", "0.5", "1"}, rates)
	page, _ := pageOf(t, "crossover.html", header, runs)
	curve := plotOf(t, page, "throughput-by-write-fraction")
	require.Equal(t, []string{"plain OCC", "dependencies"}, curve.Chart.Series)
	require.Equal(t, []float64{0.1, 0.5, 1}, curve.Chart.Ticks)
	require.Equal(t, "Between write-fraction 0.1 and write-fraction 1, plain OCC and dependencies cross over: "+
		"the first is 1.50 (1.50 to 1.50) times as fast before, and the second 2.00 (2.00 to 2.00) times after.",
		curve.Answer)
	require.Contains(t, plotOf(t, page, "ratios").Answer, "The higher throughput depends on the setting: "+
		"dependencies does 2.00 (2.00 to 2.00) times as much with write-fraction 1, "+
		"but plain OCC does 1.50 (1.50 to 1.50) times as much with write-fraction 0.1.")

	for i, run := range runs { // the lead of plain OCC becomes noise
		if run.Knobs[knobConcurrency] == "occ" && run.Repeat == 1 {
			runs[i].Result.CommitsPerSecond = 100
		}
	}
	page, _ = pageOf(t, "no-crossover.html", header, runs)
	require.Contains(t, plotOf(t, page, "throughput-by-write-fraction").Answer,
		"With plain OCC, throughput goes from 300 commits/s with write-fraction 0.1 to 100 with write-fraction 1.")
	require.NotContains(t, plotOf(t, page, "ratios").Answer, "depends on")
}

func TestEveryQuantityHasOneCurve(t *testing.T) {
	rates := map[string][]float64{"occ": {300, 100}, "queues": {200, 200}}
	for knob, test := range map[string]struct {
		values []string
		ticks  []float64 // nil: no curve
	}{
		"theta":      {[]string{"0", "1.2"}, []float64{0, 1.2}},
		"callers":    {[]string{"8", "64"}, []float64{8, 64}},
		"shards":     {[]string{"1", "4"}, []float64{1, 4}},
		"warehouses": {[]string{"1", "4"}, []float64{1, 4}},
		"rate":       {[]string{"900", "1000"}, []float64{900, 1000}},
		"think":      {[]string{"500µs", "1s"}, []float64{0.5, 1000}},
		"seed":       {[]string{"1", "2"}, nil},
		"kind":       {[]string{"get", "put"}, nil},
	} {
		header, runs := modeSweep(t, knob, test.values, rates)
		page, _ := pageOf(t, knob+".html", header, runs)
		require.Len(t, page.Charts(), len(page.Plots), "each plot has its own id")
		require.Equal(t, test.ticks, page.Charts()["throughput-by-"+knob].Ticks, knob)
		if test.ticks != nil {
			require.Contains(t, plotOf(t, page, "throughput-by-"+knob).Answer, "plain OCC and queues cross over", knob)
		}
	}
}

func TestLockingModes(t *testing.T) {
	header, runs := modeSweep(t, "reads", []string{"2", "4", "8"}, map[string][]float64{
		"occ": {100, 300, 500}, "queues": {400, 330, 200}, "dependencies": {500, 400, 250},
		"no-wait": {150, 250, 300}, "wait-die": {200, 180, 120},
	})
	page, _ := pageOf(t, "locking.html", header, runs)
	curve := plotOf(t, page, "throughput-by-reads")
	require.Equal(t, []string{"plain OCC", "queues", "dependencies", "no-wait locking", "wait-die locking"},
		curve.Chart.Series)
	require.Equal(t, []int{2, 3, 4, 5, 6}, curve.Chart.Colors)
	require.Less(t, slices.Max(curve.Chart.Colors), colorOthers())
	require.Contains(t, curve.Notes, "The plot has 4 smaller crossovers.")
	require.Contains(t, page.Plots[0].Notes[0], "With wait-die locking")
}

// Each run on a shared cluster has more memory than the one before, whatever its setting.
func TestMemoryIsComparedOnNewClustersOnly(t *testing.T) {
	g := generated{backends: []string{"vr"}, callers: []int{64}, thetas: []float64{0, 0.9, 1.2}, repeats: 1, factor: 1}
	header, runs := g.sweep(t)
	for i, run := range runs {
		size := uint64(60+50*i) << 20
		run.Result.PeakRSS, run.Result.Series.RSS = size, map[string][]uint64{"node-1": {size, size}}
	}
	runs[0].NewCluster = true
	page, _ := pageOf(t, "inherited.html", header, runs)
	require.Equal(t, "The largest node peaks at 60 MiB at skew 0.", plotOf(t, page, "memory").Answer)
	require.Contains(t, plotOf(t, page, "memory").Notes, "Only 1 of 3 settings have such a run.")

	for i := range runs {
		runs[i].NewCluster = true
	}
	page, _ = pageOf(t, "own.html", header, runs)
	require.Equal(t, "The largest node peaks at 160 MiB at skew 1.2 and 60 MiB at skew 0. "+
		"These are the highest and the lowest of 3 settings.",
		plotOf(t, page, "memory").Answer)
}

func TestFiguresOfSeveralSettingsAreRanges(t *testing.T) {
	header, runs := modeSweep(t, knobTheta, []string{"0", "1.2"},
		map[string][]float64{"occ": {100, 100}, "dependencies": {100, 100}})
	for _, run := range runs {
		run.Result.HottestKey = 0.3
		if run.Load.Concurrency == bench.OCC && run.Knobs[knobTheta] == "1.2" {
			run.Result.HottestKey = 0.8
			if run.Repeat == 1 {
				run.Result.CommitsPerSecond = 140
			}
		}
	}
	page, text := pageOf(t, "ranges.html", header, runs)
	require.Contains(t, plotOf(t, page, "throughput-by-theta").Notes,
		"The hottest key was in 30 % of the operations at skew 0 and 30 to 80 % of the operations at skew 1.2.")
	require.Contains(t, text, "differs by 0 to 40 % between its runs")

	header, runs = modeSweep(t, "reads", []string{"2", "8"},
		map[string][]float64{"occ": {50, 80}, "dependencies": {100, 100}})
	page, _ = pageOf(t, "ratio-ranges.html", header, runs)
	require.Contains(t, plotOf(t, page, "ratios").Answer, "higher in 2 of 2 settings (1.25 to 2 times as much)")

	g := generated{backends: []string{"vr"}, callers: []int{16, 64}, thetas: []float64{0}, repeats: 1, factor: 1}
	g.faults = true
	header, runs = g.sweep(t)
	for _, run := range runs {
		longest := time.Duration(run.Load.Callers) * time.Second
		run.Result.Series.Worst = slices.Repeat([]time.Duration{longest}, len(run.Result.Series.Commits))
	}
	page, _ = pageOf(t, "fault-ranges.html", header, runs)
	require.Contains(t, plotOf(t, page, "timeline").Answer, "the longest operation takes 16 to 64 s")
}

func TestACurveOfManyModesNamesOnlyTheBest(t *testing.T) {
	header, runs := modeSweep(t, "reads", []string{"2", "8"},
		map[string][]float64{"occ": {200, 20}, "dependencies": {300, 30}, "no-wait": {100, 10}})
	page, _ := pageOf(t, "best.html", header, runs)
	require.Equal(t,
		"With 2 reads and with 8 reads, throughput is highest with dependencies: 300 and 30 commits/s, "+
			"against 200 and 20 for the next best (1.50 times as much).",
		plotOf(t, page, "throughput-by-reads").Answer)
	require.Regexp(t, `With dependencies, [^.]* take turns`, page.Plots[0].Notes[0])
}
