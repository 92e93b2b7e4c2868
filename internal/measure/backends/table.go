package backends

import (
	"slices"
	"strconv"

	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

func number(value float64, digits int) string { return strconv.FormatFloat(value, 'f', digits, 64) }

// appendLoad adds a load average, if there is one.
func appendLoad(loads []float64, text string) []float64 {
	if value, err := strconv.ParseFloat(text, 64); err == nil {
		loads = append(loads, value)
	}
	return loads
}

// Shown returns the formatted median.
func (f Figure) Shown() string { return number(f.Median, f.Digits) }

// Table has summaries in rows below a header.
type Table struct {
	Header []string
	Rows   [][]string
}

// Tables returns one table for each scenario, whose name heads the first column.
func Tables(summaries []Summary) (tables []Table) {
	var scenarios []string
	for _, s := range summaries {
		if !slices.Contains(scenarios, s.Scenario) {
			scenarios = append(scenarios, s.Scenario)
		}
	}
	for _, scenario := range scenarios {
		tables = append(tables, tableOf(scenario, summaries))
	}
	return tables
}

func tableOf(scenario string, summaries []Summary) Table {
	t := Table{Header: []string{scenario, "replicas", "bytes", "proposers", "backend", "runs"}}
	for _, m := range metricsOf(scenario) {
		t.Header = append(t.Header, m.name)
	}
	for _, m := range metricsOf(scenario) {
		if m.compared {
			t.Header = append(t.Header, m.name+", this : first")
		}
	}
	for _, s := range summaries {
		if s.Scenario == scenario {
			t.Rows = append(t.Rows, rowOf(s))
		}
	}
	return t
}

func rowOf(s Summary) []string {
	row := []string{s.Durability, strconv.Itoa(s.Replicas), strconv.Itoa(s.ValueBytes), strconv.Itoa(s.Proposers), s.Backend, strconv.Itoa(s.Figures[0].Runs)}
	for _, f := range s.Figures {
		row = append(row, f.Shown())
	}
	for _, m := range metricsOf(s.Scenario) {
		if !m.compared {
			continue
		}
		shown := ""
		if at := slices.IndexFunc(s.Ratios, func(f Figure) bool { return f.Name == m.name }); at >= 0 {
			estimate := ratio.OfInverses(s.Ratios[at].Values)
			shown = estimate.Mark() + estimate.String()
		}
		row = append(row, shown)
	}
	return row
}

// Markdown formats the table.
func (t Table) Markdown() string { return runner.MarkdownTable(t.Header, t.Rows) }
