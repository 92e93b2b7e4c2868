package report

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

func plotOf(t *testing.T, page Page, id string) Plot {
	t.Helper()
	for _, plot := range page.Plots {
		if plot.ID == id {
			return plot
		}
	}
	require.FailNow(t, "no such plot", id)
	return Plot{}
}

func TestSustainedRuns(t *testing.T) {
	header, runs := generated{backends: []string{"vr", "raft"}, callers: []int{64}, thetas: []float64{0}, repeats: 1, factor: 1}.sweep(t)
	for i, run := range runs {
		runs[i].NewCluster = true
		r, scale := run.Result, uint64(i+1)
		r.Seconds, r.Trend = 900, bench.Trend{Window: time.Minute, First: 2000, Last: 2000 / float64(scale), Ratio: 1 / float64(scale)}
		r.Series, r.PeakRSS = bench.Series{Interval: 1500 * time.Millisecond, RSS: map[string][]uint64{}}, scale*699<<20
		for at := range uint64(600) {
			r.Series.Commits = append(r.Series.Commits, 3000-uint64(i)*at*5/2)
			r.Series.RSS["node-1"] = append(r.Series.RSS["node-1"], scale*(100+at)<<20)
			r.Series.RSS["node-2"] = append(r.Series.RSS["node-2"], (100+at%100)<<20)
		}
	}
	page, _ := pageOf(t, "sustained.html", header, runs)
	rate, memory := plotOf(t, page, "timeline"), plotOf(t, page, "memory")
	require.Equal(t, "In the first round, compared with the first minute, throughput in the last minute is "+
		"100 % on VR (2,000 against 2,000 commits/s) and "+
		"50 % on Raft (1,000 against 2,000 commits/s).", rate.Answer)
	require.InDelta(t, 2000, rate.Chart.Rows[0].Y, 1e-9)
	require.Equal(t, "The largest node peaks at 1,398 MiB on Raft and 699 MiB on VR.", memory.Answer)
	require.Equal(t, []string{"node-1", "node-2"}, memory.Chart.Series)
	require.Len(t, memory.Chart.Rows, 2*2*memoryPointsMax)
	require.Equal(t, Row{X: 894, Y: 699, Low: 699, High: 699}, memory.Chart.Rows[memoryPointsMax-1])
}

func TestShardsThatChangeTogetherWithOtherFlags(t *testing.T) {
	header, runs := generated{backends: []string{"vr"}, callers: []int{1, 2, 3, 4, 5}, thetas: []float64{0}, repeats: 6, factor: 1}.sweep(t)
	axis := sweep.Axis{Knob: "shards+spread", Values: []string{"1+1", "8+1", "2+2", "8+2", "32+2"}}
	header.Plan.Axes = []sweep.Axis{axis}
	for i := range runs {
		runs[i].Knobs, runs[i].Result.CommitsPerSecond = map[string]string{axis.Knob: axis.Values[i%5]}, float64(1000-100*(i%5))
		runs[i].Result.HottestKey = 0.6 - 0.1*float64(i%5)
	}
	page, _ := pageOf(t, "shards.html", header, runs)
	plot := plotOf(t, page, "throughput-by-shards")
	require.Equal(t, []float64{1, 2, 8, 32}, plot.Chart.Ticks)
	require.Equal(t, "From 1 to 8 shards with 1 shard per transaction, "+
		"throughput falls from 1,000 to 900 commits/s (0.90 times as much). "+
		""+
		"From 2 to 32 shards with 2 shards per transaction, "+
		"throughput falls from 800 to 600 commits/s (0.75 times as much).", plot.Answer)
	require.Contains(t, plot.Notes, "The hottest key was in 60 % of the operations with 1 shard and 20 % of the operations with 32 shards.")
}
