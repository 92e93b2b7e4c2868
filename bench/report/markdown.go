package report

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/runner"
)

// ErrDocument means that a document lacks the markers for a sweep's tables.
var ErrDocument = errors.New("report: the document has no markers for a sweep")

// Insert writes the tables of sweeps into a Markdown document. The tables of a sweep replace what is between the lines
// "<!-- begin NAME -->" and "<!-- end NAME -->", where NAME is the sweep's.
func Insert(document []byte, sweeps []Sweep) ([]byte, error) {
	for _, s := range sweeps {
		if len(s.Runs) == 0 {
			return nil, fmt.Errorf("%w: %s: no run has completed yet", ErrNothing, s.Name)
		}
		var err error
		if document, err = insertText(document, s.Name, markdownOf(s)); err != nil {
			return nil, err
		}
	}
	return document, nil
}

// insertText is Insert for arbitrary text.
func insertText(document []byte, name, lines string) ([]byte, error) {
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
	return csvOf(s), nil
}

// resultsOf returns a row for each setting.
func (d *data) resultsOf(s Sweep) (r runner.Results) {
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
		row := runner.Row{Setting: settingOf(r.Parameters, knobs), Figures: figures}
		if cpu := &figures[len(figures)-1]; cpu.High == 0 && strings.HasSuffix(cpu.Name, "CPU ms/commit") {
			cpu.Runs = 0 // runs with faults do not measure it
		}
		r.Rows = append(r.Rows, row)
	}
	for _, p := range d.points {
		of := func(name string, i sweep.Interval) runner.Figure {
			return runner.Figure{Name: name, Interval: intervalOf(i, p.Runs)}
		}
		figures := append([]runner.Figure{of("commits/s", p.Throughput)},
			latencyFigures("", p.Runs, p.Sample, p.P50, p.P99, p.Max)...)
		if p.Sample != nil {
			figures = append(figures, of("share starved", p.Starved))
		}
		if reads := p.Reads; reads != nil {
			figures = append(figures, latencyFigures("read ", p.Runs, reads.Sample, reads.P50, reads.P99, reads.Max)...)
			figures = append(figures, of("reads served", reads.Served), of("reads failed", reads.Failed))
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
	return r
}

func settingOf(parameters []string, knobs map[string]string) (values []string) {
	for _, knob := range parameters {
		values = append(values, cmp.Or(knobs[knob], sweep.None))
	}
	return values
}

// latencyFigures returns the p50, the p99 and, if it is given, the maximum, as far as the sample supports them.
func latencyFigures(prefix string, runs int, sample *bench.Sample, latencies ...sweep.Interval) (all []runner.Figure) {
	names := []string{"p50 ms", "p99 ms", "max ms"}
	supports := []support{p50Support(sample), p99Support(sample), maxSupport(sample)}
	for i, latency := range latencies {
		f := runner.Figure{Name: prefix + names[i]}
		if !supports[i].isMissing {
			f.Interval, f.IsLowerBound = intervalOf(latency, runs), supports[i].isLowerBound
		}
		all = append(all, f)
	}
	return all
}

// addRatios adds rows of ratios for each axis whose values are names, such as vr and raft. If isLaterFirst is set, the
// later value of the axis is the numerator.
func (d *data) addRatios(r *runner.Results, axes []sweep.Axis, isLaterFirst bool) {
	metrics := []metric{throughputMetric(), p50Metric(), p99Metric(), cpuMetric()}
	names := []string{"commits/s", "p50 ms", "p99 ms", "CPU ms/commit"}
	var note answer
	for _, axis := range slices.DeleteFunc(slices.Clone(axes), sweep.Axis.Numbers) {
		for _, c := range sweep.Comparisons(d.runs, axis) {
			values := c.Values
			if isLaterFirst {
				slices.Reverse(values[:])
			}
			versus := runner.Versus(cmp.Or(values[0], sweep.None), cmp.Or(values[1], sweep.None))
			if c.Backends() {
				r.Notes = append(r.Notes, fmt.Sprintf("%s: %s (%s)", c.Knob, versus, c.Caveat()))
			}
			for _, knobs := range d.sharedSettings(c) {
				row := runner.Row{Setting: settingOf(r.Parameters, withKnob(knobs, c.Knob, versus))}
				numerator, denominator := withKnob(knobs, c.Knob, values[0]), withKnob(knobs, c.Knob, values[1])
				for i, m := range metrics {
					f := runner.Ratio(names[i], runner.Summarize(d.ratios(m, numerator, denominator)))
					f.Estimate = d.judge(m, numerator, denominator, 1)
					note.restOn(f.Estimate)
					if f.Estimate.Verdict != f.Estimate.Among(1).Verdict { // readers would judge by the interval
						f = runner.Figure{Name: f.Name}
					}
					row.Figures = append(row.Figures, f)
				}
				r.Rows = append(r.Rows, row)
			}
		}
	}
	if len(note.ratios) == 0 {
		r.Notes = append(r.Notes, runner.BracketsNote)
		return
	}
	note.say("%s By chance, one in 20 ratios of equal settings differs.", runner.EstimatesNote)
	r.Notes = append(r.Notes, note.String())
}

// markdownOf returns the tables of a sweep. Its ratios divide as the table of the command does.
func markdownOf(s Sweep) string {
	d := newData(s.Runs)
	r := d.resultsOf(s)
	d.addRatios(&r, s.Header.Plan.Axes, true)
	return r.Markdown()
}

// csvOf returns the records of a sweep. Scripts select ratios by their names, so these keep the direction of the JSON.
func csvOf(s Sweep) string {
	d := newData(s.Runs)
	r := d.resultsOf(s)
	d.addRatios(&r, s.Header.Plan.Axes, false)
	return r.CSV()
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
		latencies := latencyFigures(t.Name+" ", t.Runs, t.Sample, t.P50, t.P99)
		tables = append(tables, []runner.Figure{
			of("commits/s", t.Throughput), latencies[0], latencies[1], of("retries/commit", t.RetriesPerCommit),
		})
	}
	return tables
}

func intervalOf(i sweep.Interval, runs int) runner.Interval {
	return runner.Interval{Runs: runs, Median: i.Median, Low: i.Low, High: i.High}
}
