package report

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
)

// ErrDocument means that a document has no place for the tables of a sweep.
var ErrDocument = errors.New("report: the document has no place for a sweep")

// Insert writes the tables of sweeps into a Markdown document. The tables of a sweep replace what is between the lines
// "<!-- begin NAME -->" and "<!-- end NAME -->", where NAME is the sweep's.
func Insert(document []byte, sweeps []Sweep) ([]byte, error) {
	for _, s := range sweeps {
		if len(s.Runs) == 0 {
			return nil, fmt.Errorf("%w: %s: no run has ended yet", ErrNothing, s.Name)
		}
		var err error
		if document, err = InsertText(document, s.Name, tables(s)); err != nil {
			return nil, err
		}
	}
	return document, nil
}

// InsertText writes lines into a Markdown document, in place of those that Insert would replace for a sweep of this name.
func InsertText(document []byte, name, lines string) ([]byte, error) {
	begin, end := []byte("<!-- begin "+name+" -->\n"), []byte("<!-- end "+name+" -->")
	before, rest, found := bytes.Cut(document, begin)
	_, after, closed := bytes.Cut(rest, end)
	if !found || !closed {
		return nil, fmt.Errorf("%w: it needs the lines %q and %q", ErrDocument, bytes.TrimSpace(begin), end)
	}
	return slices.Concat(before, begin, []byte(lines), end, after), nil
}

// tables describes a sweep, and has a table of its settings and one for each choice between two words, such as vr and raft.
func tables(s Sweep) string {
	d := newData(s.Runs)
	var text strings.Builder
	for _, fact := range append([]Fact{{Value: checked(d).Text}}, d.facts(s.Header)...) {
		switch {
		case len(fact.Flags) > 0:
			fmt.Fprintf(&text, "- %s: `%s`\n", fact.Name, strings.ReplaceAll(strings.Join(fact.Flags, " "), "`", "'"))
		case fact.Name != "":
			fmt.Fprintf(&text, "- %s: %s\n", fact.Name, plain(fact.Value))
		case fact.Value != "":
			fmt.Fprintf(&text, "- %s\n", plain(fact.Value))
		}
	}
	knobs := make([]string, len(s.Header.Plan.Axes))
	for i, axis := range s.Header.Plan.Axes {
		knobs[i] = axis.Knob
	}
	text.WriteString("\n")
	row(&text, append(slices.Clone(knobs), "commits/s", "p50 ms", "p99 ms", "max ms", "aborts/commit", "CPU ms/commit"))
	row(&text, slices.Repeat([]string{"---"}, len(knobs)+6))
	for _, p := range d.points {
		row(&text, append(cellsOf(knobs, p.Knobs), between(p.Throughput), between(p.P50), between(p.P99), between(p.Max), between(p.AbortsPerCommit), cost(p.CPU)))
	}
	for _, axis := range s.Header.Plan.Axes {
		if axis.Numbers() { // the plots are for them
			continue
		}
		for _, c := range sweep.Comparisons(d.runs, axis) {
			ratioTable(&text, knobs, c, d.runs)
		}
	}
	return text.String()
}

// ratioTable compares two values of a knob.
func ratioTable(text *strings.Builder, knobs []string, c sweep.Comparison, runs []sweep.Run) {
	knob, first, second, caveat := c.Knob, c.Values[0], c.Values[1], ""
	if c.Backends() {
		caveat = " (" + plain(c.Caveat()) + ")"
	}
	others := slices.DeleteFunc(slices.Clone(knobs), func(other string) bool { return other == knob })
	fmt.Fprintf(text, "\n%s: %s divided by %s%s\n\n", plain(knob), plain(cmp.Or(first, sweep.None)), plain(cmp.Or(second, sweep.None)), caveat)
	row(text, append(slices.Clone(others), "commits/s", "p50", "p99", "CPU/commit"))
	row(text, slices.Repeat([]string{"---"}, len(others)+4))
	for _, r := range sweep.Ratios(runs, knob, first, second) {
		row(text, append(cellsOf(others, r.Others), between(r.Throughput), between(r.P50), between(r.P99), cost(r.CPU)))
	}
}

func cellsOf(knobs []string, of map[string]string) []string {
	values := make([]string, len(knobs))
	for i, knob := range knobs {
		values[i] = cmp.Or(of[knob], sweep.None)
	}
	return values
}

// plain keeps text from becoming HTML, or another line.
func plain(text string) string {
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", "\n", " ").Replace(text)
}

// row writes a row of a table. A vertical bar would end a cell.
func row(text *strings.Builder, cells []string) {
	for _, cell := range cells {
		text.WriteString("| " + strings.ReplaceAll(plain(cell), "|", `\|`) + " ")
	}
	text.WriteString("|\n")
}

// cost is between for what is never 0, unless it was not measured: the CPU time of runs with faults.
func cost(i sweep.Interval) string {
	if i.High == 0 {
		return "-"
	}
	return between(i)
}

// between writes a median with its interval.
func between(i sweep.Interval) string {
	if i.Low == i.High {
		return number(i.Median)
	}
	return fmt.Sprintf("%s [%s, %s]", number(i.Median), number(i.Low), number(i.High))
}
