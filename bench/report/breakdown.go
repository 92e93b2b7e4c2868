package report

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// meanTime is the latency of an average operation of a setting and its parts, in milliseconds.
type meanTime struct {
	latency float64
	parts   []float64
}

func partNames() (names []string) {
	for name := range new(bench.Breakdown).Parts() {
		names = append(names, name)
	}
	return names
}

// meanTimeOf averages the runs of a setting, because the medians of the parts would not add up.
func (d *data) meanTimeOf(point sweep.Point) meanTime {
	names, scale := partNames(), 1000/float64(point.Runs)
	m := meanTime{parts: make([]float64, len(names))}
	for _, run := range d.runs {
		if b := run.Result.Time; b != nil && includes(run.Knobs, point.Knobs) {
			m.latency += scale * b.Mean.Seconds()
			for name, took := range b.Parts() {
				m.parts[slices.Index(names, name)] += scale * took.Seconds()
			}
		}
	}
	return m
}

// gap returns the relative difference between the latency and the sum of its parts.
func (m meanTime) gap() float64 {
	rest := m.latency
	for _, part := range m.parts {
		rest -= part
	}
	return math.Abs(rest) / m.latency
}

func (m meanTime) largestPart() string {
	largest := slices.Max(m.parts)
	name := partNames()[slices.Index(m.parts, largest)]
	if name == "overdue" {
		name = "the backlog of the open loop"
	}
	return fmt.Sprintf("%.0f %% of its time in %s", 100*largest/m.latency, name)
}

func meanMillis(run sweep.Run) float64 { return 1000 * run.Result.Time.Mean.Seconds() }

// breakdownAxis returns the knob whose values get a bar each. Without one, each panel has a single bar.
func (d *data) breakdownAxis() (across axis, names []string) {
	if across, ok := d.firstAxis(knobTheta, knobWarehouses, knobCallers, d.modeKnob, d.compared); ok {
		if across.isQuantity() {
			return across, across.values
		}
		for _, value := range across.values {
			names = append(names, describeValue(across.knob, value))
		}
		return across, names
	}
	return axis{values: []string{""}}, []string{"all operations"}
}

// breakdown plots the parts of the mean latency as stacked bars.
func (d *data) breakdown() (Plot, bool) {
	across, names := d.breakdownAxis()
	v := d.asPanels(panelsMax, across.knob)
	chart := Chart{Kind: "parts", X: label(across.knob), XNames: names, Series: partNames()}
	chart.Panels, _ = v.names()
	if !slices.ContainsFunc(d.runs, func(run sweep.Run) bool { return run.Load.Rate > 0 }) {
		chart.Series = chart.Series[:len(chart.Series)-1] // nothing is overdue in a closed loop
	}
	mean, scope := "mean latency", ""
	if slices.ContainsFunc(d.points, func(p sweep.Point) bool { return p.Calls != nil }) {
		mean = "mean time of all calls"
		scope = " It includes refused and late calls, which the latency percentiles omit."
	}
	chart.Y = mean + " in ms"
	t, gap := newTable(d, "part", "milliseconds"), 0.0
	largest := make([]string, len(chart.Panels))
	for _, point := range d.points {
		m := d.meanTimeOf(point)
		if point.Time == nil || m.latency == 0 {
			continue
		}
		m.parts = m.parts[:len(chart.Series)]
		t.add(point.Knobs, mean, digits(m.latency))
		for i, part := range m.parts {
			t.add(point.Knobs, chart.Series[i], digits(part))
		}
		gap = max(gap, m.gap())
		panel, _, shown := v.locate(point.Knobs)
		if !shown {
			continue
		}
		x := slices.Index(across.values, point.Knobs[across.knob])
		chart.Totals = append(chart.Totals, d.totalOf(point, panel, float64(x), m.latency, meanMillis))
		for i, part := range m.parts {
			chart.Rows = append(chart.Rows, Row{Panel: panel, Series: i, X: float64(x), Y: part})
		}
		if x == across.mostContended() && point.Throughput.Median > 0 {
			largest[panel] = m.largestPart() + with(chart.Panels[panel])
		}
	}
	notes := []string{
		fmt.Sprintf("The line above each bar is the %s, which is measured separately. "+
			"The parts add up to it within %.1f %%.%s", mean, math.Ceil(1000*gap)/10, scope),
		"The gray parts belong to the run that committed; its reads and commit include waits for undecided writers. " +
			"“Queues” covers all runs, and “failed runs” is the remaining time of those that aborted.",
		noteTotals,
	}
	return Plot{
		ID: "time", Title: "Where does a transaction's time go?", Answer: answerBreakdown(across, largest),
		Chart: chart, Notes: append(notes, v.notes()...), CSV: t.String(),
	}, len(chart.Rows) > 0
}

// answerBreakdown names the largest part in the first three panels.
func answerBreakdown(across axis, largest []string) string {
	if largest = slices.DeleteFunc(largest, func(text string) bool { return text == "" }); len(largest) == 0 {
		return ""
	}
	text := "a transaction spends " + list(largest[:min(len(largest), 3)]) + "."
	if across.knob != "" {
		text = with(describeValue(across.knob, across.values[across.mostContended()])) + ", " + text
	}
	return upper(strings.TrimSpace(text))
}
