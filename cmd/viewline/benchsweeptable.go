package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/internal/keytext"
)

// writeSweep prints what a sweep has found.
func (a *App) writeSweep(directory string, header *sweep.Header, runs []sweep.Run) error {
	points, ratios := sweep.Summarise(runs), [][]sweep.Ratio{}
	var caveats []string
	names := make([]string, len(header.Plan.Axes))
	for i, axis := range header.Plan.Axes {
		names[i] = axis.Knob
		if len(axis.Values) > 2 && axis.Numbers() {
			continue
		}
		for _, c := range sweep.Comparisons(runs, axis) {
			ratios, caveats = append(ratios, sweep.Ratios(runs, c.Knob, c.Values[0], c.Values[1])), append(caveats, c.Caveat())
		}
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"machine": header.Machine, "plan": header.Plan, "points": points, "ratios": slices.Concat(ratios...)})
	}
	rows := make([][]any, len(points))
	for i, p := range points {
		rows[i] = append(knobCells(names, p.Knobs), p.Runs, formatInterval(p.Throughput, 0), formatInterval(p.P50, 2), formatInterval(p.P99, 2), formatInterval(p.AbortsPerCommit, 2), formatIntervalOrDash(p.CPU))
	}
	columns := slices.Concat(names, []string{"runs", "commits/s", "p50 ms", "p99 ms", "aborts/commit", "cpu ms/commit"})
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	for i, of := range ratios {
		if err := a.writeRatios(names, of, caveats[i]); err != nil {
			return err
		}
	}
	known := "95 % confidence interval"
	if header.Plan.Repeats < sweep.RepeatsForInterval {
		known = fmt.Sprintf("smallest to largest value; a confidence interval needs %d repeats", sweep.RepeatsForInterval)
	}
	_, err := fmt.Fprintf(a.Out, "\nmedian (%s)\nfor a page with plots: viewline bench report %s\n", known, keytext.ShellQuote(directory))
	return err
}

// writeRatios prints how two values of a knob compare.
func (a *App) writeRatios(names []string, ratios []sweep.Ratio, caveat string) error {
	if len(ratios) == 0 {
		return nil
	}
	knob := ratios[0].Knob
	others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == knob })
	rows := make([][]any, len(ratios))
	for i, r := range ratios {
		rows[i] = append(knobCells(others, r.Others), r.Pairs, formatIntervalOrDash(r.Throughput), formatIntervalOrDash(r.P50), formatIntervalOrDash(r.P99), formatIntervalOrDash(r.CPU))
	}
	title := fmt.Sprintf("%s: %s divided by %s", knob, cmp.Or(ratios[0].First, sweep.None), cmp.Or(ratios[0].Second, sweep.None))
	if caveat != "" {
		title += " (" + caveat + ")"
	}
	if _, err := fmt.Fprintf(a.Out, "\n%s\n", title); err != nil {
		return err
	}
	return a.WriteTable(slices.Concat(others, []string{"pairs", "commits/s", "p50", "p99", "cpu/commit"}), rows)
}

func knobCells(names []string, knobs map[string]string) []any {
	var cells []any
	for _, name := range names {
		cells = append(cells, cmp.Or(knobs[name], sweep.None))
	}
	return cells
}

// formatInterval returns a median and its interval, if that is one.
func formatInterval(i sweep.Interval, digits int) string {
	if i.Low == i.High {
		return fmt.Sprintf("%.*f", digits, i.Median)
	}
	return fmt.Sprintf("%.*f (%.*f to %.*f)", digits, i.Median, digits, i.Low, digits, i.High)
}

// formatIntervalOrDash is span for what is never 0, unless it was not measured: the CPU time of a run with faults.
func formatIntervalOrDash(i sweep.Interval) string {
	if i.High == 0 {
		return "-"
	}
	return formatInterval(i, 2)
}
