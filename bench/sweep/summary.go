package sweep

import (
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/runner"
)

// RepeatsForInterval is how many runs an interval needs.
const RepeatsForInterval = 6

// Interval is the median of several runs, with a distribution-free 95 % confidence interval.
type Interval struct {
	Median float64 `json:"median"`
	Low    float64 `json:"low"`
	High   float64 `json:"high"`
	// Known is set with at least RepeatsForInterval runs. Otherwise Low and High are the minimum and the maximum.
	Known bool `json:"known"`
	// Estimate is set only for the intervals of a Ratio.
	Estimate Estimate `json:"estimate,omitzero"`
}

// Point summarises the runs of one setting.
type Point struct {
	// Knobs has the value of each axis, and Setting is what was measured.
	Knobs   map[string]string `json:"knobs"`
	Setting Setting           `json:"setting"`
	Runs    int               `json:"runs"`
	// Backoff is the effective one, also if the setting leaves it to the mode.
	Backoff time.Duration `json:"backoff_ns"`
	// Throughput is in commits per second; P50, P99 and Max are in milliseconds.
	Throughput      Interval `json:"throughput"`
	P50             Interval `json:"p50_ms"`
	P99             Interval `json:"p99_ms"`
	Max             Interval `json:"max_ms"`
	AbortsPerCommit Interval `json:"aborts_per_commit"`
	// Starved is that of bench.Result: a fraction of the callers. It is unknown if Sample is nil.
	Starved Interval `json:"starved_share"`
	// Sample has the weakest support of the latencies in any run. It is nil for the runs of releases up to 1.3.
	Sample *bench.Sample `json:"sample,omitempty"`
	// CPU is the CPU time of all the cluster's processes for one commit, in milliseconds.
	CPU Interval `json:"cpu_ms_per_commit"`
	// HottestKey is that of bench.Result.
	HottestKey Interval `json:"hottest_key_share,omitzero"`
	// Reads is nil unless the setting has a staleness.
	Reads *ReadSummary `json:"reads,omitempty"`
	// Calls is nil unless the setting has a deadline. Throughput is then the goodput.
	Calls *CallSummary `json:"calls,omitempty"`
	// Time has the mean latency and then its parts. It is nil for the runs of earlier releases.
	Time []TimePart `json:"time,omitempty"`
	// Types is nil unless the workload has several types of transactions.
	Types []TypeSummary `json:"types,omitempty"`
}

// ReadSummary summarises the bench.ReadStats of several runs. P50, P99 and Max are in milliseconds.
type ReadSummary struct {
	Served Interval `json:"served"`
	Failed Interval `json:"failed"`
	P50    Interval `json:"p50_ms"`
	P99    Interval `json:"p99_ms"`
	Max    Interval `json:"max_ms"`
	// Sample is like that of a Point.
	Sample *bench.Sample `json:"sample,omitempty"`
}

// summariseReads returns nil unless every run has read statistics.
func summariseReads(runs []Run) *ReadSummary {
	if slices.ContainsFunc(runs, func(r Run) bool { return r.Result.Reads == nil }) {
		return nil
	}
	values := func(of func(Run) float64) Interval { return IntervalOf(runner.Values(runs, of)) }
	const ms = float64(time.Millisecond)
	return &ReadSummary{
		Served: values(func(r Run) float64 { return float64(r.Result.Reads.Served) }),
		Failed: values(func(r Run) float64 { return float64(r.Result.Reads.Failed) }),
		P50:    values(func(r Run) float64 { return float64(r.Result.Reads.P50) / ms }),
		P99:    values(func(r Run) float64 { return float64(r.Result.Reads.P99) / ms }),
		Max:    values(func(r Run) float64 { return float64(r.Result.Reads.Max) / ms }),
		Sample: weakestSample(runs, func(r Run) *bench.Sample { return r.Result.Reads.Sample }),
	}
}

// Summarise returns a Point for each setting, in the order of the knobs' values.
func Summarise(runs []Run) []Point {
	var points []Point
	for _, same := range groups(runs, "") {
		values := func(of func(Run) float64) Interval { return IntervalOf(runner.Values(same, of)) }
		points = append(points, Point{
			Knobs: same[0].Knobs, Setting: same[0].Setting, Runs: len(same), Backoff: same[0].Load.EffectiveBackoff(),
			Throughput: values(throughput), P50: values(p50), P99: values(p99), Max: values(longest), AbortsPerCommit: values(abortsPerCommit), CPU: values(cpu),
			HottestKey: values(func(r Run) float64 { return r.Result.HottestKey }),
			Reads:      summariseReads(same), Calls: summariseCalls(same),
			Starved: values(func(r Run) float64 { return r.Result.Starved }),
			Sample:  weakestSample(same, func(r Run) *bench.Sample { return r.Result.Sample }),
			Time:    summariseTime(same), Types: summariseTypes(same),
		})
	}
	return points
}

func throughput(r Run) float64      { return r.Result.CommitsPerSecond }
func p50(r Run) float64             { return float64(r.Result.P50) / float64(time.Millisecond) }
func p99(r Run) float64             { return float64(r.Result.P99) / float64(time.Millisecond) }
func longest(r Run) float64         { return float64(r.Result.Max) / float64(time.Millisecond) }
func abortsPerCommit(r Run) float64 { return r.Result.AbortsPerCommit }
func cpu(r Run) float64             { return r.Result.CPUPerThousand } // seconds per 1,000 commits are milliseconds per commit

// groups groups the runs that differ at most in one knob, and sorts the groups by the other knobs.
func groups(runs []Run, except string) [][]Run {
	others := func(run Run) map[string]string {
		knobs := maps.Clone(run.Knobs)
		delete(knobs, except)
		return knobs
	}
	sorted := slices.Clone(runs)
	slices.SortStableFunc(sorted, func(a, b Run) int { return compareKnobs(others(a), others(b)) })
	var all [][]Run
	for i, run := range sorted {
		if i == 0 || compareKnobs(others(sorted[i-1]), others(run)) != 0 {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], run)
	}
	return all
}

// compareKnobs orders knobs by name, and their values by size if they are numbers.
func compareKnobs(a, b map[string]string) int {
	names := slices.Sorted(maps.Keys(a))
	if order := slices.Compare(names, slices.Sorted(maps.Keys(b))); order != 0 {
		return order
	}
	for _, name := range names {
		if order := runner.CompareValues(a[name], b[name]); order != 0 {
			return order
		}
	}
	return 0
}

// IntervalOf summarises values, and sorts them. For none it returns the zero value.
func IntervalOf(values []float64) Interval {
	slices.Sort(values)
	i := runner.Summarize(values)
	return Interval{Median: i.Median, Low: i.Low, High: i.High, Known: i.Confident()}
}
