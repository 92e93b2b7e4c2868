package benchcmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// modeRuns returns the runs of a sweep over three modes. Each mode cycles through its rates.
func modeRuns(rounds int, occ, queues, dependencies []float64) (sweep.Plan, []sweep.Run) {
	axis := sweep.Axis{Knob: "concurrency", Values: []string{"occ", "queues", "dependencies"}}
	var runs []sweep.Run
	for round := range rounds {
		for i, rates := range [][]float64{occ, queues, dependencies} {
			if rates != nil {
				runs = append(runs, sweep.Run{
					Knobs: map[string]string{axis.Knob: axis.Values[i]}, Repeat: round + 1,
					Result: &bench.Result{
						CommitsPerSecond: rates[round%len(rates)], Seconds: 1, Verdict: bench.Serializable,
					},
				})
			}
		}
	}
	return sweep.Plan{Axes: []sweep.Axis{axis}, Repeats: rounds}, runs
}

func TestARatioIsInTheRowThatItDescribes(t *testing.T) {
	header, rows := newBriefSweep(modeRuns(6, []float64{100}, []float64{90, 120}, []float64{300})).table()
	require.Equal(t, []string{"concurrency", "commits/s", "÷ occ"}, header[:3])
	for i, want := range []string{"occ +100 +- ", `queues +105 \?1.04 `, "dependencies +300 +3.00 "} {
		assert.Regexp(t, want, fmt.Sprintln(rows[i]...))
	}
}

func TestConclusions(t *testing.T) {
	steady := []float64{100}
	for name, test := range map[string]struct {
		rounds               int
		queues, dependencies []float64
		want                 string
	}{
		"a winner": {6, []float64{90, 120}, []float64{300}, `^The largest difference: concurrency=dependencies has ` +
			`3.00 \(3.00 to 3.00\) times the throughput of concurrency=occ.\nThroughput is highest with ` +
			`dependencies: 300 commits/s, against 105 for the next best \(2.3 to 3.6 times as much\).\n` +
			`To settle .* needs about 32 rounds`},
		"two leaders": {
			6, []float64{299, 302}, []float64{300}, `\nQueues and dependencies share the lead in throughput \(equal`,
		},
		"a lead within the noise": {
			6, []float64{200, 400}, []float64{300}, `\nQueues and dependencies share .* inconclusive\).\n.*about \d+`,
		},
		"the second is steady, the third is not": {
			6, []float64{290}, []float64{20, 900}, `\nQueues and dependencies share the lead .* is inconclusive`,
		},
		"equal":          {6, []float64{99, 101}, steady, `^The compared settings have equal throughput, within 10 %.\n`},
		"noise":          {6, []float64{50, 200}, steady, `^No difference is established.\n`},
		"chance":         {6, []float64{102, 130}, steady, `^No difference is established: among 2 ratios`},
		"a missing mode": {6, nil, []float64{300}, `^The largest difference: .*\nToo many runs are missing.*$`},
		"two rounds":     {2, steady, []float64{300}, `^The measured throughput ranges .*\nThere are too few repeats[^\n]*$`},
	} {
		conclusion := newBriefSweep(modeRuns(test.rounds, steady, test.queues, test.dependencies)).conclusion()
		assert.Regexp(t, test.want, conclusion, name)
		assert.LessOrEqual(t, strings.Count(conclusion, " rounds"), 1, "%s: one estimate of the rounds", name)
	}
}

func TestTablesDivideInOneDirection(t *testing.T) {
	plan, runs := modeRuns(6, []float64{100}, []float64{200}, []float64{400})
	write := func(output string, wide bool) string {
		var text strings.Builder
		a := &app{&cli.App{Streams: cli.Streams{Out: &text, Err: &strings.Builder{}}}}
		a.Output = output
		require.NoError(t, a.writeSweep("d", &sweep.Header{Plan: plan}, runs, wide))
		return text.String()
	}
	assert.Regexp(t, `\nqueues +200 +2.00 `, write("table", false))
	assert.Regexp(t, `queues divided by occ.*\n.*\n +6 +2.00 \(2.00 to 2.00\)`, write("table", true))

	var decoded struct{ Ratios []sweep.Ratio }
	require.NoError(t, json.Unmarshal([]byte(write("json", false)), &decoded))
	first := decoded.Ratios[0]
	assert.Equal(t, []any{"occ", "queues", 0.5}, []any{first.First, first.Second, first.Throughput.Median})
	assert.InDelta(t, 0.5, first.Throughput.Estimate.Mean, 1e-9)
}
