package benchcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/backends"
	"github.com/viewline/viewline/internal/hostload"
)

// writeReplication prints a warning if the machine was busy, and then a table and a sentence for each scenario.
func (a *app) writeReplication(records []backends.Record, wide bool) error {
	summaries := backends.Summarize(records)
	var usages []hostload.Usage
	for _, r := range records {
		usages = append(usages, r.Place.Interference)
	}
	if warning := hostload.Warning(usages...); warning != "" {
		fmt.Fprintln(a.Err, "warning:", warning)
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"runs": records, "summaries": summaries})
	}
	for i, table := range backends.Tables(summaries) {
		rows := backendRowsOf(summaries, table.Header[0])
		if !wide {
			table = rows.narrowTable()
		}
		cells := make([][]any, len(table.Rows))
		for j, row := range table.Rows {
			for _, cell := range row {
				cells[j] = append(cells[j], cell)
			}
		}
		if i > 0 {
			fmt.Fprintln(a.Out)
		}
		if err := a.WriteTable(table.Header, cells); err != nil {
			return err
		}
		fmt.Fprintf(a.Out, "\n%s\n", rows.sentence())
	}
	return nil
}

// backendRow is a summary with the ratio of its main figure to that of the baseline, the first backend of its cell.
type backendRow struct {
	backends.Summary
	baseline string // empty if there is no ratio
	ratio    backends.Figure
}

// backendRows are the rows of one scenario.
type backendRows []backendRow

func backendRowsOf(summaries []backends.Summary, scenario string) (rows backendRows) {
	for _, s := range summaries {
		if s.Scenario != scenario {
			continue
		}
		row := backendRow{Summary: s}
		if len(s.Ratios) > 0 {
			first := slices.IndexFunc(summaries, func(other backends.Summary) bool { return other.Cell == s.Cell })
			row.baseline, row.ratio = summaries[first].Backend, s.Ratios[0]
			// A summary divides the baseline by its own backend.
			row.ratio.Median, row.ratio.Low, row.ratio.High = 1/row.ratio.Median, 1/row.ratio.High, 1/row.ratio.Low
		}
		rows = append(rows, row)
	}
	return rows
}

// narrowTable has the parameters that vary, and the main figures.
func (rows backendRows) narrowTable() backends.Table {
	table := backends.Table{Rows: make([][]string, len(rows))}
	add := func(name string, cell func(backendRow) string) {
		table.Header = append(table.Header, name)
		for i, row := range rows {
			table.Rows[i] = append(table.Rows[i], cell(row))
		}
	}
	addIfVaried := func(name string, cell func(backendRow) string) {
		if slices.ContainsFunc(rows, func(r backendRow) bool { return cell(r) != cell(rows[0]) }) {
			add(name, cell)
		}
	}
	addIfVaried("durability", func(r backendRow) string { return r.Durability })
	addIfVaried("replicas", func(r backendRow) string { return strconv.Itoa(r.Replicas) })
	addIfVaried("bytes", func(r backendRow) string { return strconv.Itoa(r.ValueBytes) })
	addIfVaried("proposers", func(r backendRow) string { return strconv.Itoa(r.Proposers) })
	add("backend", func(r backendRow) string { return r.Backend })
	add(rows[0].Figures[0].Name, func(r backendRow) string { return r.Figures[0].Shown() })
	addIfVaried("ratio", func(r backendRow) string {
		if r.baseline == "" {
			return ""
		}
		return r.ratio.ShownSpread() + " x " + r.baseline
	})
	for i, f := range rows[0].Figures {
		if slices.Contains([]string{"p50 ms", "p99 ms", "MiB received"}, f.Name) {
			add(f.Name, func(r backendRow) string { return r.Figures[i].Shown() })
		}
	}
	return table
}

// sentence names the largest difference that exceeds the noise or, without ratios, the best result.
func (rows backendRows) sentence() string {
	quantity, best := rows[0].Scenario+" time", slices.MinFunc[backendRows]
	if rows[0].Scenario == backends.Throughput {
		quantity, best = "throughput", slices.MaxFunc[backendRows]
	}
	compared := slices.DeleteFunc(slices.Clone(rows), func(r backendRow) bool { return r.baseline == "" })
	if len(compared) == 0 {
		r := best(rows, func(a, b backendRow) int { return cmp.Compare(a.Figures[0].Median, b.Figures[0].Median) })
		return fmt.Sprintf("%s reached %s %s.", r.Backend, r.Figures[0].Shown(), r.Figures[0].Name)
	}
	different := slices.DeleteFunc(compared, func(r backendRow) bool { return r.ratio.Low <= 1 && 1 <= r.ratio.High })
	if len(different) == 0 {
		return fmt.Sprintf("Every ratio of %s is within noise.", quantity)
	}
	factor := func(r backendRow) float64 { return max(r.ratio.Median, 1/r.ratio.Median) }
	r := slices.MaxFunc(different, func(a, b backendRow) int { return cmp.Compare(factor(a), factor(b)) })
	clauses := []string{fmt.Sprintf("%s has %s times the %s of %s", r.Backend, r.ratio.Shown(), quantity, r.baseline)}
	if len(compared) > 1 {
		clauses = append(clauses, "the largest consistent difference")
	}
	if r.ratio.Confidence < 0.95 {
		clauses = append(clauses, "but it takes 6 runs to rule out noise")
	}
	return strings.Join(clauses, ", ") + "."
}
