package sweep

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// soundRun returns a run of five seconds that deserves no warning.
func soundRun() Run {
	load := bench.Options{Callers: 16, WarmUp: time.Second, Duration: 5 * time.Second}
	return Run{Setting: Setting{Load: load}, Result: &bench.Result{
		Seconds: 5, Max: 50 * time.Millisecond,
		Sample: &bench.Sample{Finished: 5000, Unfinished: 16, MaxIsLowerBound: true},
		Time:   &bench.Breakdown{Operations: 5000, Mean: 16 * time.Millisecond, Commit: 16 * time.Millisecond},
	}}
}

func TestWarningNamesTheDoubtAndItsFlag(t *testing.T) {
	starve := func(r *bench.Result) {
		r.Starved = 15.0 / 16
		r.Max = time.Minute
	}
	for name, test := range map[string]struct {
		change func(*bench.Result)
		want   string
	}{
		"none":                  {func(*bench.Result) {}, ""},
		"a long call that ends": {func(r *bench.Result) { r.Max, r.Sample.MaxIsLowerBound = time.Minute, false }, ""},
		"long queues":           {func(r *bench.Result) { r.Time.Mean, r.Time.Queues = time.Second, time.Second }, ""},
		"100 calls":             {func(r *bench.Result) { r.Sample.Finished = 100 }, ""},
		"99 calls": {
			func(r *bench.Result) { r.Sample.Finished = 99 },
			"the run completed fewer than 100 calls, too few for a p99: raise --duration",
		},
		"9 calls": {
			func(r *bench.Result) { r.Time.Operations = 9 },
			"the run completed too few calls for a precise throughput: raise --duration",
		},
		"many callers with a slow function": {
			func(r *bench.Result) { r.Time.Function = time.Second },
			"the run completed too few calls for a precise throughput: raise --duration",
		},
		"starvation": {starve, "the run starved 94 % of the callers, which completed nothing: raise --duration"},
		"one of many callers starves": {
			func(r *bench.Result) { r.Starved = 1.0 / 256 },
			"the run starved 0.4 % of the callers, which completed nothing: raise --duration",
		},
		"starvation by backoff": {
			func(r *bench.Result) { starve(r); r.Time.Backoff = r.Time.Mean },
			"the run starved 94 % of the callers, which completed nothing: " +
				"lower --backoff-limit to shorten the waits, or raise --duration to measure them",
		},
		"a backlog": {
			func(r *bench.Result) { r.Max, r.Time.Overdue = 3*time.Second, r.Time.Mean },
			"the run ended before the longest call, which took at least 3s: lower --rate, or raise --callers",
		},
		"an earlier release": {
			func(r *bench.Result) { r.Sample = nil },
			"the run came from release 1.3 or earlier, whose latency omits the calls that began in the warm-up: " +
				"measure again to include them",
		},
	} {
		t.Run(name, func(t *testing.T) {
			run := soundRun()
			test.change(run.Result)
			require.Equal(t, test.want, Warning([]Run{run}))
			require.Equal(t, strings.Replace(test.want, "the run", "1 of 2 runs", 1), Warning([]Run{soundRun(), run}))
		})
	}
}

func TestRunsOfAnEarlierReleaseAreRecognized(t *testing.T) {
	const file = `{"format":1,"plan":{"repeats":1}}
{"load":{"warm_up":1000000000},"repeat":1,"result":{"commits":9,"p99_ns":2000000,"time":{"operations":9}}}
{"load":{},"repeat":2,"result":{"commits":9,"p99_ns":2000000,"time":{"operations":9}}}
`
	_, runs, err := read(strings.NewReader(file))
	require.NoError(t, err)
	require.Regexp(t, `^1 of 2 runs came from release 1.3 or earlier[^;]*$`, Warning(runs))
	point := Summarise(append(runs, soundRun()))[0]
	require.Nil(t, point.Sample)
	require.Equal(t, 2.0, point.P99.Median)
}

func TestPointHasTheWeakestSample(t *testing.T) {
	runs := []Run{soundRun(), soundRun(), soundRun()}
	runs[1].Result.Sample = &bench.Sample{Finished: 40, Unfinished: 3, P99IsLowerBound: true}
	runs[1].Result.Starved = 0.5
	runs[2].Result.Starved = 0.25
	point := Summarise(runs)[0]
	want := &bench.Sample{Finished: 40, Unfinished: 16, P99IsLowerBound: true, MaxIsLowerBound: true}
	require.Equal(t, want, point.Sample)
	require.Equal(t, Interval{Median: 0.25, High: 0.5}, point.Starved)
}

// drawnSweep describes the series of a simulated sweep.
type drawnSweep struct {
	settings, rounds, intervals int
	// noise is the relative deviation of an interval, and memory its correlation with the one before.
	noise, memory float64
	// rate returns the expected commits of an interval, at a position from 0 to 1.
	rate func(position float64) float64
}

func (s drawnSweep) draw(random *rand.Rand) (runs []Run) {
	for i := range s.settings * s.rounds {
		run := soundRun()
		run.Knobs = map[string]string{"theta": fmt.Sprint(i % s.settings)}
		deviation := random.NormFloat64()
		for interval := range s.intervals {
			deviation = s.memory*deviation + math.Sqrt(1-s.memory*s.memory)*random.NormFloat64()
			commits := s.rate(float64(interval)/float64(s.intervals)) * (1 + s.noise*deviation)
			run.Result.Series.Commits = append(run.Result.Series.Commits, uint64(max(0, commits)))
		}
		runs = append(runs, run)
	}
	return runs
}

func TestDriftIsJudgedByTheSeries(t *testing.T) {
	steady := func(float64) float64 { return 100 }
	sparse := func(float64) float64 { return 1 }
	creeping := func(position float64) float64 { return 1000 - 100*position }
	falling := func(position float64) float64 { return 100 - 50*position }
	settling := func(position float64) float64 { return 100 + 200*math.Exp(-5*position) }
	burst := func(position float64) float64 { return 100 + 400*math.Exp(-20*position) }
	trials := testutil.Size(25, 500)
	for name, test := range map[string]struct {
		sweep       drawnSweep
		least, most int // percent of the trials with a warning
	}{
		"a noisy run":                  {drawnSweep{1, 1, 50, 0.4, 0, steady}, 0, 4},
		"a run with slow noise":        {drawnSweep{1, 1, 50, 0.3, 0.6, steady}, 0, 8},
		"a run with few commits":       {drawnSweep{1, 1, 50, 1, 0, sparse}, 0, 4},
		"a noisy quick sweep":          {drawnSweep{16, 3, 10, 0.3, 0.5, steady}, 0, 8},
		"a sweep with very slow noise": {drawnSweep{8, 6, 50, 0.3, 0.95, steady}, 0, 4},
		"a drift within the margin":    {drawnSweep{1, 1, 50, 0.01, 0, creeping}, 0, 0},
		"a run that slows down":        {drawnSweep{1, 1, 50, 0.1, 0, falling}, 95, 100},
		"a run that settles":           {drawnSweep{1, 1, 50, 0.1, 0, settling}, 90, 100},
		"a quick sweep that settles":   {drawnSweep{4, 3, 10, 0.1, 0, settling}, 90, 100},
		"rounds that begin in a burst": {drawnSweep{4, 6, 50, 0.1, 0, burst}, 95, 100},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			warnings := 0
			for range trials {
				if Warning(test.sweep.draw(random)) != "" {
					warnings++
				}
			}
			t.Logf("%d warnings", warnings)
			require.GreaterOrEqual(t, 100*warnings/trials, test.least)
			require.LessOrEqual(t, 100*warnings/trials, test.most)
		})
	}
}

func TestDriftWarning(t *testing.T) {
	run := soundRun()
	run.Result.Series.Commits = []uint64{999, 999, 999, 999, 499, 499, 499, 499, 7}
	require.Equal(t, "the run may be too short for the throughput to settle, which fell by 50 % "+
		"from the first half to the second: raise --warm-up", Warning([]Run{run}))

	other := soundRun()
	other.Knobs = map[string]string{"theta": "1"}
	require.Regexp(t, "^1 of 2 runs may be too short .* fell by up to 50 %", Warning([]Run{run, other}))

	run.Load.Faults = []bench.Fault{{}}
	require.Empty(t, Warning([]Run{run}), "a fault explains the drift")
}
