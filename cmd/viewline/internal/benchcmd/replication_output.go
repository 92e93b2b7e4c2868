package benchcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/measure/backends"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/ratio"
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
	if slices.ContainsFunc(summaries, func(s backends.Summary) bool { return len(s.Ratios) > 0 }) {
		fmt.Fprintln(a.Out, ratio.Legend)
	}
	if slices.ContainsFunc(summaries, func(s backends.Summary) bool { return usesBbolt(s.Backend) }) {
		fmt.Fprintln(a.Out, "new clusters do not use bbolt; for their log, pass --backends vr/wal,raft/wal")
	}
	return nil
}

func usesBbolt(backend string) bool { return backend == "vr" || backend == "raft" }

// backendLabel adds the log to a backend's name if the name omits it.
func backendLabel(backend string) string {
	if usesBbolt(backend) {
		return backend + " (bbolt)"
	}
	return backend
}

// backendRow is a summary with the ratio of its main figure to that of the baseline, the first backend of its cell.
type backendRow struct {
	backends.Summary
	baseline string // empty if there is no ratio
	ratio    ratio.Estimate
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
			row.baseline = summaries[first].Backend
			row.ratio = ratio.OfInverses(s.Ratios[0].Values) // a summary divides the baseline by its own backend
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
	add("backend", func(r backendRow) string { return backendLabel(r.Backend) })
	add(rows[0].Figures[0].Name, func(r backendRow) string { return r.Figures[0].Shown() })
	addIfVaried("ratio", func(r backendRow) string {
		if r.baseline == "" {
			return ""
		}
		return r.ratio.Mark() + r.ratio.String() + " x " + r.baseline
	})
	for i, f := range rows[0].Figures {
		if slices.Contains([]string{"p50 ms", "p99 ms", "MiB received"}, f.Name) {
			add(f.Name, func(r backendRow) string { return r.Figures[i].Shown() })
		}
	}
	return table
}

// sentence names the largest difference that holds for all ratios together or, without ratios, the best result.
func (rows backendRows) sentence() string {
	quantity, best := rows[0].Scenario+" time", slices.MinFunc[backendRows]
	if rows[0].Scenario == backends.Throughput {
		quantity, best = "throughput", slices.MaxFunc[backendRows]
	}
	compared := slices.DeleteFunc(slices.Clone(rows), func(r backendRow) bool { return r.baseline == "" })
	if len(compared) == 0 {
		r := best(rows, func(a, b backendRow) int { return cmp.Compare(a.Figures[0].Median, b.Figures[0].Median) })
		return fmt.Sprintf("%s reached %s %s.", backendLabel(r.Backend), r.Figures[0].Shown(), r.Figures[0].Name)
	}
	var different backendRows
	open, rounds := 0, 0
	for _, r := range compared {
		r.ratio = r.ratio.Among(len(compared))
		switch r.ratio.Verdict {
		case ratio.Differs:
			different = append(different, r)
		case ratio.Inconclusive:
			open++
			rounds = max(rounds, r.ratio.Rounds)
		}
	}
	var sentences []string
	if len(different) > 0 {
		sentences = append(sentences, different.largestDifference(quantity, len(compared)))
	}
	if open > 0 {
		sentences = append(sentences, fmt.Sprintf("Inconclusive: %d of %d ratios of %s; about %d rounds would settle that.",
			open, len(compared), quantity, rounds))
	}
	return cmp.Or(strings.Join(sentences, " "), fmt.Sprintf("The backends are equal in %s within 10 %%.", quantity))
}

// largestDifference describes the largest ratio of the rows, which are the differences among so many ratios.
func (rows backendRows) largestDifference(quantity string, among int) string {
	factor := func(r backendRow) float64 { return max(r.ratio.Mean, 1/r.ratio.Mean) }
	r := slices.MaxFunc(rows, func(a, b backendRow) int { return cmp.Compare(factor(a), factor(b)) })
	text := fmt.Sprintf("%s has %v times the %s of %s",
		backendLabel(r.Backend), r.ratio, quantity, backendLabel(r.baseline))
	if among > 1 {
		text += fmt.Sprintf(", the largest difference; this interval allows for all %d ratios", among)
	}
	return text + "."
}
