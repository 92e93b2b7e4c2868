package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// equalPhrase describes a ratio whose verdict is ratio.Equal.
const equalPhrase = "equal within 10 %"

// metric is a figure by which settings are compared.
type metric struct {
	name   string
	column string
	lower  bool // less is better
	of     func(sweep.Run) float64
	// zero returns what stands for a count of 0, so that ratios include such runs. If it is nil, 0 means not measured.
	zero func(sweep.Run) float64
	// in selects the figure's ratio. It is nil if a sweep.Ratio has none.
	in func(sweep.Ratio) sweep.Interval
	// support is nil unless the figure is a latency.
	support func(*bench.Sample) support
}

func oneCommit(r sweep.Run) float64 { return 1 / r.Result.Seconds }

func throughputMetric() metric {
	of := func(r sweep.Run) float64 { return r.Result.CommitsPerSecond }
	in := func(r sweep.Ratio) sweep.Interval { return r.Throughput }
	return metric{name: "throughput", column: "throughput", of: of, in: in, zero: oneCommit}
}

func goodputMetric() metric {
	of := func(r sweep.Run) float64 { return float64(r.Result.Calls.InTime) / r.Result.Seconds }
	return metric{name: "goodput", of: of, zero: oneCommit}
}

func p50Metric() metric {
	of := func(r sweep.Run) float64 { return r.Result.P50.Seconds() }
	in := func(r sweep.Ratio) sweep.Interval { return r.P50 }
	return metric{name: "median latency", lower: true, of: of, in: in, support: p50Support}
}

func p99Metric() metric {
	of := func(r sweep.Run) float64 { return r.Result.P99.Seconds() }
	in := func(r sweep.Ratio) sweep.Interval { return r.P99 }
	return metric{name: "p99 latency", column: "p99", lower: true, of: of, in: in, support: p99Support}
}

func cpuMetric() metric {
	of := func(r sweep.Run) float64 { return r.Result.CPUPerThousand }
	return metric{name: "CPU time per commit", column: "cpu", lower: true, of: of}
}

func abortsMetric() metric {
	of := func(r sweep.Run) float64 { return r.Result.AbortsPerCommit }
	halfAnAbort := func(r sweep.Run) float64 { return 0.5 / float64(max(r.Result.Commits, 1)) }
	return metric{name: "abort rate", lower: true, of: of, zero: halfAnAbort}
}

// runsOf returns the serializable runs of a setting.
func (d *data) runsOf(knobs map[string]string) []sweep.Run {
	return d.bySetting[sweep.KnobsOf(knobs)]
}

// supportOf returns the weakest support of a metric in the runs of a setting.
func (d *data) supportOf(m metric, knobs map[string]string) (weakest support) {
	if m.support == nil {
		return weakest
	}
	for _, run := range d.runsOf(knobs) {
		s := m.support(run.Result.Sample)
		weakest.isMissing = weakest.isMissing || s.isMissing
		weakest.isLowerBound = weakest.isLowerBound || s.isLowerBound
	}
	return weakest
}

// ratios divides the figure of one setting by that of another, in each round that has both.
func (d *data) ratios(m metric, numerator, denominator map[string]string) (ratios []float64) {
	if d.supportOf(m, numerator).isMissing || d.supportOf(m, denominator).isMissing {
		return nil
	}
	round := func(r sweep.Run) int { return r.Repeat }
	for _, pair := range runner.Pairs(d.runsOf(numerator), d.runsOf(denominator), round) {
		zero := 0.0
		if m.zero != nil {
			zero = min(m.zero(pair[0]), m.zero(pair[1]))
		}
		if a, b := cmp.Or(m.of(pair[0]), zero), cmp.Or(m.of(pair[1]), zero); a > 0 && b > 0 {
			ratios = append(ratios, a/b)
		}
	}
	return ratios
}

// judge estimates the ratio of two settings, as one of several ratios. Every comparison on a page rests on it. If
// sweep.Ratios withholds its estimate because of unfinished calls, the ratio is inconclusive, without Rounds.
func (d *data) judge(m metric, numerator, denominator map[string]string, among int) ratio.Estimate {
	ratios := d.ratios(m, numerator, denominator)
	if m.in == nil || len(ratios) == 0 {
		return ratio.Of(ratios).Among(among)
	}
	if e := ratio.Estimate(m.in(d.ratioOf(numerator, denominator)).Estimate); e.Pairs > 0 {
		return e.Among(among)
	}
	e := ratio.Of(ratios).Among(among)
	e.Verdict, e.Rounds = ratio.Inconclusive, 0
	return e
}

// ratioOf applies sweep.Ratios to any two settings that have a round in common.
func (d *data) ratioOf(numerator, denominator map[string]string) sweep.Ratio {
	const knob = "side"
	var runs []sweep.Run
	for side, knobs := range map[string]map[string]string{"above": numerator, "below": denominator} {
		for _, run := range d.runsOf(knobs) {
			run.Knobs = map[string]string{knob: side}
			runs = append(runs, run)
		}
	}
	return sweep.Ratios(runs, knob, "above", "below")[0]
}

// favors reports whether a ratio is a difference in favor of its numerator.
func (m metric) favors(e ratio.Estimate) bool {
	return e.Verdict == ratio.Differs && (e.Mean < 1) == m.lower
}

// ranking is a setting with the best figure, and the others by their ratio to it.
type ranking struct {
	leader             sweep.Point
	worse, equal, open []sweep.Point
	// ratios divide the leader by each other setting, in their order.
	ratios []ratio.Estimate
}

// hasWinner reports whether the leader is better than all others.
func (r ranking) hasWinner() bool { return len(r.equal)+len(r.open) == 0 }

// rank compares the best of some settings with the others. Any of them could have been the best, so the intervals allow
// for all their pairs, in each of the rankings that an answer has.
func (d *data) rank(m metric, points []sweep.Point, rankings int) ranking {
	best := 0
	for i, point := range points {
		gain := 0.0
		for _, r := range d.ratios(m, point.Knobs, points[best].Knobs) {
			gain += math.Log(r)
		}
		if d.supportOf(m, points[best].Knobs).isMissing || (gain != 0 && (gain < 0) == m.lower) {
			best = i
		}
	}
	r := ranking{leader: points[best]}
	for _, point := range slices.Concat(points[:best], points[best+1:]) {
		e := d.judge(m, r.leader.Knobs, point.Knobs, rankings*pairsOf(len(points)))
		r.ratios = append(r.ratios, e)
		switch {
		case m.favors(e):
			r.worse = append(r.worse, point)
		case e.Verdict == ratio.Equal:
			r.equal = append(r.equal, point)
		default:
			r.open = append(r.open, point)
		}
	}
	return r
}

func pairsOf(settings int) int { return settings * (settings - 1) / 2 }

// valuesOf names the value of a knob in each of some settings.
func valuesOf(knob string, points ...sweep.Point) string {
	var names []string
	for _, point := range points {
		names = append(names, describeValue(knob, point.Knobs[knob]))
	}
	return list(names)
}

// answer is the text below a plot's title, with the ratios on which it rests.
type answer struct {
	text   string // each sentence has a leading space
	ratios []ratio.Estimate
}

func (a *answer) say(format string, arguments ...any) {
	a.text += " " + upper(fmt.Sprintf(format, arguments...))
}

func (a *answer) restOn(ratios ...ratio.Estimate) { a.ratios = append(a.ratios, ratios...) }

// String returns the text, and what would settle its inconclusive ratios.
func (a *answer) String() string {
	if a.text == "" {
		return ""
	}
	rounds, isEarly, isCutOff := 0, false, false
	for _, e := range a.ratios {
		rounds = max(rounds, e.Rounds)
		isEarly = isEarly || (e.Pairs > 0 && e.Pairs < ratio.PairsMin) // their noise is unknown
		isCutOff = isCutOff || (e.Verdict == ratio.Inconclusive && e.Rounds == 0)
	}
	text := a.text[1:]
	switch {
	case isEarly:
		return fmt.Sprintf("%s A verdict needs at least %d rounds; raise --repeats.", text, ratio.PairsMin)
	case rounds > 0:
		text += fmt.Sprintf(" About %s rounds would settle what is inconclusive.", number(float64(rounds)))
	}
	if isCutOff {
		text += " Some runs were too short for their calls; raise --duration."
	}
	return text
}

// caveat returns the verdict of a ratio in parentheses, with a leading space, unless it is a difference.
func caveat(e ratio.Estimate) string {
	switch e.Verdict {
	case ratio.Differs:
		return ""
	case ratio.Equal:
		return " (" + equalPhrase + ")"
	}
	return " (inconclusive)"
}

// finding says what a ratio shows about its numerator.
func finding(e ratio.Estimate) string {
	switch {
	case e.Pairs == 0:
		return "unknown"
	case e.Verdict == ratio.Equal:
		return equalPhrase
	case e.Verdict != ratio.Differs:
		return "inconclusive"
	case e.Mean > 1:
		return "higher"
	}
	return "lower"
}

// bounds returns the ends of the intervals of some ratios, multiplied by a scale.
func bounds(ratios []ratio.Estimate, scale float64) (all []float64) {
	for _, e := range ratios {
		all = append(all, scale*e.Low, scale*e.High)
	}
	return all
}

// tally counts the findings of the ratios of several settings, as in "lower in 2 of 3 settings (0.50 to 0.71 times as
// much) and inconclusive in 1". A range covers the intervals.
func tally(ratios []ratio.Estimate) string {
	if len(ratios) == 1 {
		return fmt.Sprintf("%s, with a ratio of %v", finding(ratios[0]), ratios[0])
	}
	var parts []string
	for _, found := range []string{"higher", "lower", equalPhrase, "inconclusive", "unknown"} {
		some := slices.DeleteFunc(slices.Clone(ratios), func(e ratio.Estimate) bool { return finding(e) != found })
		if len(some) == 0 {
			continue
		}
		part := fmt.Sprintf("%s in %d", found, len(some))
		if len(parts) == 0 {
			part += fmt.Sprintf(" of %d settings", len(ratios))
		}
		if some[0].Verdict == ratio.Differs {
			part += fmt.Sprintf(" (%s times as much)", span(bounds(some, 1), precisely))
		}
		parts = append(parts, part)
	}
	return list(parts)
}
