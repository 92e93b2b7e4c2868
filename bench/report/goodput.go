package report

import (
	"slices"

	"github.com/viewline/viewline/bench/sweep"
)

// goodput plots the commits that met their deadline against the offered load.
func (d *data) goodput() (Plot, bool) {
	across, ok := d.firstAxis(knobOffered, knobRate)
	if !ok || slices.ContainsFunc(d.points, func(p sweep.Point) bool { return p.Calls == nil }) {
		return Plot{}, false
	}
	v := d.view(across.knob)
	chart, lines := d.lineChart(&v, across.knob, "goodput (commits per second)",
		func(p sweep.Point) sweep.Interval { return p.Calls.Goodput })
	chart.X, chart.YLog = "offered load (calls per second)", false
	t := newTable(d, "runs", "goodput", "low", "high", "in_time", "refused", "late", "unknown", "dropped")
	for _, p := range d.points {
		t.add(p.Knobs, p.Runs, p.Calls.Goodput, digits(p.Calls.InTime.Median), digits(p.Calls.Refused.Median),
			digits(p.Calls.Late.Median), digits(p.Calls.Unknown.Median), digits(p.Calls.Dropped.Median))
	}
	note := "Goodput counts the calls that were due during the measurement and succeeded within their deadline."
	plot := Plot{
		ID: "goodput", Title: "What happens under overload?", Answer: d.answerGoodput(&v, across.knob, lines),
		Chart: chart, Notes: slices.Concat([]string{note}, d.noteBands(), v.notes()), CSV: t.String(),
	}
	answered := plot.Answer != ""
	d.addCrossovers(&plot, &v, across)
	return plot, answered
}

// answerGoodput gives the peak goodput and that at the highest load, for each series of the last panel.
func (d *data) answerGoodput(v *view, knob string, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	last := len(panels) - 1
	var a answer
	for i, name := range series {
		line := lines[[2]int{last, i}]
		if len(line) < 2 {
			continue
		}
		end := line[len(line)-1]
		peak := d.rank(goodputMetric(), line, 1).leader
		offered := count(end.Knobs[knob], "call")
		if peak.Knobs[knob] == end.Knobs[knob] {
			a.say("goodput%s%s reaches %s commits/s when %s per second are offered.",
				with(panels[last]), with(name), number(end.Calls.Goodput.Median), offered)
			continue
		}
		e := d.judge(goodputMetric(), end.Knobs, peak.Knobs, len(series)*(len(line)-1))
		a.say("goodput%s%s reaches %s commits/s, and is %s when %s per second are offered%s.",
			with(panels[last]), with(name), number(peak.Calls.Goodput.Median), number(end.Calls.Goodput.Median),
			offered, caveat(e))
		a.restOn(e)
	}
	return a.String()
}

// rateFacts lists the settings whose load was not delivered.
func (d *data) rateFacts() (facts []Fact) {
	for _, p := range d.points {
		if text := p.Shortfall(); text != "" {
			facts = append(facts, Fact{Name: "Load" + with(d.describe(p.Knobs)), Value: text})
		}
	}
	return facts
}
