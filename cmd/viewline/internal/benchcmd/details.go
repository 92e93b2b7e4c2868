package benchcmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
)

// writeCalls prints how the calls of the settings with a deadline ended, and names the rates that were not reached.
func (a *app) writeCalls(names []string, points []sweep.Point) error {
	var rows [][]any
	shortfalls := ""
	for _, p := range points {
		if c := p.Calls; c != nil {
			row := append(knobCells(names, p.Knobs), formatMedian(c.Offered, 0), formatMedian(c.Goodput, 0))
			for _, fraction := range []sweep.Interval{c.InTime, c.Refused, c.Late, c.Unknown, c.Dropped} {
				row = append(row, fmt.Sprintf("%.2f %%", 100*fraction.Median))
			}
			rows = append(rows, row)
		}
		if text := p.Shortfall(); text != "" && len(points) > 1 {
			shortfalls += sweep.KnobsOf(p.Knobs) + ": " + text + "\n"
		} else if text != "" {
			shortfalls += text + "\n"
		}
	}
	columns := slices.Concat(names, []string{"offered/s", "goodput/s", "in time", "refused", "late", "unknown", "dropped"})
	const title = "calls of the measurement (commits/s and percentiles include only calls in time)"
	err := a.writeSection(title, columns, rows)
	if err == nil && shortfalls != "" {
		_, err = fmt.Fprint(a.Out, "\n", shortfalls)
	}
	return err
}

// writeDetails prints the tables of the calls, the transaction types and, if wide, the parts of the latency.
func (a *app) writeDetails(names []string, points []sweep.Point, wide bool) error {
	if err := a.writeCalls(names, points); err != nil {
		return err
	}
	var types, times [][]any
	var parts []string
	timesTitle := "mean latency and its parts, in ms"
	for _, p := range points {
		if p.Calls != nil {
			timesTitle = "mean time of all calls, including refused and late ones, and its parts, in ms"
		}
		for _, t := range p.Types {
			types = append(types, append(knobCells(names, p.Knobs), t.Name, formatMedian(t.Throughput, 0),
				p50Cell(t.Sample, formatMedian(t.P50, 2)), p99Cell(t.Sample, formatMedian(t.P99, 2)),
				formatMedian(t.RetriesPerCommit, 2), fmt.Sprintf("%.1f %%", 100*t.RolledBack.Median)))
		}
		if wide && p.Time != nil {
			row := knobCells(names, p.Knobs)
			parts = nil
			for _, part := range p.Time {
				parts, row = append(parts, part.Name), append(row, formatMedian(part.Millis, 2))
			}
			times = append(times, row)
		}
	}
	columns := slices.Concat(names, []string{"type", "commits/s", "p50 ms", "p99 ms", "retries/commit", "rolled back"})
	err := a.writeSection("transaction types", columns, types)
	if err == nil && slices.ContainsFunc(points, func(p sweep.Point) bool { return p.Setting.Load.Warehouses > 0 }) {
		_, err = fmt.Fprint(a.Out, tpccNote)
	}
	if slices.ContainsFunc(points, func(p sweep.Point) bool { return p.Runs > 1 }) {
		timesTitle += " (medians of the runs, which need not add up)"
	}
	return errors.Join(err, a.writeSection(timesTitle, slices.Concat(names, parts), times))
}

// writeRunDetails is writeDetails for the runs of `viewline bench`.
func (a *app) writeRunDetails(results []*bench.Result, wide bool) error {
	var names []string
	if len(results) > 1 {
		names = []string{"callers", "theta"}
	}
	var points []sweep.Point
	for _, r := range results {
		points = append(points, sweep.Summarise([]sweep.Run{asRun(r)})...)
	}
	return a.writeDetails(names, points, wide)
}

// writeSection prints a table with a title, unless it has no rows.
func (a *app) writeSection(title string, header []string, rows [][]any) error {
	if len(rows) == 0 {
		return nil
	}
	if _, err := fmt.Fprintf(a.Out, "\n%s\n", title); err != nil {
		return err
	}
	return a.WriteTable(header, rows)
}

func formatMedian(i sweep.Interval, digits int) string { return fmt.Sprintf("%.*f", digits, i.Median) }
