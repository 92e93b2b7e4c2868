package report

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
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
	trends := d.answerTrends(&v, across.knob, lines)
	if trends.text == "" {
		return Plot{}, false
	}
	if len(v.highlighted()) > 2 { // too many trends for a paragraph
		var places []map[string]string
		for _, end := range ends(len(across.values)) {
			places = append(places, withKnob(v.shown[len(v.shown)-1], across.knob, across.values[end]))
		}
		trends = d.answerLeaders(throughputFigure(), v.series.knob, places)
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
	plot.Answer = strings.TrimSpace(cmp.Or(plot.Answer, trends.String()))
	return plot, true
}

// answerTrends gives the ends of the lines in the last panel.
func (d *data) answerTrends(v *view, knob string, lines map[[2]int][]sweep.Point) (a answer) {
	panels, series := v.names()
	last, highlighted := len(panels)-1, v.highlighted()
	for _, i := range highlighted {
		if line := lines[[2]int{last, i}]; len(line) > 1 {
			from, to := line[0], line[len(line)-1]
			e := d.judge(throughputMetric(), to.Knobs, from.Knobs, len(highlighted))
			a.say("%s, throughput goes from %s commits/s%s to %s%s%s.",
				cmp.Or(strings.TrimSpace(with(panels[last])+with(series[i])), "overall"),
				number(from.Throughput.Median), with(valuesOf(knob, from)),
				number(to.Throughput.Median), with(valuesOf(knob, to)), caveat(e))
			a.restOn(e)
		}
	}
	return a
}

// noLead is the side of a ratio that is no difference.
const noLead = -1

// lead returns which side of a ratio is larger, 0 for the numerator, and that side divided by the other.
func lead(e ratio.Estimate) (side int, factor ratio.Estimate) {
	switch {
	case e.Verdict != ratio.Differs:
		return noLead, e
	case e.Mean > 1:
		return 0, e
	}
	factor = e
	factor.Mean = 1 / e.Mean
	factor.Low, factor.High = 1/e.High, 1/e.Low
	return 1, factor
}

// precisely is times for a factor that may be close to 1.
func precisely(factor float64) string {
	if factor >= 0.1 && factor < 2 {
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
			for _, panel := range v.shown {
				all = append(all, d.crossovers(v, pair, across, panel)...)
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

// crossovers follows the ratio of a pair of lines through one panel. It skips the values at which neither leads. The
// intervals allow for every pair of lines, at every value and in every panel.
func (d *data) crossovers(v *view, pair, across axis, panel map[string]string) (all []crossover) {
	among := pairsOf(len(v.series.values)) * len(across.values) * len(v.shown)
	lastSide, lastFactor, lastValue := noLead, ratio.Estimate{}, ""
	for _, value := range across.values {
		knobs := withKnob(withKnob(panel, across.knob, value), pair.knob, pair.values[0])
		i := slices.IndexFunc(d.points, func(p sweep.Point) bool { return includes(p.Knobs, knobs) })
		if i < 0 {
			continue
		}
		first := d.points[i].Knobs
		side, factor := lead(d.judge(throughputMetric(), first, withKnob(first, pair.knob, pair.values[1]), among))
		if side == noLead {
			continue
		}
		if lastSide != noLead && side != lastSide {
			all = append(all, crossover{size: min(lastFactor.Mean, factor.Mean), text: fmt.Sprintf(
				" Between %s and %s%s, %s and %s cross over: the first is %v times as fast before, "+
					"and the second %v times after.",
				describeValue(across.knob, lastValue), describeValue(across.knob, value), with(v.name(panel)),
				describeValue(pair.knob, pair.values[lastSide]), describeValue(pair.knob, pair.values[side]),
				lastFactor, factor)})
		}
		lastSide, lastFactor, lastValue = side, factor, value
	}
	return all
}
