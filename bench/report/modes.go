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

// modePlots plots each figure against the knob that sets the contention, with a line for each mode.
func (d *data) modePlots() (plots []Plot) {
	across, ok := d.firstAxis(knobTheta, knobWarehouses)
	if !ok || !d.hasModes() {
		return nil
	}
	v := d.view(across.knob)
	costs := ""
	for _, figure := range modeFigures() {
		known := d.having(figure.metric)
		chart, lines := known.lineChart(&v, across.knob, figure.axis, figure.of)
		if len(chart.Rows) == 0 {
			continue
		}
		if costs == "" { // the points are the same for every figure
			costs = d.answerCosts(across, lines)
		}
		chart.YLog = chart.YLog && figure.logarithmic
		t := newTable(d, "runs", figure.column, "low", "high")
		for _, point := range known.points {
			t.add(point.Knobs, point.Runs, figure.of(point))
		}
		notes := v.notes()
		if figure.metric.support != nil {
			notes = append(d.noteTails(), notes...)
		}
		plots = append(plots, Plot{
			ID: figure.id + "-by-" + across.knob, Title: figure.title, Answer: d.answerBest(figure, &v, across),
			Chart: chart, Notes: notes, CSV: t.String(),
		})
	}
	if len(plots) == 0 {
		return nil
	}
	if costs != "" { // the page opens with one conclusion, and has the figures below the plot
		plots[0].Notes = append(plots[0].Notes, plots[0].Answer)
		plots[0].Answer = costs
	}
	d.addCrossovers(&plots[0], &v, across)
	plots[0].Notes = slices.Concat(d.noteBands(), plots[0].Notes)
	if across.knob == knobTheta {
		plots[0].Notes = append(plots[0].Notes, d.noteHottest(across)...)
	}
	return plots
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

// answerBest compares the modes under the most contention, in the first and the last panel.
func (d *data) answerBest(f modeFigure, v *view, across axis) string {
	var a answer
	panels := ends(len(v.shown))
	for _, panel := range panels {
		d.sayBest(&a, f, v, panel, across.knob, across.values[across.mostContended()], len(panels))
	}
	return a.String()
}

// sayBest names the best series at one value of a knob, if it beats all others, also those that are not drawn.
// Otherwise it gives their verdicts.
func (d *data) sayBest(a *answer, f modeFigure, v *view, panel int, knob, value string, rankings int) {
	place, series := withKnob(v.shown[panel], knob, value), v.series.knob
	points := slices.DeleteFunc(slices.Clone(d.points), func(p sweep.Point) bool {
		return !includes(p.Knobs, place) || p.Throughput.Median == 0
	})
	if len(points) == 0 {
		return
	}
	slices.SortStableFunc(points, func(p, q sweep.Point) int {
		return d.rankOf(p.Knobs[series]) - d.rankOf(q.Knobs[series])
	})
	r := d.rank(f.metric, points, rankings)
	where := strings.TrimSpace(with(v.name(place)) + with(describeValue(knob, value)))
	if d.supportOf(f.metric, r.leader.Knobs).isMissing {
		a.say("%s, there were too few calls for a %s.", where, f.metric.name)
		return
	}
	a.restOn(r.ratios...)
	figure := func(p sweep.Point) string {
		if d.supportOf(f.metric, p.Knobs).isLowerBound {
			return "at least " + number(f.of(p).Median)
		}
		return number(f.of(p).Median)
	}
	leader := valuesOf(series, r.leader)
	if r.hasWinner() && len(r.worse) > 0 {
		a.say("%s, %s with %s: %s%s, against %s for the next best.",
			where, f.subject, leader, figure(r.leader), f.unit, figure(d.rank(f.metric, r.worse, 1).leader))
	} else {
		a.say("%s, the %s is %s%s with %s.", where, f.metric.name, figure(r.leader), f.unit, leader)
		r.sayVerdicts(a, series)
	}
	if starves(r.leader) {
		a.say("with %s, %s of the callers completed nothing.", leader, starvedShare(r.leader))
	}
}

// sayVerdicts compares each value of a knob with the leader's.
func (r ranking) sayVerdicts(a *answer, series string) {
	if len(r.equal) > 0 {
		a.say("it is %s with %s.", equalPhrase, valuesOf(series, r.equal...))
	}
	if len(r.worse) > 0 {
		a.say("it is worse with %s.", valuesOf(series, r.worse...))
	}
	if len(r.open) > 0 {
		a.say("the comparison with %s is inconclusive.", valuesOf(series, r.open...))
	}
}
