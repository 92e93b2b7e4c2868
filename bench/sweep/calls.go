package sweep

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/runner"
)

// CallSummary summarises the bench.CallStats of several runs. Offered and Goodput are rates, and the rest are
// fractions of Offered.
type CallSummary struct {
	Offered Interval `json:"offered_per_second"`
	// Goodput counts the offered calls that were in time, even if they ended after the measurement.
	Goodput Interval `json:"goodput_per_second"`
	InTime  Interval `json:"in_time"`
	Refused Interval `json:"refused"`
	Late    Interval `json:"late"`
	Unknown Interval `json:"unknown"`
	Dropped Interval `json:"dropped"`
}

// summariseCalls returns nil unless every run has a deadline.
func summariseCalls(runs []Run) *CallSummary {
	if slices.ContainsFunc(runs, func(r Run) bool { return r.Result.Calls == nil }) {
		return nil
	}
	fraction := func(of func(*bench.CallStats) uint64) Interval {
		return IntervalOf(runner.Values(runs, func(r Run) float64 {
			return float64(of(r.Result.Calls)) / float64(max(r.Result.Calls.Offered, 1))
		}))
	}
	offered := func(r Run) float64 { return float64(r.Result.Calls.Offered) / r.Result.Seconds }
	goodput := func(r Run) float64 { return float64(r.Result.Calls.InTime) / r.Result.Seconds }
	return &CallSummary{
		Goodput: IntervalOf(runner.Values(runs, goodput)),
		Offered: IntervalOf(runner.Values(runs, offered)),
		InTime:  fraction(func(c *bench.CallStats) uint64 { return c.InTime }),
		Refused: fraction(func(c *bench.CallStats) uint64 { return c.Refused }),
		Late:    fraction(func(c *bench.CallStats) uint64 { return c.Late }),
		Unknown: fraction(func(c *bench.CallStats) uint64 { return c.Unknown }),
		Dropped: fraction(func(c *bench.CallStats) uint64 { return c.Dropped }),
	}
}

// reachedFraction is the fraction of a rate that counts as reaching it. The calls in flight at the end are missing.
const reachedFraction = 0.9

// Shortfall returns a sentence if the setting's rate was not reached or offered calls were dropped, and otherwise "".
func (p Point) Shortfall() string {
	load, made := p.Setting.Load, p.Throughput.Median
	if load.Offered > 0 && p.Calls != nil && p.Calls.Dropped.Median > 0 {
		return fmt.Sprintf("The benchmark dropped %.2f %% of the offered calls: "+
			"too many were in flight, or its process fell behind.", 100*p.Calls.Dropped.Median)
	}
	rate := load.Rate * float64(max(load.Clients, 1))
	reached, verb := made >= reachedFraction*rate, "completed"
	if rate > 0 && p.Calls != nil {
		reached, verb = p.Calls.InTime.Median >= reachedFraction, "met the deadline"
	}
	if reached {
		return ""
	}
	return fmt.Sprintf("The rate of %s operations per second was not reached: %s per second %s.",
		runner.Number(rate), runner.Number(made), verb)
}
