package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/bench/sweep"
)

const (
	// xLogRatio is the ratio between the ends of a curve from which its horizontal axis is logarithmic.
	xLogRatio = 16
	// crossoversMax is the number of crossovers that the text of a plot names.
	crossoversMax = 3
)

// isQuantity reports whether the values of an axis have an order and distances.
func (a axis) isQuantity() bool {
	return a.knob != knobSeed && a.knob != knobSweep && !slices.ContainsFunc(a.values, func(value string) bool {
		_, ok := runner.Quantity(value)
		return !ok
	})
}

// missingCurves plots throughput against each varied quantity for which the page has no such plot yet.
func (d *data) missingCurves(page []Plot) (plots []Plot) {
	offered, _ := d.firstAxis(knobOffered, knobRate)
	for _, across := range d.axes {
		drawn := slices.ContainsFunc(page, func(p Plot) bool {
			return p.ID == "throughput-by-"+across.knob || p.ID == "goodput" && across.knob == offered.knob
		})
		if drawn || !across.isQuantity() {
			continue
		}
		if plot, ok := d.curve(across); ok {
			plots = append(plots, plot)
		}
	}
	return plots
}

// curve plots throughput against any quantity. Its answer names the largest crossover, or else the trends.
func (d *data) curve(across axis) (Plot, bool) {
	v := d.view(across.knob)
	throughput := func(p sweep.Point) sweep.Interval { return p.Throughput }
	chart, lines := d.lineChart(&v, across.knob, "commits per second", throughput)
	trends := answerTrends(&v, across.knob, lines)
	if trends == "" {
		return Plot{}, false
	}
	if len(v.highlighted()) > 2 { // too many trends for a paragraph
		trends = ""
		for _, end := range ends(len(across.values)) {
			trends += throughputFigure().best(&v, lines, len(v.shown)-1, across.knob, across.values[end])
		}
	}
	if !(sweep.Axis{Values: across.values}).Numbers() {
		chart.X += " in ms"
	}
	chart.XLog = chart.Ticks[0] > 0 && slices.Max(chart.Ticks) >= xLogRatio*chart.Ticks[0]
	plot := Plot{
		ID: "throughput-by-" + across.knob, Title: fmt.Sprintf("How does throughput depend on --%s?", across.knob),
		Chart: chart, Notes: slices.Concat(d.noteBands(), v.notes()), CSV: d.throughputTable(),
	}
	d.addCrossovers(&plot, &v, across)
	plot.Answer = strings.TrimSpace(cmp.Or(plot.Answer, trends) + d.caveatRepeats())
	return plot, true
}

// answerTrends gives the ends of the lines in the last panel. The text has a leading space.
func answerTrends(v *view, knob string, lines map[[2]int][]sweep.Point) (text string) {
	panels, series := v.names()
	last := len(panels) - 1
	for _, i := range v.highlighted() {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			from, to := line[0], line[len(line)-1]
			text += fmt.Sprintf(" %s, throughput goes from %s commits/s%s to %s%s.",
				upper(cmp.Or(strings.TrimSpace(with(panels[last])+with(series[i])), "overall")),
				number(from.Throughput.Median), with(describeValue(knob, from.Knobs[knob])),
				number(to.Throughput.Median), with(describeValue(knob, to.Knobs[knob])))
		}
	}
	return text
}

// lead returns which side of a ratio is larger throughout its interval, and by what factor, or else noWinner.
func lead(ratio sweep.Interval) (side int, factor float64) {
	switch {
	case ratio.Low > 1:
		return 0, ratio.Median
	case ratio.High < 1 && ratio.Median > 0:
		return 1, 1 / ratio.Median
	}
	return noWinner, 1
}

// precisely is times for a factor that may be close to 1.
func precisely(factor float64) string {
	if factor < 1.1 {
		return fmt.Sprintf("%.2f", factor)
	}
	return times(factor)
}

// crossover is a change of the lead between two lines.
type crossover struct {
	text string
	size float64 // the smaller of the two leads
}

// addCrossovers adds the largest crossover to a plot's answer, and the next ones to its notes, if the series are modes
// or other compared systems.
func (d *data) addCrossovers(plot *Plot, v *view, across axis) {
	if v.series.knob != d.modeKnob && v.series.knob != d.compared {
		return
	}
	var all []crossover
	for i, first := range v.series.values {
		for _, second := range v.series.values[i+1:] {
			pair := axis{knob: v.series.knob, values: []string{first, second}}
			ratios := d.ratios(pair)
			for _, panel := range v.shown {
				all = append(all, crossovers(pair, across, ratios, panel, v.name(panel))...)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b crossover) int { return cmp.Compare(b.size, a.size) })
	if len(all) == 0 {
		return
	}
	plot.Answer += all[0].text
	for _, c := range all[1:min(len(all), crossoversMax)] {
		plot.Notes = append(plot.Notes, strings.TrimSpace(c.text))
	}
	if more := len(all) - crossoversMax; more > 0 {
		plot.Notes = append(plot.Notes, fmt.Sprintf("The plot has %s.", count(strconv.Itoa(more), "smaller crossover")))
	}
}

// crossovers follows the ratio of a pair of lines through one panel. It skips the values at which neither leads.
func crossovers(pair, across axis, ratios []sweep.Ratio, panel map[string]string, where string) (all []crossover) {
	lastSide, lastFactor, lastValue := noWinner, 0.0, ""
	for _, value := range across.values {
		knobs := maps.Clone(panel)
		knobs[across.knob] = value
		i := slices.IndexFunc(ratios, func(r sweep.Ratio) bool { return includes(r.Others, knobs) })
		if i < 0 {
			continue
		}
		side, factor := lead(ratios[i].Throughput)
		if side == noWinner {
			continue
		}
		if lastSide != noWinner && side != lastSide {
			all = append(all, crossover{size: min(lastFactor, factor), text: fmt.Sprintf(
				" Between %s and %s%s, %s and %s cross over: the first is %s times as fast before, "+
					"and the second %s times after.",
				describeValue(across.knob, lastValue), describeValue(across.knob, value), with(where),
				describeValue(pair.knob, pair.values[lastSide]), describeValue(pair.knob, pair.values[side]),
				precisely(lastFactor), precisely(factor))})
		}
		lastSide, lastFactor, lastValue = side, factor, value
	}
	return all
}
