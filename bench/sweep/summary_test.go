package sweep

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

func TestIntervals(t *testing.T) {
	for _, c := range []struct {
		name   string
		values []float64
		want   Interval
	}{
		{"none", nil, Interval{}},
		{"one", []float64{7}, Interval{Median: 7, Low: 7, High: 7}},
		{"two", []float64{4, 2}, Interval{Median: 3, Low: 2, High: 4}},
		{"five are too few", []float64{5, 1, 4, 2, 3}, Interval{Median: 3, Low: 1, High: 5}},
		{"six", []float64{6, 1, 5, 2, 4, 3}, Interval{Median: 3.5, Low: 1, High: 6, Known: true}},
		{"ten", []float64{10, 9, 8, 7, 6, 5, 4, 3, 2, 1}, Interval{Median: 5.5, Low: 2, High: 9, Known: true}},
		{"all the same", []float64{0, 0, 0, 0, 0, 0}, Interval{Known: true}},
	} {
		got := IntervalOf(c.values)
		require.Equal(t, c.want, got, c.name)
		_, err := json.Marshal(got)
		require.NoError(t, err, c.name)
	}
}

func sample(repeat int, perSecond float64, knobs ...string) Run {
	run := Run{Repeat: repeat, Knobs: map[string]string{}, Result: &bench.Result{
		CommitsPerSecond: perSecond, P50: time.Millisecond, P99: time.Duration(perSecond) * time.Millisecond, AbortsPerCommit: 0.5, CPUPerThousand: 2,
	}}
	for i := 0; i < len(knobs); i += 2 {
		run.Knobs[knobs[i]] = knobs[i+1]
	}
	return run
}

func TestSummarise(t *testing.T) {
	require.Empty(t, Summarise(nil))
	points := Summarise([]Run{
		sample(1, 300, "callers", "16", "backend", "vr"), sample(1, 100, "callers", "2", "backend", "vr"),
		sample(2, 500, "callers", "16", "backend", "vr"), sample(1, 50, "callers", "16", "backend", "raft"),
	})
	require.Len(t, points, 3)
	require.Equal(t, map[string]string{"callers": "16", "backend": "raft"}, points[0].Knobs)
	require.Equal(t, map[string]string{"callers": "2", "backend": "vr"}, points[1].Knobs, "2 comes before 16")
	last := points[2]
	require.Equal(t, 2, last.Runs)
	require.Equal(t, Interval{Median: 400, Low: 300, High: 500}, last.Throughput)
	require.Equal(t, 1.0, last.P50.Median)
	require.Equal(t, 400.0, last.P99.Median)
	require.Equal(t, 0.5, last.AbortsPerCommit.Median)
	require.Equal(t, 2.0, last.CPU.Median)
}

// The ratio is stable although the machine halves its speed in each round. An unpaired run is ignored.
func TestRatios(t *testing.T) {
	var runs []Run
	for turn := 1; turn <= 6; turn++ {
		speed := 6400 / float64(int(1)<<turn)
		runs = append(runs,
			sample(turn, speed, "backend", "raft", "callers", "1"), sample(turn, 3*speed, "backend", "vr", "callers", "1"),
			sample(turn, 2*speed, "backend", "vr", "callers", "16"))
	}
	runs = append(runs, sample(7, 5, "backend", "vr", "callers", "1"), sample(6, 3200, "backend", "raft", "callers", "16"))
	ratios := Ratios(runs, "backend", "vr", "raft")
	require.Len(t, ratios, 2)
	estimate := ratios[0].Throughput.Estimate
	require.InDelta(t, 3, estimate.Low, 1e-9)
	require.InDelta(t, 3, estimate.High, 1e-9)
	require.Equal(t, "differs", estimate.Verdict)
	same := Interval{Median: 3, Low: 3, High: 3, Known: true, Estimate: estimate}
	one := Interval{Median: 1, Low: 1, High: 1, Known: true}
	one.Estimate = Estimate{Pairs: 6, Mean: 1, Low: 1, High: 1, Verdict: "equal"}
	require.Equal(t, Ratio{
		Knob: "backend", First: "vr", Second: "raft", Others: map[string]string{"callers": "1"}, Pairs: 6,
		Throughput: same, P50: one, P99: same, CPU: one,
	}, ratios[0])
	require.Equal(t, 1, ratios[1].Pairs)
	single := ratios[1].Throughput
	require.Equal(t, "inconclusive", single.Estimate.Verdict)
	require.Equal(t, Interval{Median: 0.0625, Low: 0.0625, High: 0.0625, Estimate: single.Estimate}, single)
	require.Empty(t, Ratios(runs, "backend", "vr", "paxos"))
	stuck := []Run{sample(1, 5, "a", "1"), sample(1, 0, "a", "2")}
	require.Equal(t, Interval{}, Ratios(stuck, "a", "1", "2")[0].Throughput, "nothing is divided by 0")
}

// One caller completes two calls of 450 ms in a second, and one of 510 ms. The true ratio is 0.88.
func TestRatioOfFewCallsIsWide(t *testing.T) {
	for _, callers := range []int64{1, 64} {
		var runs []Run
		for round := 1; round <= 6; round++ {
			for _, think := range []time.Duration{450 * time.Millisecond, 510 * time.Millisecond} {
				calls := callers * int64(time.Second/think)
				run := sample(round, float64(calls), "think", think.String())
				run.Result.Seconds = 1
				run.Result.Sample = &bench.Sample{Finished: uint64(calls)}
				run.Result.Time = &bench.Breakdown{Operations: calls, Function: think}
				runs = append(runs, run)
			}
		}
		r := Ratios(runs, "think", "510ms", "450ms")[0]
		require.Greater(t, r.Throughput.Estimate.High, 0.88)
		require.Zero(t, r.P99.Estimate, "too few calls")
		require.Equal(t, 0.5, r.P99.Median)
	}
}

func TestRatioOfLowerBounds(t *testing.T) {
	for cutOff, isKept := range map[string]bool{"slow": true, "fast": false} {
		var runs []Run
		for round := 1; round <= 3; round++ {
			runs = append(runs, sample(round, 300, "mode", "slow"), sample(round, 100, "mode", "fast"))
		}
		for _, run := range runs {
			run.Result.Sample = &bench.Sample{Finished: 100, P99IsLowerBound: run.Knobs["mode"] == cutOff}
		}
		require.Equal(t, isKept, Ratios(runs, "mode", "slow", "fast")[0].P99.Estimate.Pairs > 0)
		require.Equal(t, isKept, Ratios(runs, "mode", "fast", "slow")[0].P99.Estimate.Pairs > 0)
	}
}
