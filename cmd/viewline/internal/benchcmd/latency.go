package benchcmd

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchcli"
)

// atLeast marks a figure that is only a lower bound.
func atLeast(isLowerBound bool, figure string) string {
	if isLowerBound {
		return "at least " + figure
	}
	return figure
}

// p50Cell, p99Cell and maxCell qualify a formatted latency by its sample, which is nil for an earlier release.
func p50Cell(s *bench.Sample, figure string) string {
	return atLeast(s != nil && s.P50IsLowerBound, figure)
}

func p99Cell(s *bench.Sample, figure string) string {
	if !s.SupportsP99() {
		return "-"
	}
	return atLeast(s != nil && s.P99IsLowerBound, figure)
}

func maxCell(s *bench.Sample, figure string) string {
	return atLeast(s != nil && s.MaxIsLowerBound, figure)
}

// starvedCell formats the share of starved callers, or returns a dash if the run did not measure it.
func starvedCell(load bench.Options, s *bench.Sample, share float64) string {
	if s == nil || load.Offered > 0 {
		return "-"
	}
	return benchcli.FormatShare(share)
}

// pointStarvedCell is starvedCell for the median of several runs. It does not hide starvation in a minority of them.
func pointStarvedCell(p sweep.Point) string {
	if p.Sample != nil && p.Starved.Median == 0 && p.Starved.High > 0 {
		return "up to " + benchcli.FormatShare(p.Starved.High)
	}
	return starvedCell(p.Setting.Load, p.Sample, p.Starved.Median)
}

// latencyCells returns the p50, the p99 and the maximum of a run, in milliseconds.
func latencyCells(r *bench.Result) (p50, p99, longest string) {
	if r.P99 == 0 {
		return "-", "-", "-"
	}
	return p50Cell(r.Sample, millis(r.P50)), p99Cell(r.Sample, millis(r.P99)), maxCell(r.Sample, millis(r.Max))
}

// latencySentence gives the mean and the maximum, which show the waiting that percentiles can hide. It returns "" if
// they do not cover every call: with a deadline, or in a result of an earlier release.
func latencySentence(r *bench.Result) string {
	if r.Sample == nil || r.Time == nil || r.Calls != nil {
		return ""
	}
	return fmt.Sprintf("The mean latency was %v, and the longest call took %s.\n",
		roundLatency(r.Time.Mean), maxCell(r.Sample, roundLatency(r.Max).String()))
}

// roundLatency keeps three significant digits.
func roundLatency(d time.Duration) time.Duration {
	unit := time.Nanosecond
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit)
}
