package sweep

import (
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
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
	// Each ratio is the first value's result divided by the second's. That of a latency has no Estimate if a run had too
	// few calls for it, or if unfinished calls could reverse its verdict.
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
	// Resolution is the relative error of rounding to whole calls. It may be the same in every round, so the interval
	// is at least this wide on each side.
	Resolution float64 `json:"resolution,omitempty"`
	// Verdict is "differs" if the interval excludes 1, "equal" if it is within 10 % of 1, or else "inconclusive".
	// The first two need three pairs. Of the ratios of equal settings, one in 20 differs by chance.
	Verdict string `json:"verdict"`
	// Rounds is the total that would give a verdict, if Mean and Deviation stay as they are. It is 0 if there is one,
	// or if Resolution allows none.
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
		pairs := runPairs(runner.Pairs(having(first), having(second), func(run Run) int { return run.Repeat }))
		if len(pairs) == 0 {
			continue
		}
		others := maps.Clone(same[0].Knobs)
		delete(others, knob)
		ratios = append(ratios, Ratio{
			Knob: knob, First: first, Second: second, Others: others, Pairs: len(pairs),
			Throughput: pairs.throughput(), CPU: pairs.divided(cpu),
			P50: pairs.latency(p50, func(s *bench.Sample) bool { return s.P50IsLowerBound }),
			P99: pairs.p99(),
			Max: pairs.latency(longest, func(s *bench.Sample) bool { return s.MaxIsLowerBound }),
		})
	}
	return ratios
}

// runPairs has the dividend and the divisor of each round.
type runPairs [][2]Run

func (pairs runPairs) divided(figure func(Run) float64) Interval {
	values := runner.PairedRatios(pairs, figure)
	interval := IntervalOf(values)
	interval.Estimate = Estimate(ratio.Of(values))
	return interval
}

// any reports whether a run on one side has a property.
func (pairs runPairs) any(side int, has func(Run) bool) bool {
	return slices.ContainsFunc(pairs, func(pair [2]Run) bool { return has(pair[side]) })
}

func (pairs runPairs) throughput() Interval {
	interval := pairs.divided(nonzeroThroughput)
	resolutions := runner.Values(pairs, func(pair [2]Run) float64 { return max(resolution(pair[0]), resolution(pair[1])) })
	interval.Estimate = Estimate(ratio.Estimate(interval.Estimate).WithResolution(IntervalOf(resolutions).Median))
	return interval
}

// resolution returns the fraction by which the calls at the ends of the measurement may change the throughput, or 0 if
// that is not known. Each end cuts through a call, so a count may be off by one for each sequence of calls. Waiting does
// not count, because callers that wait for each other form one sequence. Turns are timed from one completion to another,
// so they round nothing.
func resolution(r Run) float64 {
	b := r.Result.Time
	if r.Result.Sample == nil || b == nil || r.InTurns {
		return 0
	}
	work := b.Function + b.Reads + b.Timestamp + b.Commit
	return 1 / max(1, min(float64(b.Operations), math.Floor(r.Result.Seconds/work.Seconds())))
}

// latency keeps an estimate from lower bounds only if it shows their side to be slower. In a run with a fault, a call
// that outlasts the measurement waits for the recovery, which does not depend on the load.
func (pairs runPairs) latency(figure func(Run) float64, isLowerBound func(*bench.Sample) bool) Interval {
	interval := pairs.divided(figure)
	isCutOff := func(r Run) bool {
		return r.Result.Sample != nil && isLowerBound(r.Result.Sample) && len(r.Load.Faults) == 0
	}
	e := interval.Estimate
	if (pairs.any(0, isCutOff) && e.Low <= 1) || (pairs.any(1, isCutOff) && e.High >= 1) {
		interval.Estimate = Estimate{}
	}
	return interval
}

func (pairs runPairs) p99() Interval {
	interval := pairs.latency(p99, func(s *bench.Sample) bool { return s.P99IsLowerBound })
	hasFewCalls := func(r Run) bool { return !r.Result.Sample.SupportsP99() }
	if pairs.any(0, hasFewCalls) || pairs.any(1, hasFewCalls) {
		interval.Estimate = Estimate{}
	}
	return interval
}
