package benchcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// briefSweep is the default output of a sweep: one narrow table, and its conclusion.
type briefSweep struct {
	plan    sweep.Plan
	runs    []sweep.Run
	names   []string
	points  []sweep.Point
	columns []ratioColumn
	caveats []string
}

// ratioColumn divides the throughput of each row by that with the first value of an axis.
type ratioColumn struct {
	axis   sweep.Axis
	ratios []sweep.Ratio
}

// isCompared reports whether the values of an axis are alternatives, and not the points of a curve.
func isCompared(axis sweep.Axis) bool {
	return len(axis.Values) == 2 || len(axis.Values) > 2 && !axis.Numbers()
}

func ratioColumns(axes []sweep.Axis, runs []sweep.Run) (columns []ratioColumn) {
	for _, axis := range axes {
		if !isCompared(axis) {
			continue
		}
		column := ratioColumn{axis: axis}
		for _, value := range axis.Values[1:] {
			column.ratios = append(column.ratios, sweep.Ratios(runs, axis.Knob, value, axis.Values[0])...)
		}
		columns = append(columns, column)
	}
	return columns
}

func newBriefSweep(plan sweep.Plan, runs []sweep.Run) briefSweep {
	b := briefSweep{plan: plan, runs: runs, points: sweep.Summarise(runs), columns: ratioColumns(plan.Axes, runs)}
	for _, axis := range slices.Backward(plan.Axes) { // into the order of the command line
		position := func(p sweep.Point) int { return slices.Index(axis.Values, p.Knobs[axis.Knob]) }
		slices.SortStableFunc(b.points, func(p, q sweep.Point) int { return position(p) - position(q) })
	}
	for _, axis := range plan.Axes {
		b.names = append(b.names, axis.Knob)
		if !isCompared(axis) {
			continue
		}
		for _, c := range sweep.Comparisons(runs, axis) {
			if c.Backends() {
				b.caveats = append(b.caveats, c.Caveat())
			}
		}
	}
	return b
}

func (c ratioColumn) heading() string {
	first := cmp.Or(c.axis.Values[0], sweep.None)
	if c.axis.Numbers() || slices.Contains([]string{"true", "false", sweep.None}, first) {
		first = c.axis.Knob + "=" + first
	}
	return "÷ " + strings.ReplaceAll(first, "µs", "us") // in capitals, µs would look like ms
}

func (c ratioColumn) cell(point sweep.Point) string {
	others := maps.Clone(point.Knobs)
	delete(others, c.axis.Knob)
	i := slices.IndexFunc(c.ratios, func(r sweep.Ratio) bool {
		return r.First == point.Knobs[r.Knob] && maps.Equal(r.Others, others)
	})
	if i < 0 {
		return "-"
	}
	e := throughputOf(c.ratios[i])
	if e.Pairs == 0 {
		return "-"
	}
	return fmt.Sprintf("%s%.2f", e.Mark(), e.Mean)
}

func throughputOf(r sweep.Ratio) ratio.Estimate { return ratio.Estimate(r.Throughput.Estimate) }

func (b briefSweep) table() (header []string, rows [][]any) {
	header = slices.Concat(b.names, []string{"commits/s"})
	for _, column := range b.columns {
		header = append(header, column.heading())
	}
	hasStarvation := slices.ContainsFunc(b.points, func(p sweep.Point) bool { return p.Starved.High > 0 })
	for _, p := range b.points {
		row := append(knobCells(b.names, p.Knobs), fmt.Sprintf("%9.0f", p.Throughput.Median))
		for _, column := range b.columns {
			row = append(row, fmt.Sprintf("%5s", column.cell(p)))
		}
		row = append(row, fmt.Sprintf("%6s", p99Cell(p.Sample, formatMedian(p.P99, 1))))
		if hasStarvation {
			row = append(row, fmt.Sprintf("%7s", pointStarvedCell(p)))
		}
		rows = append(rows, append(row, fmt.Sprintf("%13.3f", p.AbortsPerCommit.Median)))
	}
	header = append(header, "p99 ms")
	if hasStarvation {
		header = append(header, "starved")
	}
	return append(header, "aborts/commit"), rows
}

// marksLegend explains the marks of ratios.
const marksLegend = ratio.Legend + "\nchance alone leaves up to one in 20 ratios of equal settings without a mark; " +
	"the sentences use wider intervals\n"

// legend explains the table.
func (b briefSweep) legend() string {
	text := "medians; for intervals and more figures, repeat the command with --wide\n"
	if len(b.columns) > 0 {
		text += "÷ X: the row's commits/s divided by those with X, as the geometric mean of the rounds\n" + marksLegend
	}
	if slices.ContainsFunc(b.points, func(p sweep.Point) bool { return !p.Sample.SupportsP99() }) {
		text += "P99 -: a run of this setting completed too few calls\n"
	}
	if slices.Contains(b.names, "theta") {
		text += "THETA: the Zipf skew of the keys; 0 is uniform, and higher values concentrate the load on a few hot keys\n"
	}
	for _, caveat := range b.caveats {
		text += "backends on " + caveat + "\n"
	}
	return text
}

func (a *app) writeBriefSweep(plan sweep.Plan, runs []sweep.Run) error {
	b := newBriefSweep(plan, runs)
	if err := a.WriteTable(b.table()); err != nil {
		return err
	}
	if err := a.writeReads(b.names, readRows(b.names, b.points)); err != nil {
		return err
	}
	if err := a.writeDetails(b.names, b.points, false); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.Out, "\n%s\n\n%s", b.conclusion(), b.legend())
	return err
}
