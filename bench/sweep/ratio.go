package sweep

import (
	"maps"
	"slices"
	"strconv"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/internal/testkit/ratio"
)

// Ratio compares two values of a knob, with the other knobs fixed. It divides only runs of the same round, so that
// drift in the machine's speed cancels out.
type Ratio struct {
	Knob   string `json:"knob"`
	First  string `json:"first"`
	Second string `json:"second"`
	// Others are the values of the other knobs.
	Others map[string]string `json:"others"`
	Pairs  int               `json:"pairs"`
	// Each ratio is the first value's result divided by the second's.
	Throughput Interval `json:"throughput"`
	P50        Interval `json:"p50"`
	P99        Interval `json:"p99"`
	Max        Interval `json:"max"`
	CPU        Interval `json:"cpu_per_commit"`
}

// Estimate is the geometric mean of the ratios of the rounds, and what it shows. Unlike the interval of a median, its
// interval narrows with every round.
type Estimate struct {
	Pairs int     `json:"pairs"`
	Mean  float64 `json:"geometric_mean"`
	// Low and High are Student's 95 % interval of the logarithms. They are 0 with fewer than two pairs.
	Low  float64 `json:"low"`
	High float64 `json:"high"`
	// Deviation is the standard deviation of the ratios' natural logarithms.
	Deviation float64 `json:"log_deviation"`
	// Verdict is "differs" if the interval excludes 1, "equal" if it is within 10 % of 1, or else "inconclusive".
	// The first two need three pairs. Of the ratios of equal settings, one in 20 differs by chance.
	Verdict string `json:"verdict"`
	// Rounds is the total that would give a verdict, if Mean and Deviation stay as they are. It is 0 if there is one.
	Rounds int `json:"rounds_to_settle,omitempty"`
}

// Numbers reports whether all values are numeric, as opposed to names such as vr and raft.
func (a Axis) Numbers() bool {
	return !slices.ContainsFunc(a.Values, func(value string) bool {
		_, err := strconv.ParseFloat(value, 64)
		return err != nil
	})
}

// nonzeroThroughput counts a goodput of 0 as one commit. A ratio would otherwise omit the worst runs.
func nonzeroThroughput(r Run) float64 {
	if r.Result.Calls != nil && r.Result.Commits == 0 {
		return 1 / r.Result.Seconds
	}
	return throughput(r)
}

// Ratios returns a Ratio for each setting of the other knobs that was measured with both values.
func Ratios(runs []Run, knob, first, second string) []Ratio {
	var ratios []Ratio
	for _, same := range groups(runs, knob) {
		having := func(value string) []Run {
			return slices.DeleteFunc(slices.Clone(same), func(run Run) bool { return run.Knobs[knob] != value })
		}
		pairs := runner.Pairs(having(first), having(second), func(run Run) int { return run.Repeat })
		if len(pairs) == 0 {
			continue
		}
		divided := func(of func(Run) float64) Interval {
			values := runner.PairedRatios(pairs, of)
			interval := IntervalOf(values)
			interval.Estimate = Estimate(ratio.Of(values))
			return interval
		}
		others := maps.Clone(same[0].Knobs)
		delete(others, knob)
		ratios = append(ratios, Ratio{
			Knob: knob, First: first, Second: second, Others: others, Pairs: len(pairs),
			Throughput: divided(nonzeroThroughput), P50: divided(p50), P99: divided(p99),
			Max: divided(longest), CPU: divided(cpu),
		})
	}
	return ratios
}
