package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/testkit/benchcli"
)

// metric is a figure by which two settings are compared.
type metric struct {
	name   string
	column string
	lower  bool // less is better
	of     func(sweep.Ratio) sweep.Interval
}

func metrics() []metric {
	return []metric{
		{"throughput", "throughput", false, func(r sweep.Ratio) sweep.Interval { return r.Throughput }},
		{"p99 latency", "p99", true, func(r sweep.Ratio) sweep.Interval { return r.P99 }},
		{"CPU time per commit", "cpu", true, func(r sweep.Ratio) sweep.Interval { return r.CPU }},
	}
}

// tooFewRepeats ends an answer that compares settings without confidence intervals.
const tooFewRepeats = " There are too few repeats to tell these differences from noise; measure with --repeats 6."

// noWinner is the series of the settings without a significant difference; 0 and 1 are the compared values.
const noWinner = 2

// outcome is the result for one metric in one setting.
type outcome struct {
	where  string
	ratio  sweep.Interval
	winner int
	few    bool // there are too few runs for a winner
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
	for _, c := range comparisons {
		if !c.Backends() && comparisons[0].Backends() { // two settings of one backend
			continue
		}
		plot, ok := d.ratioPlot(c)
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

func (d *data) ratioPlot(comparison sweep.Comparison) (Plot, bool) {
	compared := axis{knob: comparison.Knob, values: comparison.Values[:]}
	names := []string{describeValue(d.compared, compared.values[0]), describeValue(d.compared, compared.values[1])}
	title := fmt.Sprintf("%s or %s?", upper(names[0]), names[1])
	if d.compared == knobSweep {
		names, title = compared.values, "What has changed?"
	}
	chart := Chart{Kind: "ratios", X: names[0] + " ÷ " + names[1], Series: []string{names[0] + " is better", names[1] + " is better", "may be noise"}}
	chart.Colors = []int{d.color(d.compared, compared.values[0]), d.color(d.compared, compared.values[1])}
	t := newTable(d, "metric", "pairs", "ratio", "low", "high", "better")
	results, few := make([][]outcome, len(metrics())), true
	for _, ratio := range d.ratios(compared) {
		if ratio.Throughput.Median == 0 {
			continue
		}
		where := d.describeWithout(ratio.Others)
		for i, m := range metrics() {
			c := outcome{where: where, ratio: m.of(ratio), winner: winnerOf(m, ratio), few: !m.of(ratio).Known}
			if c.ratio.Median == 0 {
				continue // not measured
			}
			results[i] = append(results[i], c)
			chart.Rows = append(chart.Rows, rowOf(i, c.winner, float64(len(chart.YNames)), c.ratio))
			t.add(ratio.Others, m.column, ratio.Pairs, c.ratio, chart.Series[c.winner])
			few = few && c.few
		}
		chart.YNames = append(chart.YNames, where)
	}
	if len(results[0]) == 0 {
		return Plot{}, false
	}
	if few {
		chart.Series[noWinner] = "too few repeats"
	}
	for _, m := range metrics() {
		chart.Panels = append(chart.Panels, m.name)
	}
	return Plot{
		ID: "ratios", Title: title, Chart: chart, CSV: t.String(),
		Answer: answerRatios(names, results), Notes: []string{noteRatios(d.compared)},
	}, true
}

func (d *data) ratios(compared axis) []sweep.Ratio {
	if compared.knob == knobSweep {
		return d.unpaired(compared.values[0], compared.values[1])
	}
	ratios := sweep.Ratios(d.runs, compared.knob, compared.values[0], compared.values[1])
	slices.SortStableFunc(ratios, func(a, b sweep.Ratio) int {
		return d.rankOf(a.Others[d.modeKnob]) - d.rankOf(b.Others[d.modeKnob])
	})
	return ratios
}

// winnerOf returns which value is significantly better, or noWinner.
func winnerOf(m metric, r sweep.Ratio) int {
	ratio := m.of(r)
	switch finding := benchcli.Judge(ratio.Low, ratio.High, ratio.Known); {
	case !finding.IsDifference():
		return noWinner
	case (finding == benchcli.Higher) != m.lower:
		return 0
	}
	return 1
}

func (d *data) describeWithout(knobs map[string]string) string {
	rest := &data{axes: slices.DeleteFunc(slices.Clone(d.axes), func(a axis) bool { return a.knob == d.compared })}
	if len(rest.axes) == 0 {
		return "all runs"
	}
	return rest.describe(knobs)
}

// answerRatios says for each metric which value is better, by how much, and in how many settings.
func answerRatios(names []string, results [][]outcome) string {
	var parts []string
	settings := len(results[0])
	few := !slices.ContainsFunc(results[0], func(c outcome) bool { return !c.few })
	for i, m := range metrics() {
		var wins [3]int
		var ratios []float64
		for _, c := range results[i] {
			wins[c.winner]++
			ratios = append(ratios, c.ratio.Median)
		}
		if len(ratios) == 0 {
			continue
		}
		text := span(ratios, difference) + " " + m.name
		switch {
		case few:
		case settings > 1 && wins[0]+wins[1] == 0:
			text += " (not significant in any setting)"
		case settings > 1:
			text += fmt.Sprintf(" (better in %d of %d settings, worse in %d)", wins[0], len(ratios), wins[1])
		case wins[noWinner] == 1:
			text += " (which may be noise)"
		}
		parts = append(parts, text)
	}
	text := fmt.Sprintf("Compared with %s, %s gives %s.", names[1], names[0], list(parts))
	if settings > 1 {
		text += " The ranges cover all settings."
		if reversed := reversal(names, results[0]); reversed != "" {
			text = reversed + " " + text
		} else {
			text += largest(names, results[0])
		}
	}
	if few {
		text += tooFewRepeats
	}
	return text
}

// reversal names the best setting of each value, if each has the higher throughput in some.
func reversal(names []string, results []outcome) string {
	var parts []string
	for side, name := range names {
		part, most := "", 0.0
		for _, c := range results {
			if leader, factor := lead(c.ratio); leader == side && factor > most {
				part, most = fmt.Sprintf("%s does %s times as much%s", name, precisely(factor), with(c.where)), factor
			}
		}
		if part == "" {
			return ""
		}
		parts = append(parts, part)
	}
	return fmt.Sprintf("The higher throughput depends on the setting: %s, but %s.", parts[0], parts[1])
}

// largest names the setting with the largest significant difference in throughput.
func largest(names []string, results []outcome) string {
	text, most := "", 1.0
	for _, c := range results {
		ratio := c.ratio.Median
		if c.winner == 1 {
			ratio = 1 / ratio
		}
		if c.winner != noWinner && ratio > most {
			most = ratio
			text = fmt.Sprintf(" The largest difference in throughput: %s does %s times as much%s.", names[c.winner], times(ratio), with(c.where))
		}
	}
	return text
}

// difference writes a ratio as a difference.
func difference(ratio float64) string {
	switch {
	case ratio >= 2:
		return times(ratio) + " times the"
	case ratio >= 1:
		return formatPercent(100*(ratio-1)) + " % more"
	}
	return formatPercent(100*(1-ratio)) + " % less"
}

func noteRatios(compared string) string {
	pairs := "Each run is compared with its counterpart in the same round. Dots are the medians of these ratios, and lines their 95 % confidence intervals (with fewer than " +
		fmt.Sprintf("six pairs: the smallest and the largest). A winner needs %d pairs, and a line that stays on one side of 1.",
			sweep.RepeatsForInterval)
	if compared == knobSweep {
		pairs = "Every run of one sweep is compared with every run of the other. Dots are the medians of these ratios, and lines their 95 % confidence intervals. " +
			"A difference needs four runs of a setting in each sweep, and a line that stays on one side of 1."
	}
	return strings.TrimSpace(pairs + " Chance alone makes about one setting in 20 look different.")
}
