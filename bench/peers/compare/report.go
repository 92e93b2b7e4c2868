package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// figureNames returns all figures in the order of the columns. The first that a row has is its headline.
func figureNames() []string {
	return []string{
		side.Millis, side.Rate, side.P50, side.P99, side.CPU, side.ServerCPU, side.ClientCPU, side.Fsyncs, side.Leased,
		side.RestCores, side.PeakMiB, side.ClientsP99, side.ProgramMB, side.IdleCPU, side.IdleBytes,
	}
}

// isDetail reports whether the ratio of a figure needs --wide.
func isDetail(name string) bool {
	return slices.Contains([]string{side.Millis, side.ServerCPU, side.ClientCPU, side.Leased, side.RestCores}, name)
}

// headline formats a side's first figure with its unit.
func headline(figures side.Figures) string {
	for _, name := range figureNames() {
		if value, found := figures[name]; found {
			return runner.Number(value) + " " + name
		}
	}
	return "-"
}

// report is the result of a comparison.
type report struct {
	versions []string
	lines    []line
}

// line is a setting with its pairs, of which it has at least one.
type line struct {
	*setting
	pairs []record
}

func newReport(versions []string, settings []*setting, records []record) report {
	r := report{versions: versions}
	for _, s := range settings {
		pairs := slices.DeleteFunc(slices.Clone(records), func(p record) bool { return p.Row != s.label })
		if len(pairs) > 0 {
			r.lines = append(r.lines, line{s, pairs})
		}
	}
	return r
}

// figure summarizes the values of one side. Its Runs are 0 if the side has none.
func (l line) figure(name string, which int) runner.Figure {
	var values []float64
	for _, p := range l.pairs {
		if value, found := p.Sides[which].Figures[name]; found {
			values = append(values, value)
		}
	}
	return runner.Figure{Name: name, Interval: runner.Summarize(values)}
}

// ratio divides viewline's figure by the other side's. There is one ratio for each pair, because the turns of a pair
// share its placement of primaries and files.
func (l line) ratio(name string) runner.Figure {
	var sides [][2]outcome
	for _, p := range l.pairs {
		sides = append(sides, p.Sides)
	}
	return runner.RatioOf(name, runner.PairedRatios(sides, func(o outcome) float64 { return o.Figures[name] }))
}

// measured returns the names of the figures that viewline has.
func (l line) measured() []string {
	return slices.DeleteFunc(figureNames(), func(name string) bool { return l.figure(name, ours).Runs == 0 })
}

func (l line) medians(which int) side.Figures {
	medians := side.Figures{}
	for _, name := range figureNames() {
		if f := l.figure(name, which); f.Runs > 0 {
			medians[name] = f.Median
		}
	}
	return medians
}

// summary returns all figures of both sides, and their ratios.
func (r report) summary() runner.Results {
	results := runner.Results{Parameters: []string{"row", "load", "callers", "system"}, Notes: r.notes()}
	for _, l := range r.lines {
		var rows [3]runner.Row
		for i, system := range []string{side.Viewline, l.other(), runner.Versus(side.Viewline, l.other())} {
			rows[i].Setting = []string{l.label, l.description, strconv.Itoa(l.callers), system}
		}
		for _, name := range l.measured() {
			for i, f := range []runner.Figure{l.figure(name, ours), l.figure(name, theirs), l.ratio(name)} {
				rows[i].Figures = append(rows[i].Figures, f)
			}
		}
		results.Rows = append(results.Rows, rows[:]...)
	}
	return results
}

// overview returns one row for each setting, with the main ratios.
func (r report) overview() runner.Results {
	results := runner.Results{Parameters: []string{"row", "pairs", "viewline", "other side"}}
	for _, l := range r.lines {
		row := runner.Row{Setting: []string{
			l.label, strconv.Itoa(len(l.pairs)), headline(l.medians(ours)), l.other() + " " + headline(l.medians(theirs)),
		}}
		for _, name := range slices.DeleteFunc(l.measured(), isDetail) {
			f := l.ratio(name)
			f.Name = name
			row.Figures = append(row.Figures, f)
		}
		results.Rows = append(results.Rows, row)
	}
	return results
}

// verdict counts the rows in which viewline is faster and slower.
func (r report) verdict() string {
	var estimates []ratio.Estimate
	for _, l := range r.lines {
		if e := l.ratio(side.Rate).Estimate; e.Pairs > 0 {
			estimates = append(estimates, e)
		}
	}
	var faster, slower, equal, open, pairs int
	for _, e := range estimates {
		switch e = e.Among(len(estimates)); {
		case e.Verdict == ratio.Inconclusive:
			open++
			pairs = max(pairs, e.Rounds)
		case e.Verdict == ratio.Equal:
			equal++
		case e.Mean > 1:
			faster++
		default:
			slower++
		}
	}
	text := fmt.Sprintf("With 95 %% confidence for all rows together, viewline is faster in %d, slower in %d, "+
		"and equal within 10 %% in %d.\n", faster, slower, equal)
	if open > 0 {
		text += fmt.Sprintf("Inconclusive rows: %d; --pairs %d would probably settle them.\n", open, pairs)
	}
	return text
}

func (r report) write(w io.Writer, format string, wide bool) error {
	if format == formatJSON {
		return r.writeJSON(w)
	}
	tables := r.overview()
	if wide {
		tables = r.summary()
	}
	_, err := fmt.Fprint(w, strings.Join(r.notes(), "\n"), "\n\n", tables.Text(), r.verdict())
	return err
}

// jsonLine is a line for programs. Its maps are by the name of a figure.
type jsonLine struct {
	Row   string `json:"row"`
	Other string `json:"other"`
	Pairs int    `json:"pairs"`
	// Ours and Theirs are medians.
	Ours   side.Figures              `json:"viewline_medians"`
	Theirs side.Figures              `json:"other_medians"`
	Ratios map[string]ratio.Estimate `json:"ratios"`
}

func (r report) writeJSON(w io.Writer) error {
	var lines []jsonLine
	for _, l := range r.lines {
		ratios := map[string]ratio.Estimate{}
		for _, name := range l.measured() {
			if e := l.ratio(name).Estimate; e.Pairs > 0 {
				ratios[name] = e
			}
		}
		lines = append(lines, jsonLine{l.label, l.other(), len(l.pairs), l.medians(ours), l.medians(theirs), ratios})
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(map[string]any{"notes": r.notes(), "rows": lines})
}
