package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// modeRank returns a mode's index in the table of modes. An unknown one comes last.
func modeRank(name string) int {
	names := benchmode.Names(benchmode.All())
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	return len(names)
}

// selectsMode reports whether a knob's values are concurrency modes, as with concurrency+backoff. If the backend
// changes too, they count as backends.
func selectsMode(knob string) bool {
	flags := strings.Split(knob, "+")
	return slices.Contains(flags, knobConcurrency) && !slices.Contains(flags, knobBackend)
}

// rankOf is modeRank for a value of d.modeKnob.
func (d *data) rankOf(value string) int {
	parts := strings.Split(value, "+")
	if at := slices.Index(strings.Split(d.modeKnob, "+"), knobConcurrency); at >= 0 && at < len(parts) {
		return modeRank(parts[at])
	}
	return len(benchmode.All())
}

// hasDistinctModes reports whether each value of d.modeKnob has a mode of its own.
func (d *data) hasDistinctModes() bool {
	varied, _ := d.axis(d.modeKnob)
	sameMode := func(a, b string) bool { return d.rankOf(a) == d.rankOf(b) }
	return len(slices.CompactFunc(slices.Clone(varied.values), sameMode)) == len(varied.values)
}

// noteModes explains the modes of the runs.
func (d *data) noteModes() []string {
	var notes []string
	for _, m := range benchmode.All() {
		inMode := func(run sweep.Run) bool { return cmp.Or(string(run.Load.Concurrency), benchmode.Default) == m.Name }
		if slices.ContainsFunc(d.runs, inMode) {
			notes = append(notes, m.Note)
		}
	}
	if len(notes) == 0 {
		return nil
	}
	return []string{strings.Join(notes, " ")}
}

// modeFacts gives each mode's backoff, the terms of the runs with locks, and their stale reads if there are any.
func (d *data) modeFacts() []Fact {
	facts := []Fact{{Name: "Backoff", Value: sweep.Backoffs(d.all)}}
	usedLocks, stale, affected := false, uint64(0), 0
	for _, run := range d.all {
		usedLocks = usedLocks || run.Load.Concurrency.UsesLocks()
		if n := run.Result.StaleReads; n != nil && *n > 0 {
			stale, affected = stale+*n, affected+1
		}
	}
	if usedLocks {
		facts = append(facts, Fact{Name: "Locking", Value: callopt.LockingTerms})
	}
	if stale > 0 {
		facts = append(facts, Fact{Name: "Stale reads under locks", Value: fmt.Sprintf(
			"%d in %s; validation has aborted these transactions", stale, count(fmt.Sprint(affected), "run"))})
	}
	return facts
}

// hasModes reports whether the page compares concurrency modes.
func (d *data) hasModes() bool {
	_, varied := d.axis(d.modeKnob)
	return varied && d.compared != knobSweep
}

// modeFigure is a figure by which the concurrency modes are compared.
type modeFigure struct {
	id, title, axis, column string
	subject, unit           string // of the answer
	logarithmic             bool
	metric                  metric
	of                      func(sweep.Point) sweep.Interval
}

func throughputFigure() modeFigure {
	return modeFigure{
		id: "throughput", title: "What does contention cost?", axis: "commits per second",
		column:  "commits_per_second",
		subject: "throughput is highest", unit: " commits/s", metric: throughputMetric(), logarithmic: true,
		of: func(p sweep.Point) sweep.Interval { return p.Throughput },
	}
}

func modeFigures() []modeFigure {
	return []modeFigure{throughputFigure(), {
		id: "aborts", title: "How often do transactions abort?", axis: "aborts per commit", column: "aborts_per_commit",
		subject: "aborts are rarest", unit: " per commit", metric: abortsMetric(),
		of: func(p sweep.Point) sweep.Interval { return p.AbortsPerCommit },
	}, {
		id: "p99", title: "How slow are the slowest transactions?", axis: "p99 latency in ms", column: "p99_ms",
		subject: "p99 latency is lowest", unit: " ms", metric: p99Metric(), logarithmic: true,
		of: func(p sweep.Point) sweep.Interval { return p.P99 },
	}}
}

// modePlots starts with the throughput of all modes. It then plots each figure against the knob that sets the
// contention or, without one, the other figures as bars.
func (d *data) modePlots() (plots []Plot) {
	if !d.hasModes() {
		return nil
	}
	leaders := d.modeBars(throughputFigure())
	leaders.ID, leaders.Title = leadersID, "Which mode leads?"
	plots = []Plot{leaders}
	across, isContended := d.firstAxis(knobTheta, knobWarehouses)
	for i, figure := range modeFigures() {
		switch {
		case len(d.having(figure.metric).points) == 0:
		case isContended:
			plots = append(plots, d.modeLines(figure, across))
		case i > 0:
			plots = append(plots, d.modeBars(figure))
		}
	}
	return slices.DeleteFunc(plots, func(p Plot) bool { return len(p.Chart.Rows) == 0 })
}

// modePlot returns a plot with the data and the notes of a figure.
func (d *data) modePlot(f modeFigure, v *view) Plot {
	t := newTable(d, "runs", f.column, "low", "high")
	for _, point := range d.having(f.metric).points {
		t.add(point.Knobs, point.Runs, f.of(point))
	}
	notes := v.notes()
	if f.metric.support != nil {
		notes = append(d.noteTails(), notes...)
	}
	return Plot{Title: f.title, Notes: notes, CSV: t.String()}
}

// modeBars plots a figure with a bar for each mode, and a panel for each setting of the other knobs.
func (d *data) modeBars(f modeFigure) Plot {
	v := d.asPanels(panelsMax, d.modeKnob)
	v.series, _ = d.axis(d.modeKnob)
	plot := d.modePlot(f, &v)
	plot.ID = f.id + "-by-mode"
	plot.Chart = Chart{Kind: "modes", X: f.axis, Colors: d.seriesColors(&v)}
	plot.Chart.Panels, plot.Chart.Series = v.names()
	var runs []float64
	for _, point := range d.having(f.metric).points {
		runs = append(runs, float64(point.Runs))
		if panel, series, shown := v.locate(point.Knobs); shown {
			plot.Chart.Rows = append(plot.Chart.Rows, rowOf(panel, series, 0, f.of(point)))
		}
	}
	plot.Notes = append(plot.Notes, fmt.Sprintf("A bar is the median of %s. Its line spans their minimum and maximum "+
		"or, from six runs on, a 95 %% confidence interval. The text compares the runs of each round, with intervals "+
		"that hold for all pairs of modes together.", count(span(runs, number), "run")))
	a := d.answerLeaders(f, d.modeKnob, d.placesOfModes())
	plot.Answer = a.String()
	return plot
}

// modeLines plots a figure against a knob, with a line for each mode. Its answer says what the contention costs or,
// for another figure than throughput, which mode is best under the most.
func (d *data) modeLines(f modeFigure, across axis) Plot {
	v := d.view(across.knob)
	plot := d.modePlot(f, &v)
	chart, lines := d.having(f.metric).lineChart(&v, across.knob, f.axis, f.of)
	chart.YLog = chart.YLog && f.logarithmic
	plot.ID, plot.Chart = f.id+"-by-"+across.knob, chart
	if f.metric.lower {
		var places []map[string]string
		for _, panel := range ends(len(v.shown)) {
			places = append(places, withKnob(v.shown[panel], across.knob, across.values[across.mostContended()]))
		}
		a := d.answerLeaders(f, d.modeKnob, places)
		plot.Answer = a.String()
		return plot
	}
	plot.Answer = cmp.Or(d.answerCosts(across, lines), "Too many runs are missing to tell.")
	d.addCrossovers(&plot, &v, across)
	plot.Notes = slices.Concat(d.noteBands(), plot.Notes, d.noteMeasuredHottest(across))
	return plot
}

// having returns the data without the settings that have too few calls for a metric.
func (d *data) having(m metric) *data {
	known := *d
	known.points = slices.DeleteFunc(slices.Clone(d.points), func(p sweep.Point) bool {
		return d.supportOf(m, p.Knobs).isMissing
	})
	return &known
}

// mostContended returns the index of the value with the most contention.
func (a axis) mostContended() int {
	if a.knob == knobWarehouses {
		return 0
	}
	return len(a.values) - 1
}

// answerCosts compares the throughput of each line under the most contention with that under the least.
func (d *data) answerCosts(across axis, lines map[[2]int][]sweep.Point) string {
	most := across.mostContended()
	least := len(across.values) - 1 - most
	var a answer
	for _, line := range lines {
		if len(line) == len(across.values) {
			a.restOn(d.judge(throughputMetric(), line[most].Knobs, line[least].Knobs, len(lines)))
		}
	}
	a.ratios = slices.DeleteFunc(a.ratios, func(e ratio.Estimate) bool { return e.Pairs == 0 })
	where := strings.TrimSpace(with(describeValue(across.knob, across.values[most])))
	base := describeValue(across.knob, across.values[least])
	switch {
	case len(a.ratios) == 0:
	case slices.ContainsFunc(a.ratios, func(e ratio.Estimate) bool { return finding(e) != "lower" }):
		a.say("%s, compared with %s, throughput is %s.", where, base, tally(a.ratios))
	default:
		a.say("%s, the modes keep %s %% of the throughput that they have%s.",
			where, span(bounds(a.ratios, 100), formatPercent), with(base))
	}
	return a.String()
}
