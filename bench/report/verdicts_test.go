package report

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// scaledSweep has six rounds of some modes at two values of a knob. All figures of a run are better by its factor.
func scaledSweep(t *testing.T, knob string, modes []string, factor func(sweep.Run) float64) Sweep {
	rates := map[string][]float64{}
	for _, mode := range modes {
		rates[mode] = []float64{0, 0}
	}
	header, runs := modeSweep(t, knob, []string{"1", "2"}, rates)
	header.Plan.Axes = append(header.Plan.Axes, sweep.Axis{Knob: knobConcurrency, Values: modes})
	slices.SortFunc(runs, func(a, b sweep.Run) int {
		return strings.Compare(sweep.KnobsOf(a.Knobs), sweep.KnobsOf(b.Knobs))
	})
	for _, run := range runs {
		f, r := factor(run), run.Result
		r.CommitsPerSecond, r.AbortsPerCommit, r.CPUPerThousand = 1000*f, 1/f, 1/f
		r.P99 = time.Duration(float64(10*time.Millisecond) / f)
		r.Aborts = map[string]uint64{"stale read": uint64(float64(r.Commits) / f)}
		r.Sample = &bench.Sample{Finished: r.Commits}
	}
	return Sweep{Name: "scaled", Header: header, Runs: runs}
}

// occTimes gives plain OCC a factor for each round.
func occTimes(factors ...float64) func(sweep.Run) float64 {
	return func(run sweep.Run) float64 {
		if run.Load.Concurrency == bench.OCC {
			return factors[(run.Repeat-1)%len(factors)]
		}
		return 1
	}
}

// sentences returns the answers and the notes of a sweep's page.
func sentences(t *testing.T, s Sweep) string {
	page, err := Of(s.Header, s.Runs)
	require.NoError(t, err)
	var all []string
	for _, plot := range page.Plots {
		all = append(append(all, plot.Answer), plot.Notes...)
	}
	return strings.Join(all, "\n")
}

const winnerPattern = `(is highest|is lowest|are rarest) with`

func TestAWinnerNeedsADifference(t *testing.T) {
	for name, test := range map[string]struct {
		modes    []string
		factors  []float64
		want     string
		isWinner bool
	}{
		"noise": {
			factors: []float64{0.7, 1.4, 0.8, 1.3, 1.02, 1.04},
			want:    `no clear leader in throughput \(the order is inconclusive\). About \d+ rounds would settle`,
		},
		"equal": {factors: []float64{0.99, 1.03}, want: `no clear leader in throughput \(equal within 10 %\).\n`},
		"twice": {
			factors: []float64{1.8, 2.2}, isWinner: true,
			want: `(?s)is highest with plain OCC.*are rarest with plain OCC.*is lowest with plain OCC`,
		},
		"one ratio": {factors: []float64{1.05, 1.3}, isWinner: true, want: `is highest with plain OCC`},
		"a large lead that varies": {
			factors: []float64{1.01, 1.02, 9},
			want:    `no clear leader in throughput \(the order is inconclusive, but plain OCC led in every round\)`,
		},
		"the same, but one round is lost": {
			factors: []float64{1.01, 1.02, 9, 0.99, 1.02, 9},
			want:    `no clear leader in throughput \(the order is inconclusive\)`,
		},
		"the same among ten": {
			modes:   []string{"queues", "no-wait", "wait-die"},
			factors: []float64{1.05, 1.3}, want: `no clear leader in throughput \(the order is inconclusive`,
		},
	} {
		modes := append([]string{"dependencies", "occ"}, test.modes...)
		text := sentences(t, scaledSweep(t, knobTheta, modes, occTimes(test.factors...)))
		assert.Regexp(t, test.want, text, name)
		if !test.isWinner {
			assert.NotRegexp(t, winnerPattern, text, name)
		}
	}
}

func TestAWinnerBeatsEveryOtherMode(t *testing.T) {
	s := scaledSweep(t, knobTheta, []string{"dependencies", "queues", "occ"}, func(run sweep.Run) float64 {
		if run.Load.Concurrency == bench.Queues {
			return 0.9
		}
		return occTimes(0.3, 1.4)(run) // the lowest median, but much noise
	})
	text := sentences(t, s)
	assert.NotRegexp(t, winnerPattern, text)
	assert.Contains(t, text, "plain OCC and dependencies share the lead in throughput (the order is inconclusive).")
}

func TestAModeWithoutAbortsCanWin(t *testing.T) {
	s := scaledSweep(t, knobTheta, []string{"dependencies", "occ"}, occTimes(1))
	for _, run := range s.Runs {
		if run.Load.Concurrency == bench.Dependencies {
			run.Result.AbortsPerCommit = 0
		}
	}
	assert.Contains(t, sentences(t, s), "aborts are rarest with dependencies: 0 per commit")
}

func TestEqualSettingsRarelyHaveAClaim(t *testing.T) {
	const sweeps = 30
	random := rand.New(rand.NewPCG(1, 2))
	claims := map[string]int{}
	for range sweeps {
		s := scaledSweep(t, knobTheta, []string{"occ", "queues", "dependencies", "no-wait"}, func(sweep.Run) float64 {
			return math.Exp(0.2 * random.NormFloat64())
		})
		text := sentences(t, s)
		for _, claim := range []string{"is highest with", "cross over", "modes keep", "lower in", "have fewer"} {
			if strings.Contains(text, claim) {
				claims[claim]++
			}
		}
	}
	for claim, times := range claims {
		assert.LessOrEqual(t, times, sweeps/10, claim)
	}
}

func TestTrendsHaveVerdicts(t *testing.T) {
	for _, knob := range []string{knobTheta, knobShards, knobCallers, "reads"} {
		for _, test := range []struct {
			factors     []float64
			want, avoid string
		}{
			{[]float64{0.7, 1.5}, `inconclusive.* About \d+ rounds`, `throughput (grows|falls)|equal within`},
			{[]float64{0.99, 1.02}, `equal within 10 %`, `throughput (grows|falls)|inconclusive`},
			{[]float64{1.9, 2.1}, `2,000`, `equal within|inconclusive`},
		} {
			s := scaledSweep(t, knob, []string{"occ"}, func(run sweep.Run) float64 {
				if run.Knobs[knob] == "1" {
					return 1
				}
				return occTimes(test.factors...)(run)
			})
			page, _ := pageOf(t, "trend.html", s.Header, s.Runs)
			answer := plotOf(t, page, "throughput-by-"+knob).Answer
			assert.Regexp(t, test.want, answer, knob)
			assert.NotRegexp(t, test.avoid, answer, knob)
		}
	}
}

func TestRatiosDivideByTheFirstValue(t *testing.T) {
	for _, test := range []struct {
		modes            []string
		axis, row, first string
		ratio            float64
	}{
		{
			[]string{"dependencies", "occ"},
			"plain OCC ÷ dependencies",
			"| occ : dependencies | 2 |", "dependencies : occ", 2,
		},
		{
			[]string{"occ", "dependencies"},
			"dependencies ÷ plain OCC",
			"| dependencies : occ | 0.5 |", "occ : dependencies", 0.5,
		},
	} {
		s := scaledSweep(t, "reads", test.modes, occTimes(2))
		page, _ := pageOf(t, "direction.html", s.Header, s.Runs)
		chart := plotOf(t, page, "ratios").Chart
		assert.Equal(t, test.axis, chart.X)
		assert.InDelta(t, test.ratio, chart.Rows[0].Y, 1e-9)
		for _, row := range chart.Rows {
			assert.Equal(t, "plain OCC is better", chart.Series[row.Series])
		}
		assert.Contains(t, markdownOf(s), test.row)
		assert.Contains(t, csvOf(s), ","+test.first+",ratio of commits/s,")
	}
}

func TestTablesAndComparisonsHaveVerdicts(t *testing.T) {
	modes := []string{"dependencies", "occ"}
	noisy := scaledSweep(t, "reads", modes, occTimes(0.7, 1.5))
	assert.Regexp(t, `(?s)About \d+ rounds would settle.*occ : dependencies \| \?1.02 \[`, markdownOf(noisy))

	before := scaledSweep(t, "reads", modes, occTimes(1))
	before.Name = "before"
	page, err := Compare(before, noisy)
	require.NoError(t, err)
	assert.Regexp(t, `^With scaled instead of before, the throughput is equal within 10 % in 2 of 4 settings and `+
		`inconclusive in 2\..* About \d+ rounds`, plotOf(t, page, "ratios").Answer)
}

func TestTitleFitsTheSweep(t *testing.T) {
	for title, g := range map[string]generated{
		"viewline under contention":  {backends: []string{"vr", "raft"}, thetas: []float64{0, 1.2}},
		"viewline on VR and on Raft": {backends: []string{"vr", "raft"}, thetas: []float64{0}},
		"viewline under load":        {backends: []string{"vr"}, thetas: []float64{0}},
	} {
		g.callers, g.repeats, g.factor = []int{1, 64}, 1, 1
		page, err := Of(g.sweep(t))
		require.NoError(t, err)
		assert.Equal(t, title, page.Title)
	}
}

func TestRecoveryNeedsItsShare(t *testing.T) {
	for _, test := range []struct {
		after []uint64
		want  dip
	}{
		{[]uint64{100, 60, 100, 100}, dip{}},
		{[]uint64{0, 50, 70, 80}, dip{outage: time.Second, length: 3 * time.Second}},
		{[]uint64{10, 50, 50, 50}, dip{length: 4 * time.Second, isOpen: true}},
	} {
		series := bench.Series{Interval: time.Second, Commits: slices.Concat([]uint64{100}, test.after, []uint64{0})}
		found, measured := recovery(series, time.Second, time.Minute)
		require.True(t, measured)
		assert.Equal(t, test.want, found, test.after)
	}
}
