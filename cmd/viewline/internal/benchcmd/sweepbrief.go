package benchcmd

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/testkit/benchcli"
)

// briefSweep is the default output of a sweep: one narrow table, and one sentence.
type briefSweep struct {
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

func newBriefSweep(plan sweep.Plan, runs []sweep.Run) briefSweep {
	b := briefSweep{points: sweep.Summarise(runs)}
	for _, axis := range slices.Backward(plan.Axes) { // into the order of the command line
		position := func(p sweep.Point) int { return slices.Index(axis.Values, p.Knobs[axis.Knob]) }
		slices.SortStableFunc(b.points, func(p, q sweep.Point) int { return position(p) - position(q) })
	}
	for _, axis := range plan.Axes {
		b.names = append(b.names, axis.Knob)
		if !isCompared(axis) {
			continue
		}
		column := ratioColumn{axis: axis}
		for _, value := range axis.Values[1:] {
			column.ratios = append(column.ratios, sweep.Ratios(runs, axis.Knob, value, axis.Values[0])...)
		}
		b.columns = append(b.columns, column)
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
	return judge(c.ratios[i].Throughput).Mark() + formatMedian(c.ratios[i].Throughput, 2)
}

func judge(ratio sweep.Interval) benchcli.Finding {
	return benchcli.Judge(ratio.Low, ratio.High, ratio.Known)
}

func (b briefSweep) table() (header []string, rows [][]any) {
	header = slices.Concat(b.names, []string{"commits/s"})
	for _, column := range b.columns {
		header = append(header, column.heading())
	}
	for _, p := range b.points {
		row := append(knobCells(b.names, p.Knobs), fmt.Sprintf("%9.0f", p.Throughput.Median))
		for _, column := range b.columns {
			row = append(row, fmt.Sprintf("%5s", column.cell(p)))
		}
		rows = append(rows, append(row, fmt.Sprintf("%6.1f", p.P99.Median), fmt.Sprintf("%13.3f", p.AbortsPerCommit.Median)))
	}
	return append(header, "p99 ms", "aborts/commit"), rows
}

// conclusion names the largest ratio that is not noise, or else the range of the throughput.
func (b briefSweep) conclusion() string {
	var ratios []sweep.Ratio
	for _, column := range b.columns {
		ratios = append(ratios, column.ratios...)
	}
	if len(ratios) == 0 {
		return b.throughputRange()
	}
	if !slices.ContainsFunc(ratios, func(r sweep.Ratio) bool { return r.Throughput.Known }) {
		return fmt.Sprintf("%s\nThere are too few repeats to tell any ratio from noise; measure with --repeats %d.",
			b.throughputRange(), sweep.RepeatsForInterval)
	}
	ratios = slices.DeleteFunc(ratios, func(r sweep.Ratio) bool { return !judge(r.Throughput).IsDifference() })
	if len(ratios) == 0 {
		return "No ratio of throughput differs from 1 by more than the noise."
	}
	size := func(r sweep.Ratio) float64 { return math.Abs(math.Log(r.Throughput.Median)) }
	r := slices.MaxFunc(ratios, func(p, q sweep.Ratio) int { return cmp.Compare(size(p), size(q)) })
	where := ""
	if len(r.Others) > 0 {
		where = " at " + sweep.KnobsOf(r.Others)
	}
	return fmt.Sprintf("The largest difference: %s=%s has %.2f times the throughput of %[1]s=%[4]s%s.",
		r.Knob, cmp.Or(r.First, sweep.None), r.Throughput.Median, cmp.Or(r.Second, sweep.None), where)
}

func (b briefSweep) throughputRange() string {
	if len(b.points) == 1 {
		return fmt.Sprintf("The cluster made %.0f commits/s.", b.points[0].Throughput.Median)
	}
	order := func(p, q sweep.Point) int { return cmp.Compare(p.Throughput.Median, q.Throughput.Median) }
	slowest, fastest := slices.MinFunc(b.points, order), slices.MaxFunc(b.points, order)
	return fmt.Sprintf("Throughput ranges from %.0f commits/s (%s) to %.0f commits/s (%s).",
		slowest.Throughput.Median, sweep.KnobsOf(slowest.Knobs), fastest.Throughput.Median, sweep.KnobsOf(fastest.Knobs))
}

// legend explains the table.
func (b briefSweep) legend() string {
	text := "medians; for intervals and more figures, repeat the command with --wide\n"
	if len(b.columns) > 0 {
		text += "÷ X: the row's commits/s divided by those with X; " + benchcli.MarksLegend + "\n"
		text += "chance alone leaves up to one in 20 ratios of equal settings without a mark\n"
	}
	if slices.ContainsFunc(b.points, func(p sweep.Point) bool { return !p.Throughput.Known }) {
		text += fmt.Sprintf("any difference may be noise: a confidence interval needs %d repeats\n",
			sweep.RepeatsForInterval)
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
