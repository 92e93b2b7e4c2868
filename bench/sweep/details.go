package sweep

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/runner"
)

// TimePart summarises the mean latency, or one of the parts of bench.Breakdown.
type TimePart struct {
	Name   string   `json:"name"`
	Millis Interval `json:"ms"`
}

// summariseTime returns the mean latency and then its parts, or nil unless every run has them.
func summariseTime(runs []Run) []TimePart {
	if slices.ContainsFunc(runs, func(r Run) bool { return r.Result.Time == nil }) {
		return nil
	}
	values := func(of func(Run) float64) Interval { return IntervalOf(runner.Values(runs, of)) }
	parts := []TimePart{{"mean", values(func(r Run) float64 { return millis(r.Result.Time.Mean) })}}
	for name := range runs[0].Result.Time.Parts() {
		part := func(r Run) float64 { return millis(maps.Collect(r.Result.Time.Parts())[name]) }
		parts = append(parts, TimePart{name, values(part)})
	}
	return parts
}

// TypeSummary summarises the bench.TypeStats of the runs in which a type occurred. P50 and P99 are in milliseconds.
type TypeSummary struct {
	Name             string   `json:"name"`
	Runs             int      `json:"runs"`
	Throughput       Interval `json:"throughput"`
	P50              Interval `json:"p50_ms"`
	P99              Interval `json:"p99_ms"`
	RetriesPerCommit Interval `json:"retries_per_commit"`
	// RolledBack is the fraction of the transactions that the workload ended with bench.ErrRollback.
	RolledBack Interval `json:"rolled_back"`
	// Sample is like that of a Point.
	Sample *bench.Sample `json:"sample,omitempty"`
}

func summariseTypes(runs []Run) (types []TypeSummary) {
	byName := map[string][]bench.TypeStats{}
	for _, run := range runs {
		for _, stats := range run.Result.Types {
			byName[stats.Name] = append(byName[stats.Name], stats)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		values := func(of func(bench.TypeStats) float64) Interval { return IntervalOf(runner.Values(byName[name], of)) }
		types = append(types, TypeSummary{
			Name: name, Runs: len(byName[name]),
			Throughput:       values(func(s bench.TypeStats) float64 { return s.CommitsPerSecond }),
			P50:              values(func(s bench.TypeStats) float64 { return millis(s.P50) }),
			P99:              values(func(s bench.TypeStats) float64 { return millis(s.P99) }),
			RetriesPerCommit: values(func(s bench.TypeStats) float64 { return s.RetriesPerCommit }),
			Sample:           weakestSample(byName[name], func(s bench.TypeStats) *bench.Sample { return s.Sample }),
			RolledBack: values(func(s bench.TypeStats) float64 {
				return float64(s.Rollbacks) / float64(max(s.Commits, 1))
			}),
		})
	}
	return types
}

// weakestSample returns the fewest finished calls and the most unfinished ones of any run. A median is a lower bound if
// one of its values is. It returns nil unless every run has a sample.
func weakestSample[T any](runs []T, of func(T) *bench.Sample) *bench.Sample {
	weakest := &bench.Sample{Finished: math.MaxUint64}
	for _, run := range runs {
		s := of(run)
		if s == nil {
			return nil
		}
		weakest.Finished = min(weakest.Finished, s.Finished)
		weakest.Unfinished = max(weakest.Unfinished, s.Unfinished)
		weakest.P50IsLowerBound = weakest.P50IsLowerBound || s.P50IsLowerBound
		weakest.P99IsLowerBound = weakest.P99IsLowerBound || s.P99IsLowerBound
		weakest.MaxIsLowerBound = weakest.MaxIsLowerBound || s.MaxIsLowerBound
	}
	return weakest
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
