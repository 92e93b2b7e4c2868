package report

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// The series of a plot of ratios. Series 0 and 1 are the settings in which one of the compared values is better.
const (
	seriesEqual = 2 + iota
	seriesInconclusive
)

// outcome is the result for one metric in one setting.
type outcome struct {
	where string
	ratio ratio.Estimate
}

// equalTermsFlag makes a sweep measure both backends on equal terms.
const equalTermsFlag = "--vary backend=vr,raft"

// ratioPlots plots the ratios between the values of the compared knob. Backends on equal terms come first.
func (d *data) ratioPlots() (plots []Plot) {
	compared, ok := d.axis(d.compared)
	if !ok {
		return nil
	}
	comparisons := sweep.Comparisons(d.runs, sweep.Axis{Knob: compared.knob, Values: compared.values})
	if len(comparisons) > 0 && comparisons[0].Backends() { // omit two settings of one backend
		comparisons = slices.DeleteFunc(comparisons, func(c sweep.Comparison) bool { return !c.Backends() })
	}
	for _, c := range comparisons {
		plot, ok := d.ratioPlot(c, len(comparisons))
		if !ok {
			continue
		}
		if len(plots) > 0 {
			plot.ID += fmt.Sprint("-", len(plots)+1)
		}
		if c.Backends() {
			plot.Title, plot.Answer = termsOf(c, plot.Answer)
		}
		if c.Backends() && !comparisons[0].EqualTerms() {
			plot.Notes = append(plot.Notes, "This sweep has no runs on equal terms. To measure them: "+equalTermsFlag)
		}
		plots = append(plots, plot)
	}
	return plots
}

// termsOf returns the title of a comparison of two backends, and its answer with the terms in front.
func termsOf(c sweep.Comparison, answer string) (title, qualified string) {
	a, b := backendName(c.Terms[0].Backend), backendName(c.Terms[1].Backend)
	if c.EqualTerms() {
		return fmt.Sprintf("%s or %s, on equal terms?", a, b), fmt.Sprintf("Both run with %v. %s", c.Terms[0], answer)
	}
	return fmt.Sprintf("%s or %s, on unequal terms?", a, b),
		fmt.Sprintf("%s runs with %v, and %s with %v: this compares configurations, not protocols. %s", a, c.Terms[0], b, c.Terms[1], answer)
}

// ratioPlot plots one of so many comparisons.
func (d *data) ratioPlot(c sweep.Comparison, comparisons int) (Plot, bool) {
	names := [2]string{describeValue(c.Knob, c.Values[0]), describeValue(c.Knob, c.Values[1])}
	title := fmt.Sprintf("%s or %s?", upper(names[0]), names[1])
	if c.Knob == knobSweep {
		names, title = c.Values, "What has changed?"
	}
	later := d.laterOf(c)
	first := 1 - later
	chart := Chart{
		Kind: "ratios", X: names[later] + " ÷ " + names[first],
		Series: []string{names[0] + " is better", names[1] + " is better", equalPhrase, "inconclusive"},
		Colors: []int{d.color(c.Knob, c.Values[0]), d.color(c.Knob, c.Values[1])},
	}
	settings := d.sharedSettings(c)
	if len(settings) == 0 {
		return Plot{}, false
	}
	metrics := []metric{throughputMetric(), p99Metric(), cpuMetric()}
	t := newTable(d, "metric", "pairs", "ratio", "low", "high", "better")
	results := make([][]outcome, len(metrics))
	for y, knobs := range settings {
		where := cmp.Or(d.describeWithout(d.compared, knobs), "all runs")
		chart.YNames = append(chart.YNames, where)
		for i, m := range metrics {
			numerator := withKnob(knobs, c.Knob, c.Values[later])
			e := d.judge(m, numerator, withKnob(knobs, c.Knob, c.Values[first]), comparisons*len(settings))
			results[i] = append(results[i], outcome{where, e})
			if e.Pairs == 0 {
				continue // not measured
			}
			series, interval := seriesOf(m, e, later), drawnInterval(e)
			chart.Rows = append(chart.Rows, rowOf(i, series, float64(y), interval))
			t.add(withKnob(knobs, c.Knob, ""), m.column, e.Pairs, interval, chart.Series[series])
		}
	}
	for _, m := range metrics {
		chart.Panels = append(chart.Panels, m.name)
	}
	return Plot{
		ID: "ratios", Title: title, Chart: chart, CSV: t.String(),
		Answer: answerRatios([2]string{names[later], names[first]}, metrics, results) + d.lowerBounds(c, names),
		Notes:  []string{noteRatios(c.Knob, comparisons*len(settings))},
	}, true
}

// lowerBounds has a sentence, with a leading space, for each side of a comparison whose p99 may be too low.
func (d *data) lowerBounds(c sweep.Comparison, names [2]string) (text string) {
	for side, value := range c.Values {
		if slices.ContainsFunc(d.points, func(p sweep.Point) bool {
			return p.Knobs[c.Knob] == value && p99Support(p.Sample).isLowerBound
		}) {
			text += fmt.Sprintf(" With %s, some runs give only a lower bound of the p99.", names[side])
		}
	}
	return text
}

// laterOf returns the index of the value that comes later on the command line. As in the table of a sweep, it is
// divided by the other one.
func (d *data) laterOf(c sweep.Comparison) int {
	for _, a := range d.planned {
		if a.Knob == c.Knob && slices.Index(a.Values, c.Values[0]) > slices.Index(a.Values, c.Values[1]) {
			return 0
		}
	}
	return 1
}

// sharedSettings returns the knobs of the first value's settings that have a round in common with the second value.
func (d *data) sharedSettings(c sweep.Comparison) (settings []map[string]string) {
	for _, point := range d.points {
		other := withKnob(point.Knobs, c.Knob, c.Values[1])
		if point.Knobs[c.Knob] == c.Values[0] && len(d.ratios(throughputMetric(), point.Knobs, other)) > 0 {
			settings = append(settings, point.Knobs)
		}
	}
	slices.SortStableFunc(settings, func(a, b map[string]string) int {
		return d.rankOf(a[d.modeKnob]) - d.rankOf(b[d.modeKnob])
	})
	return settings
}

// seriesOf returns the series of a ratio, given that of its numerator.
func seriesOf(m metric, e ratio.Estimate, numerator int) int {
	switch {
	case m.favors(e):
		return numerator
	case e.Verdict == ratio.Differs:
		return 1 - numerator
	case e.Verdict == ratio.Equal:
		return seriesEqual
	}
	return seriesInconclusive
}

// drawnInterval returns the mean of a ratio, with its interval if it has enough rounds for a verdict.
func drawnInterval(e ratio.Estimate) sweep.Interval {
	if e.Pairs < ratio.PairsMin {
		return sweep.Interval{Median: e.Mean, Low: e.Mean, High: e.Mean}
	}
	return sweep.Interval{Median: e.Mean, Low: e.Low, High: e.High}
}

// describeWithout is describe without one knob.
func (d *data) describeWithout(knob string, knobs map[string]string) string {
	rest := &data{axes: slices.DeleteFunc(slices.Clone(d.axes), func(a axis) bool { return a.knob == knob })}
	return rest.describe(knobs)
}

// answerRatios gives the verdicts of each metric. The names are those of the numerator and the denominator, and the
// first metric is the throughput.
func answerRatios(names [2]string, metrics []metric, results [][]outcome) string {
	var a answer
	leads := largestLeads(names, results[0])
	if len(leads) == 2 {
		a.say("the higher throughput depends on the setting: %s, but %s.", leads[0], leads[1])
	}
	intro := fmt.Sprintf("with %s instead of %s, ", names[0], names[1])
	for i, m := range metrics {
		var ratios []ratio.Estimate
		for _, o := range results[i] {
			ratios = append(ratios, o.ratio)
		}
		if slices.ContainsFunc(ratios, func(e ratio.Estimate) bool { return e.Pairs > 0 }) {
			a.say("%sthe %s is %s.", intro, m.name, tally(ratios))
			a.restOn(ratios...)
			intro = ""
		}
	}
	if len(leads) == 1 && len(results[0]) > 1 {
		a.say("the largest measured difference in throughput: %s.", leads[0])
	}
	return a.String()
}

// largestLeads describes the largest difference in favor of each value, if it has one.
func largestLeads(names [2]string, results []outcome) (leads []string) {
	for side, name := range names {
		text, most := "", 1.0
		for _, o := range results {
			if leader, factor := lead(o.ratio); leader == side && factor.Mean > most {
				most = factor.Mean
				text = fmt.Sprintf("%s does %v times as much%s", name, factor, with(o.where))
			}
		}
		if text != "" {
			leads = append(leads, text)
		}
	}
	return leads
}

func noteRatios(compared string, ratios int) string {
	note := "Dots are the geometric means of the rounds' ratios, and lines their 95 % confidence intervals."
	if ratios > 1 {
		note += fmt.Sprintf(" The intervals are widened, so that they hold for all %d comparisons together. "+
			"A range in the text covers them.", ratios)
	}
	if compared == knobSweep {
		note += " The sweeps were not interleaved, so a change in the machine's speed also looks like a difference."
	}
	return note
}
