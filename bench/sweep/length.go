package sweep

import (
	"slices"
	"time"
)

// This file decides how long a sweep lasts. The decision depends only on the stored runs, so that repeating a finished
// sweep's command measures nothing.

// enough reports whether the sweep ends after these runs, which are those of whole rounds.
func (o Options) enough(runs []Run) bool {
	last := lastRound(runs)
	if o.IsPrecise != nil && last >= RepeatsForInterval && o.IsPrecise(runs) {
		return true
	}
	next := timeOf(slices.DeleteFunc(slices.Clone(runs), func(run Run) bool { return run.Repeat != last }))
	return o.Budget > 0 && timeOf(runs)+next > o.Budget
}

// certainRounds returns the rounds that the sweep must have to be complete, given the runs so far.
func (o Options) certainRounds(runs []Run) int {
	if o.Budget == 0 && o.IsPrecise == nil {
		return o.Repeats
	}
	return max(1, lastRound(runs))
}

func lastRound(runs []Run) (round int) {
	for _, run := range runs {
		round = max(round, run.Repeat)
	}
	return round
}

func timeOf(runs []Run) (total time.Duration) {
	for _, run := range runs {
		total += run.Took
	}
	return total
}

// runClock sets Run.Took.
type runClock struct {
	began  time.Time
	failed bool // the last attempt was not stored, so the next one includes its time
}

func (c *runClock) time(s step, attempt func() (Run, error)) (Run, error) {
	if !c.failed && s.BusyRetries == 0 {
		c.began = time.Now()
	}
	run, err := attempt()
	run.Took = time.Since(c.began)
	c.failed = err != nil
	return run, err
}

// estimate predicts the remaining time of a sweep.
type estimate struct {
	began         time.Time
	planned, done time.Duration // the load time of all steps to run, and of the completed ones
	budget        time.Duration // what was left of it at began
	hasBudget     bool
}

func loadTime(s step) time.Duration { return s.Setting.Load.WarmUp + s.Setting.Load.Duration }

// left assumes that the overhead of starting, loading and checking stays the same.
func (e *estimate) left() time.Duration {
	elapsed := time.Since(e.began)
	left := e.planned
	if e.done > 0 {
		left = time.Duration(float64(e.planned-e.done) * float64(elapsed) / float64(e.done))
	}
	if e.hasBudget {
		left = min(left, max(e.budget-elapsed, 0))
	}
	return left
}
