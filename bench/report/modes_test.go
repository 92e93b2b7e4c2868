package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
)

// threeModes is a sweep of both backends in every concurrency mode. The parts of its latencies lack 2 %.
func threeModes(t *testing.T) (header *sweep.Header, all []sweep.Run) {
	modes := []string{"occ", "queues", "dependencies"}
	for i, mode := range modes {
		g := whole()
		g.callers, g.repeats, g.factor = []int{64}, 2, float64(i+1)
		var runs []sweep.Run
		header, runs = g.sweep(t)
		for _, run := range runs {
			run.Knobs[knobConcurrency], run.Load.Concurrency = mode, bench.Concurrency(mode)
			unit := run.Result.P50 / 100
			run.Result.Time = &bench.Breakdown{Mean: 100 * unit, Reads: 8 * unit, Commit: 20 * unit, Queues: 70 * unit}
			run.Result.Types = []bench.TypeStats{{Name: "Payment", CommitsPerSecond: 5, P99: time.Second}}
			all = append(all, run)
		}
	}
	header.Plan.Axes = append(header.Plan.Axes, sweep.Axis{Knob: knobConcurrency, Values: modes})
	return header, all
}

func TestModes(t *testing.T) {
	header, runs := threeModes(t)
	page, text := pageOf(t, "modes.html", header, runs)
	golden(t, "modes.txt", page)
	require.Len(t, page.Charts(), len(page.Plots), "each plot has its own id")
	require.Contains(t, text, "<td>Payment</td>")
	csv, err := CSV(Sweep{Header: header, Runs: runs})
	require.NoError(t, err)
	for _, record := range []string{
		"occ,mean ms,2,", "occ,failed runs ms,2,", "occ,Payment p99 ms,2,1000,", "queues : dependencies,",
	} {
		require.Contains(t, csv, "\nvr,64,1.2,"+record)
	}
	for n := 0; n < len(runs); n++ {
		_, err := Of(header, runs[n:])
		require.NoError(t, err, "an unfinished sweep")
	}
}

func TestThePageStartsWithTheLeaderAndAllRates(t *testing.T) {
	rates := map[string][]float64{}
	for i, mode := range benchmode.Names(benchmode.All()) {
		rates[mode] = []float64{100 * float64(i+1)}
	}
	header, runs := modeSweep(t, knobTheta, []string{"1.2"}, rates)
	page, text := pageOf(t, "only-modes.html", header, runs)
	const want = "Throughput is highest with default: 600 commits/s, against 500 for the next best " +
		"(1.20 times as much)."
	require.Equal(t, want, page.Plots[0].Answer)
	require.Less(t, strings.Index(text, want), strings.Index(text, "SERIALIZABLE"))
	said, _ := Leaders(header.Plan, runs)
	require.Equal(t, want, said)

	chart := page.Plots[0].Chart
	require.Len(t, chart.Rows, len(rates))
	for _, row := range chart.Rows {
		mode := benchmode.All()[row.Series]
		require.Equal(t, mode.Label, chart.Series[row.Series])
		require.Equal(t, rates[mode.Name][0], row.Y)
	}
	require.Contains(t, page.Charts(), "p99-by-mode")
	require.NotContains(t, page.Charts(), "ratios", "no section for each pair")
}

func TestTheNextBestHasTheNextMedian(t *testing.T) {
	header, runs := modeSweep(t, knobTheta, []string{"1.2"}, map[string][]float64{
		"occ": {200}, "dependencies": {900}, "wait-die": {210},
	})
	for _, run := range runs {
		if run.Knobs[knobConcurrency] == "occ" && run.Repeat == 1 {
			run.Result.CommitsPerSecond = 300 // so that occ has the higher mean
		}
	}
	said, _ := Leaders(header.Plan, runs)
	require.Contains(t, said, "against 210 for the next best")
}

func TestSettingsWithTheSameLeadersShareASentence(t *testing.T) {
	header, runs := modeSweep(t, knobTheta, []string{"0", "0.6", "0.9", "1.2", "1.5"}, map[string][]float64{
		"occ": {900, 500, 200, 100, 50}, "dependencies": {900, 800, 600, 400, 300}, "wait-die": {900, 800, 300, 200, 1},
	})
	header.Plan.Axes = append(header.Plan.Axes,
		sweep.Axis{Knob: knobConcurrency, Values: []string{"occ", "dependencies", "wait-die"}})
	runs = slices.DeleteFunc(runs, func(run sweep.Run) bool { return run.Result.CommitsPerSecond == 1 })
	page, _ := pageOf(t, "leaders.html", header, runs)
	require.Equal(t, "At skew 0, there is no clear leader in throughput (equal within 10 %). "+
		"At skew 0.6, dependencies and wait-die locking share the lead in throughput (equal within 10 %). "+
		"At skew 0.9 and at skew 1.2, throughput is highest with dependencies: 600 and 400 commits/s, "+
		"against 300 and 200 for the next best (2 times as much).",
		page.Plots[0].Answer, "a mode is missing at skew 1.5")
}

func TestFiguresCoverTheRunsThatTheyName(t *testing.T) {
	s := scaledSweep(t, knobTheta, []string{"occ"}, occTimes(1))
	for _, run := range s.Runs {
		run.Result.Series.Commits = []uint64{100, uint64(50 + 20*run.Repeat), 0}
	}
	text := sentences(t, s)
	require.Contains(t, text, "In 12 runs, the throughput of the second half was between 70 % and 170 %")
	require.NotContains(t, text, "hottest", "no run has measured it")
}

func TestEachSystemHasOneColor(t *testing.T) {
	header, runs := threeModes(t)
	page, _ := pageOf(t, "modes.html", header, runs)
	charts := page.Charts()
	require.Equal(t, []int{colorVR, colorRaft}, charts["ratios"].Colors)
	for _, id := range []string{"throughput-by-theta", "aborts-by-theta", "p99-by-theta", "latency"} {
		require.Equal(t, []string{"plain OCC", "queues", "dependencies"}, charts[id].Series)
		require.Equal(t, []int{2, 3, 4}, charts[id].Colors)
	}

	header, runs = threeConfigurations(t, 1)
	page, _ = pageOf(t, "terms.html", header, runs)
	charts = page.Charts()
	require.Equal(t, []int{colorVR, colorOthers(), colorRaft}, charts["throughput-by-theta"].Colors)
	require.Equal(t, []int{colorVR, colorRaft}, charts["ratios"].Colors)
	require.Equal(t, []int{colorOthers(), colorRaft}, charts["ratios-2"].Colors)
}

func TestTheWarningComesFirst(t *testing.T) {
	header, runs := threeConfigurations(t, 1)
	runs[3].Result.Interference.Stolen = 0.3
	_, text := pageOf(t, "busy.html", header, runs)
	require.Regexp(t, `</h1>\s*<p class="warning".*the machine was busy during 1 of 15 runs`, text)
	csv, err := CSV(Sweep{Header: header, Runs: runs})
	require.NoError(t, err)
	require.Regexp(t, "^# Warning: the machine was busy", csv)
}
