package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/callopt"
)

// mode describes a value of --concurrency.
type mode struct {
	name        bench.Concurrency
	label, note string
}

// modes returns the optimistic modes by their number of mechanisms, and then the locking baselines.
func modes() []mode {
	return []mode{
		{bench.OCC, "plain OCC", "Plain OCC backs off and retries after a conflict."},
		{bench.Queues, "queues", "With queues, the transactions on a hot key take turns."},
		{bench.Dependencies, "dependencies", "With dependencies, the default, " +
			"a multi-shard transaction also prepares before its predecessor is decided."},
		{bench.NoWait, "no-wait locking", "With no-wait locking, a transaction backs off and retries " +
			"if a lock is taken."},
		{bench.WaitDie, "wait-die locking", "With wait-die locking, a transaction waits for the locks of " +
			"younger ones, and otherwise retries."},
	}
}

// modeRank returns a mode's index in modes. An unknown one comes last.
func modeRank(name string) int {
	if i := slices.IndexFunc(modes(), func(m mode) bool { return string(m.name) == name }); i >= 0 {
		return i
	}
	return len(modes())
}

// noteModes explains the modes that the page compares.
func (d *data) noteModes() []string {
	varied, _ := d.axis(knobConcurrency)
	var notes []string
	for _, m := range modes() {
		if slices.Contains(varied.values, string(m.name)) {
			notes = append(notes, m.note)
		}
	}
	if len(notes) == 0 {
		return nil
	}
	return []string{strings.Join(notes, " ")}
}

// lockingFacts gives the terms of the runs with locks, and their stale reads if there are any.
func (d *data) lockingFacts() (facts []Fact) {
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
	_, varied := d.axis(knobConcurrency)
	return varied && d.compared != knobSweep
}

// modeFigure is a figure by which the concurrency modes are compared.
type modeFigure struct {
	id, title, axis, column string
	subject, unit           string // of the answer
	logarithmic             bool
	of                      func(sweep.Point) sweep.Interval
}

func modeFigures() []modeFigure {
	return []modeFigure{{
		id: "throughput", title: "What does contention cost?", axis: "commits per second",
		column:  "commits_per_second",
		subject: "throughput is", unit: " commits/s", logarithmic: true,
		of: func(p sweep.Point) sweep.Interval { return p.Throughput },
	}, {
		id: "aborts", title: "How often do transactions abort?", axis: "aborts per commit", column: "aborts_per_commit",
		subject: "a commit costs", unit: " aborts",
		of: func(p sweep.Point) sweep.Interval { return p.AbortsPerCommit },
	}, {
		id: "p99", title: "How slow are the slowest transactions?", axis: "p99 latency in ms", column: "p99_ms",
		subject: "p99 latency is", unit: " ms", logarithmic: true,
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
		chart, lines := d.lineChart(&v, across.knob, figure.axis, figure.of)
		costs = answerCosts(&v, across, lines) // the points are the same for every figure
		chart.YLog = chart.YLog && figure.logarithmic
		t := newTable(d, "runs", figure.column, "low", "high")
		for _, point := range d.points {
			t.add(point.Knobs, point.Runs, figure.of(point))
		}
		plots = append(plots, Plot{
			ID: figure.id + "-by-" + across.knob, Title: figure.title, Answer: figure.answer(&v, across, lines),
			Chart: chart, Notes: v.notes(), CSV: t.String(),
		})
	}
	plots[0].Answer += costs + d.answerCrossovers(&v, across)
	for i := range plots {
		plots[i].Answer += d.caveatRepeats()
	}
	plots[0].Notes = slices.Concat(d.noteModes(), d.noteBands(), plots[0].Notes)
	if across.knob == knobTheta {
		plots[0].Notes = append(plots[0].Notes, d.noteHottest(across)...)
	}
	return plots
}

// mostContended returns the index of the value with the most contention.
func (a axis) mostContended() int {
	if a.knob == knobWarehouses {
		return 0
	}
	return len(a.values) - 1
}

// answerCosts compares each mode's throughput under the most contention with that under the least, in the last panel.
// The sentence has a leading space.
func answerCosts(v *view, across axis, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	last, most := len(panels)-1, across.mostContended()
	least := len(across.values) - 1 - most
	var parts []string
	for i, name := range series {
		if line := lines[[2]int{last, i}]; len(line) == len(across.values) && line[least].Throughput.Median > 0 {
			left := line[most].Throughput.Median / line[least].Throughput.Median
			parts = append(parts, formatPercent(100*left)+" %"+with(name))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf(" Of the throughput%s%s, that leaves %s.",
		with(panels[last]), with(describeValue(across.knob, across.values[least])), list(parts))
}

// answer gives the figure of each mode under the most contention, for the first and the last panel.
func (f modeFigure) answer(v *view, across axis, lines map[[2]int][]sweep.Point) string {
	panels, series := v.names()
	value := across.values[across.mostContended()]
	var sentences []string
	for _, panel := range ends(len(panels)) {
		var parts []string
		unit := f.unit
		for i, name := range series {
			for _, point := range lines[[2]int{panel, i}] {
				if point.Knobs[across.knob] == value {
					parts, unit = append(parts, number(f.of(point).Median)+unit+with(name)), ""
				}
			}
		}
		if len(parts) > 0 {
			where := strings.TrimSpace(with(panels[panel]) + with(describeValue(across.knob, value)))
			sentences = append(sentences, fmt.Sprintf("%s, %s %s.", upper(where), f.subject, list(parts)))
		}
	}
	return strings.Join(sentences, " ")
}
