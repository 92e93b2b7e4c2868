package sweep

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/measure/benchcli"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// Warning returns the reasons to doubt the figures of these runs, separated by "; ", or "" if there are none. They are
// a busy machine, a throughput that has not settled, too few calls, calls that starved or outlasted the measurement,
// and the latencies of earlier releases.
func Warning(runs []Run) string {
	usages := make([]hostload.Usage, len(runs))
	retries := 0
	for i, run := range runs {
		usages[i] = hostload.Usage(run.Result.Interference)
		retries += run.BusyRetries
	}
	warnings := []string{runner.BusyWarning(usages, retries), driftWarning(runs)}
	for _, d := range doubts() {
		affected := slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return !d.applies(r) })
		if len(affected) > 0 {
			warnings = append(warnings, nameRuns(len(affected), len(runs))+" "+d.describe(affected))
		}
	}
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; ")
}

// nameRuns returns the subject of a warning.
func nameRuns(count, all int) string {
	if all == 1 {
		return "the run"
	}
	return fmt.Sprintf("%d of %d runs", count, all)
}

// doubt is a warning that each run deserves or not, whatever the other runs show.
type doubt struct {
	applies func(Run) bool
	// describe returns the warning without its subject.
	describe func(affected []Run) string
}

func doubts() []doubt {
	says := func(text string) func([]Run) string { return func([]Run) string { return text } }
	return []doubt{
		{hasCoarseThroughput, says("completed too few calls for a precise throughput: raise --duration")},
		{
			func(r Run) bool { return !r.Result.Sample.SupportsP99() },
			says(fmt.Sprintf("completed fewer than %d calls, too few for a p99: raise --duration", benchcli.CallsForP99)),
		},
		{func(r Run) bool { return r.Result.Starved > 0 && !r.ExpectsWaits }, describeStarvation},
		{func(r Run) bool { return hasUnfinishedTail(r) && !r.ExpectsWaits }, describeUnfinishedTail},
		{
			func(r Run) bool { return r.Result.Sample == nil && r.Load.WarmUp > 0 },
			says("came from release 1.3 or earlier, whose latency omits the calls that began in the warm-up: " +
				"measure again to include them"),
		},
	}
}

// resolutionMax is the resolution above which a run has too few calls.
const resolutionMax = 0.1

func hasCoarseThroughput(r Run) bool { return resolution(r) > resolutionMax }

// hasUnfinishedTail reports whether the end of the measurement cut off a call so long that it may have lasted much
// longer still. The warning of starvation includes that.
func hasUnfinishedTail(r Run) bool {
	s := r.Result.Sample
	return s != nil && s.MaxIsLowerBound && r.Result.Max.Seconds() > r.Result.Seconds/2 && r.Result.Starved == 0
}

func describeStarvation(runs []Run) string {
	share := slices.Max(runner.Values(runs, func(r Run) float64 { return r.Result.Starved }))
	bound := ""
	if len(runs) > 1 {
		bound = "up to "
	}
	return fmt.Sprintf("starved %s%s of the callers, which completed nothing: %s",
		bound, benchcli.FormatShare(share), latencyAdvice(runs))
}

func describeUnfinishedTail(runs []Run) string {
	took := time.Duration(slices.Max(runner.Values(runs, longest)) * float64(time.Millisecond))
	return fmt.Sprintf("ended before the longest call, which took at least %v: %s",
		took.Round(time.Millisecond), latencyAdvice(runs))
}

// latencyAdvice names the flags that help against the long calls of these runs.
func latencyAdvice(runs []Run) string {
	var mean, backoff, overdue time.Duration
	for _, run := range runs {
		if b := run.Result.Time; b != nil {
			mean += b.Mean
			backoff += b.Backoff
			overdue += b.Overdue
		}
	}
	switch {
	case overdue > mean/2:
		return "lower --rate, or raise --callers"
	case backoff > mean/2:
		return "lower --backoff-limit to shorten the waits, or raise --duration to measure them"
	default:
		return "raise --duration"
	}
}
