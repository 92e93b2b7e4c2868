package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/base/sentinel"
)

// ErrDocument means that a document lacks the markers for a sweep's tables.
var ErrDocument = sentinel.New("report: the document has no markers for a sweep")

// Insert writes the tables of sweeps into a Markdown document. The tables of a sweep replace what is between the lines
// "<!-- begin NAME -->" and "<!-- end NAME -->", where NAME is the sweep's.
func Insert(document []byte, sweeps []Sweep) ([]byte, error) {
	for _, s := range sweeps {
		if len(s.Runs) == 0 {
			return nil, fmt.Errorf("%w: %s: no run has completed yet", ErrNothing, s.Name)
		}
		var err error
		if document, err = InsertText(document, s.Name, resultsOf(s).Markdown()); err != nil {
			return nil, err
		}
	}
	return document, nil
}

// InsertText is Insert for arbitrary text.
func InsertText(document []byte, name, lines string) ([]byte, error) {
	document, err := runner.ReplaceBlock(document, name, lines)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDocument, err)
	}
	return document, nil
}

// CSV returns the figures of Insert's tables, one per record, after comment lines (#) that describe the sweep.
func CSV(s Sweep) (string, error) {
	if len(s.Runs) == 0 {
		return "", fmt.Errorf("%w: %s: no run has completed yet", ErrNothing, s.Name)
	}
	return resultsOf(s).CSV(), nil
}

// resultsOf returns a row for each setting, and rows of ratios for each axis whose values are names, such as vr and raft.
func resultsOf(s Sweep) (r runner.Results) {
	d := newData(s.Runs)
	if warning := sweep.Warning(s.Runs); warning != "" {
		r.Notes = []string{"Warning: " + warning + "."}
	}
	r.Notes = append(r.Notes, checked(d).Text)
	for _, fact := range d.facts(s.Header) {
		if len(fact.Flags) > 0 {
			fact.Value = "`" + strings.ReplaceAll(strings.Join(fact.Flags, " "), "`", "'") + "`"
		}
		if fact.Value != "" {
			r.Notes = append(r.Notes, fact.Name+": "+fact.Value)
		}
	}
	for _, axis := range s.Header.Plan.Axes {
		r.Parameters = append(r.Parameters, axis.Knob)
	}
	add := func(knobs map[string]string, figures ...runner.Figure) {
		row := runner.Row{Figures: figures}
		for _, knob := range r.Parameters {
			row.Setting = append(row.Setting, cmp.Or(knobs[knob], sweep.None))
		}
		if cpu := &figures[len(figures)-1]; cpu.High == 0 && strings.HasSuffix(cpu.Name, "CPU ms/commit") {
			cpu.Runs = 0 // runs with faults do not measure it
		}
		r.Rows = append(r.Rows, row)
	}
	for _, p := range d.points {
		of := func(name string, i sweep.Interval) runner.Figure {
			return runner.Figure{Name: name, Interval: intervalOf(i, p.Runs)}
		}
		figures := []runner.Figure{of("commits/s", p.Throughput), of("p50 ms", p.P50), of("p99 ms", p.P99), of("max ms", p.Max)}
		if reads := p.Reads; reads != nil {
			figures = append(figures, of("read p50 ms", reads.P50), of("read p99 ms", reads.P99), of("read max ms", reads.Max),
				of("reads served", reads.Served), of("reads failed", reads.Failed))
		}
		if calls := p.Calls; calls != nil {
			figures = append(figures, of("goodput/s", calls.Goodput), of("share refused", calls.Refused),
				of("share late", calls.Late), of("share unknown", calls.Unknown))
		}
		add(p.Knobs, append(figures, of("aborts/commit", p.AbortsPerCommit), of("CPU ms/commit", p.CPU))...)
		for _, details := range detailsOf(p) {
			add(p.Knobs, details...)
		}
	}
	for _, axis := range slices.DeleteFunc(slices.Clone(s.Header.Plan.Axes), sweep.Axis.Numbers) {
		for _, c := range sweep.Comparisons(d.runs, axis) {
			versus := runner.Versus(cmp.Or(c.Values[0], sweep.None), cmp.Or(c.Values[1], sweep.None))
			if c.Backends() {
				r.Notes = append(r.Notes, fmt.Sprintf("%s: %s (%s)", c.Knob, versus, c.Caveat()))
			}
			for _, p := range sweep.Ratios(d.runs, c.Knob, c.Values[0], c.Values[1]) {
				of := func(name string, i sweep.Interval) runner.Figure { return runner.Ratio(name, intervalOf(i, p.Pairs)) }
				p.Others[c.Knob] = versus
				add(p.Others, of("commits/s", p.Throughput), of("p50 ms", p.P50), of("p99 ms", p.P99), of("CPU ms/commit", p.CPU))
			}
		}
	}
	r.Notes = append(r.Notes, runner.BracketsNote)
	return r
}

// detailsOf returns the figures of further tables: one for the parts of the latency, and one for each transaction type.
func detailsOf(p sweep.Point) (tables [][]runner.Figure) {
	var parts []runner.Figure
	for i, part := range p.Time {
		if i == 0 && p.Calls != nil { // unlike the percentiles, the mean includes refused and late calls
			part.Name += " of all calls"
		}
		parts = append(parts, runner.Figure{Name: part.Name + " ms", Interval: intervalOf(part.Millis, p.Runs)})
	}
	if len(parts) > 0 {
		tables = append(tables, parts)
	}
	for _, t := range p.Types {
		of := func(name string, i sweep.Interval) runner.Figure {
			return runner.Figure{Name: t.Name + " " + name, Interval: intervalOf(i, t.Runs)}
		}
		tables = append(tables, []runner.Figure{
			of("commits/s", t.Throughput), of("p50 ms", t.P50), of("p99 ms", t.P99),
			of("retries/commit", t.RetriesPerCommit),
		})
	}
	return tables
}

func intervalOf(i sweep.Interval, runs int) runner.Interval {
	return runner.Interval{Runs: runs, Median: i.Median, Low: i.Low, High: i.High}
}
