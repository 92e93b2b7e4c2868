package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
)

// metric is what two rivals are compared by.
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
		{"CPU time for a commit", "cpu", true, func(r sweep.Ratio) sweep.Interval { return r.CPU }},
	}
}

// pairsMin is the number of pairs that a winner needs: with five, chance alone has all of them agree once in sixteen times.
const pairsMin = 5

// noWinner is the place of settings without a winner; 0 and 1 are the rivals.
const noWinner = 2

// contest is the result for one metric in one setting.
type contest struct {
	where  string
	ratio  sweep.Interval
	winner int
	few    bool // there are too few runs for a winner
}

// equalTermsFlag makes a sweep measure both backends on equal terms, and VR with its defaults.
const equalTermsFlag = "--vary backend+log+leases=vr+bbolt+false,vr+wal+true,raft+bbolt+false"

// rivals compares the values of the rival knob by ratios. Backends on equal terms come first.
func (d *data) rivals() (plots []Plot) {
	rival, ok := d.axis(d.rival)
	if !ok {
		return nil
	}
	comparisons := sweep.Comparisons(d.runs, sweep.Axis{Knob: rival.knob, Values: rival.values})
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

func (d *data) ratioPlot(compared sweep.Comparison) (Plot, bool) {
	rival := axis{knob: compared.Knob, values: compared.Values[:]}
	names := []string{say(d.rival, rival.values[0]), say(d.rival, rival.values[1])}
	title := fmt.Sprintf("%s or %s?", upper(names[0]), names[1])
	if d.rival == knobSweep {
		names, title = rival.values, "What has changed?"
	}
	chart := Chart{Kind: "ratios", X: names[0] + " : " + names[1], Series: []string{names[0] + " is better", names[1] + " is better", "may be noise"}}
	t := newTable(d, "metric", "pairs", "ratio", "low", "high", "better")
	results, few := make([][]contest, len(metrics())), true
	for _, ratio := range d.ratios(rival) {
		if ratio.Throughput.Median == 0 {
			continue
		}
		where := d.describeWithout(ratio.Others)
		for i, m := range metrics() {
			c := contest{where: where, ratio: m.of(ratio), winner: winnerOf(m, ratio), few: tooFew(m, ratio)}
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
		Answer: answerRivals(names, results), Notes: []string{noteRatios(d.rival)},
	}, true
}

func (d *data) ratios(rival axis) []sweep.Ratio {
	if rival.knob == knobSweep {
		return d.unpaired(rival.values[0], rival.values[1])
	}
	return sweep.Ratios(d.runs, rival.knob, rival.values[0], rival.values[1])
}

func tooFew(m metric, r sweep.Ratio) bool {
	return !m.of(r).Known && (r.Knob == knobSweep || r.Pairs < pairsMin)
}

// winnerOf returns which rival is better by more than the noise.
func winnerOf(m metric, r sweep.Ratio) int {
	ratio := m.of(r)
	switch {
	case tooFew(m, r), ratio.Low <= 1 && ratio.High >= 1:
		return noWinner
	case (ratio.Low > 1) != m.lower:
		return 0
	}
	return 1
}

func (d *data) describeWithout(knobs map[string]string) string {
	rest := &data{axes: slices.DeleteFunc(slices.Clone(d.axes), func(a axis) bool { return a.knob == d.rival })}
	if len(rest.axes) == 0 {
		return "all runs"
	}
	return rest.describe(knobs)
}

// answerRivals says for each metric who is better, by how much, and in how many settings.
func answerRivals(names []string, results [][]contest) string {
	var parts []string
	settings := len(results[0])
	few := !slices.ContainsFunc(results[0], func(c contest) bool { return !c.few })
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
		text := difference(sweep.IntervalOf(ratios).Median) + " " + m.name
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
		text += " These are medians of the settings." + largest(names, results[0])
	}
	if few {
		text += " There are too few repeats to tell these differences from noise; measure with --repeats 6."
	}
	return text
}

// largest names the setting with the largest difference in throughput that is no noise.
func largest(names []string, results []contest) string {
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
		return short(100*(ratio-1)) + " % more"
	}
	return short(100*(1-ratio)) + " % less"
}

func noteRatios(rival string) string {
	pairs := "Each run is compared with the one of the same turn. Dots are the medians of these ratios, and lines their 95 % confidence intervals (with fewer than " +
		fmt.Sprintf("six pairs: the smallest and the largest). A winner needs %d pairs, and a line that stays on one side of 1.", pairsMin)
	if rival == knobSweep {
		pairs = "Every run of one sweep is compared with every run of the other. Dots are the medians of these ratios, and lines their 95 % confidence intervals. " +
			"A difference needs four runs of a setting in each sweep, and a line that stays on one side of 1."
	}
	return strings.TrimSpace(pairs + " Chance alone makes about one setting in 20 look different.")
}
