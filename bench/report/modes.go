package report

import (
	"cmp"
	"fmt"
	"maps"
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
		{bench.Dependencies, "dependencies", "With dependencies, the default mode, transactions are optimistic, " +
			"but take turns on a hot key instead of aborting each other. " +
			"One that spans shards can prepare before its predecessor is decided."},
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
	return len(modes())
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
	for _, m := range modes() {
		inMode := func(run sweep.Run) bool { return cmp.Or(run.Load.Concurrency, bench.Dependencies) == m.name }
		if slices.ContainsFunc(d.runs, inMode) {
			notes = append(notes, m.note)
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
	moreIsBetter            bool
	of                      func(sweep.Point) sweep.Interval
}

func throughputFigure() modeFigure {
	return modeFigure{
		id: "throughput", title: "What does contention cost?", axis: "commits per second",
		column:  "commits_per_second",
		subject: "throughput is highest", unit: " commits/s", moreIsBetter: true, logarithmic: true,
		of: func(p sweep.Point) sweep.Interval { return p.Throughput },
	}
}

func modeFigures() []modeFigure {
	return []modeFigure{throughputFigure(), {
		id: "aborts", title: "How often do transactions abort?", axis: "aborts per commit", column: "aborts_per_commit",
		subject: "aborts are rarest", unit: " per commit",
		of: func(p sweep.Point) sweep.Interval { return p.AbortsPerCommit },
	}, {
		id: "p99", title: "How slow are the slowest transactions?", axis: "p99 latency in ms", column: "p99_ms",
		subject: "p99 latency is lowest", unit: " ms", logarithmic: true,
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
		costs = answerCosts(across, lines) // the points are the same for every figure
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
	if costs != "" { // the page opens with one conclusion, and has the figures below the plot
		plots[0].Notes = append(plots[0].Notes, plots[0].Answer)
		plots[0].Answer = costs
	}
	d.addCrossovers(&plots[0], &v, across)
	for i := range plots {
		plots[i].Answer += d.caveatRepeats()
	}
	plots[0].Notes = slices.Concat(d.noteBands(), plots[0].Notes)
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

// answerCosts compares the throughput of each line under the most contention with that under the least.
func answerCosts(across axis, lines map[[2]int][]sweep.Point) string {
	most := across.mostContended()
	least := len(across.values) - 1 - most
	var left []float64
	for _, line := range lines {
		if len(line) == len(across.values) && line[least].Throughput.Median > 0 {
			left = append(left, 100*line[most].Throughput.Median/line[least].Throughput.Median)
		}
	}
	if len(left) == 0 {
		return ""
	}
	where := upper(strings.TrimSpace(with(describeValue(across.knob, across.values[most]))))
	return fmt.Sprintf("%s, the modes keep %s %% of the throughput that they have%s.",
		where, span(left, formatPercent), with(describeValue(across.knob, across.values[least])))
}

// answer names the best mode under the most contention, for the first and the last panel.
func (f modeFigure) answer(v *view, across axis, lines map[[2]int][]sweep.Point) string {
	text := ""
	for _, panel := range ends(len(v.shown)) {
		text += f.best(v, lines, panel, across.knob, across.values[across.mostContended()])
	}
	return strings.TrimSpace(text)
}

// best names the series with the best median at one value of a knob, or all that share it. The sentence has a leading
// space.
func (f modeFigure) best(v *view, lines map[[2]int][]sweep.Point, panel int, knob, value string) string {
	panels, series := v.names()
	byMedian := map[float64][]string{}
	for i, name := range series {
		for _, point := range lines[[2]int{panel, i}] {
			if median := f.of(point).Median; point.Knobs[knob] == value && point.Throughput.Median > 0 {
				byMedian[median] = append(byMedian[median], name)
			}
		}
	}
	medians := slices.Sorted(maps.Keys(byMedian))
	if len(medians) == 0 {
		return ""
	}
	if f.moreIsBetter {
		slices.Reverse(medians)
	}
	where := upper(strings.TrimSpace(with(panels[panel]) + with(describeValue(knob, value))))
	text := fmt.Sprintf(" %s, %s with %s: %s%s",
		where, f.subject, list(byMedian[medians[0]]), number(medians[0]), f.unit)
	if len(medians) > 1 {
		text += fmt.Sprintf(", against %s for the next best", number(medians[1]))
	}
	return text + "."
}
