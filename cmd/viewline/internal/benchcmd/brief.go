package benchcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// tpccNote accompanies every table of --kind tpcc.
const tpccNote = "The workload is derived from TPC-C, and is not comparable to published TPC-C results.\n"

// warn prints each part of a sweep.Warning on its own line.
func (a *app) warn(warnings string) {
	for warning := range strings.SplitSeq(warnings, "; ") {
		if warning != "" {
			fmt.Fprintf(a.Err, "warning: %s\n", warning)
		}
	}
}

// runsWarning is sweep.Warning for the runs of `viewline bench`.
func runsWarning(results []*bench.Result) string { return sweep.Warning(asRuns(results)) }

// backoffNote returns a paragraph with the backoff of each mode, or "" if there are no runs.
func backoffNote(runs []sweep.Run) string {
	if len(runs) == 0 {
		return ""
	}
	return fmt.Sprintf("\nBackoff: %s.\n", sweep.Backoffs(runs))
}

// asRuns converts the results of `viewline bench`, except for baselines, to the runs of a sweep.
func asRuns(results []*bench.Result) []sweep.Run {
	var runs []sweep.Run
	for _, r := range results {
		if r.Verdict != bench.Baseline {
			runs = append(runs, asRun(r))
		}
	}
	return runs
}

func asRun(r *bench.Result) sweep.Run {
	knobs := map[string]string{"callers": fmt.Sprint(r.Options.Callers), "theta": fmt.Sprint(r.Options.Theta)}
	return sweep.Run{Setting: sweep.Setting{Load: r.Options}, Knobs: knobs, Result: r}
}

// briefTable prints the default table of `viewline bench`.
func (a *app) briefTable(results []*bench.Result) error {
	rows := make([][]any, len(results))
	for i, r := range results {
		p50, p99, _ := latencyCells(r)
		rows[i] = []any{
			string(r.Options.Kind), r.Options.Callers, r.Options.Theta, fmt.Sprintf("%.0f", r.CommitsPerSecond),
			p50, p99, starvedCell(r.Options, r.Sample, r.Starved),
			formatMeasured(r.Commits > 0, "%.2f", r.AbortsPerCommit), r.Verdict,
		}
	}
	header := []string{"kind", "callers", "theta", "commits/s", "p50 ms", "p99 ms", "starved", "aborts/commit", "verdict"}
	return a.WriteTable(header, rows)
}

// conclusion sums up the verified runs, or returns "" if there are none.
func conclusion(results []*bench.Result) string {
	unverified := func(r *bench.Result) bool { return r.Verdict != bench.Serializable }
	results = slices.DeleteFunc(slices.Clone(results), unverified)
	if len(results) == 0 {
		return ""
	}
	slices.SortFunc(results, func(a, b *bench.Result) int { return cmp.Compare(a.CommitsPerSecond, b.CommitsPerSecond) })
	slowest, fastest := results[0], results[len(results)-1]
	if len(results) == 1 {
		return fmt.Sprintf("\nThe cluster made %.0f commits/s%s.\n%s",
			slowest.CommitsPerSecond, largestPart(slowest), latencySentence(slowest))
	}
	describe := func(r *bench.Result) string {
		return fmt.Sprintf("%.0f commits/s (callers=%d theta=%g)", r.CommitsPerSecond, r.Options.Callers, r.Options.Theta)
	}
	return fmt.Sprintf("\nThroughput ranges from %s to %s.\n", describe(slowest), describe(fastest))
}

// largestPart returns a clause about the largest part of the latency, or "" if it was not measured or nothing committed.
func largestPart(r *bench.Result) string {
	b, whole := r.Time, "the latency"
	if b == nil || b.Mean == 0 || r.CommitsPerSecond == 0 {
		return ""
	}
	if r.Calls != nil {
		whole = "the time of all calls"
	}
	largest, longest := "", time.Duration(0)
	for name, took := range b.Parts() {
		if took >= longest {
			largest, longest = name, took
		}
	}
	return fmt.Sprintf("; the largest part of %s was %q (%.0f %%)", whole, largest, 100*float64(longest)/float64(b.Mean))
}
