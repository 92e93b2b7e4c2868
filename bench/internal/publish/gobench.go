package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench/internal/runner"
	"github.com/viewline/viewline/internal/hostload"
)

// goBenchmark is a benchmark function whose metrics are published as a table.
type goBenchmark struct {
	name, directory, function string
	flags                     string
	trialFlags                string // without them, a trial omits the benchmark
	duration                  time.Duration
	// backendless benchmarks have one column. The sub-benchmarks of the others begin with the backend.
	backendless bool
	// tablePerPart gives each sub-benchmark its own table, in the block NAME-PART. The block NAME then has the source.
	tablePerPart bool
	rows         []metricRow
}

// metricRow selects a metric by its sub-benchmark, without the backend, and its unit. A row without a unit only has
// its sub-benchmark measured for the result file.
type metricRow struct{ part, unit, label string }

func goBenchmarkNamed(name string) goBenchmark {
	all := goBenchmarks()
	return all[slices.IndexFunc(all, func(g goBenchmark) bool { return g.name == name })]
}

// program returns the name of the test binary.
func (g goBenchmark) program() string { return filepath.Base(g.directory) + testSuffix }

// columns returns the sub-benchmark and the heading of each column.
func (g goBenchmark) columns() [][2]string {
	if g.backendless {
		return [][2]string{{"", "result"}}
	}
	return backends()
}

func (g goBenchmark) caseOf(backend string, row metricRow) string {
	return strings.Join(strings.Fields(g.function+" "+backend+" "+row.part), "/")
}

// cases returns the full names of the sub-benchmarks. The backends alternate, so that they meet a similar machine.
func (g goBenchmark) cases() (names []string) {
	for _, row := range g.rows {
		for _, column := range g.columns() {
			if name := g.caseOf(column[0], row); !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// blocks returns the generated text of the document, by the name of its block.
func (g goBenchmark) blocks(f resultFile) map[string]string {
	shown := slices.DeleteFunc(slices.Clone(g.rows), func(row metricRow) bool { return row.unit == "" })
	if !g.tablePerPart && len(shown) > 0 {
		return map[string]string{g.name: g.table(f, shown) + sources(f)}
	}
	parts := map[string][]metricRow{}
	for _, row := range shown {
		parts[row.part] = append(parts[row.part], row)
	}
	blocks := map[string]string{g.name: strings.TrimPrefix(sources(f), "\n")}
	for part, rows := range parts {
		blocks[g.name+"-"+part] = g.table(f, rows)
	}
	return blocks
}

func (g goBenchmark) table(f resultFile, metrics []metricRow) string {
	header, rows := []string{"figure"}, make([][]string, len(metrics))
	for i, row := range metrics {
		rows[i] = []string{row.label}
	}
	for _, column := range g.columns() {
		header = append(header, column[1])
		for i, row := range metrics {
			rows[i] = append(rows[i], f.median(g.caseOf(column[0], row), row.unit))
		}
	}
	return runner.MarkdownTable(header, rows)
}

// caseResult is the stored run of a sub-benchmark.
type caseResult struct {
	Row         runner.Row
	Date        string
	Load        hostload.Usage
	BusyRetries int `json:",omitempty"`
}

// measureCases runs the sub-benchmarks that are not stored yet, and writes the CSV file once all are.
func (p *pipeline) measureCases(ctx context.Context, m measurement) (err error) {
	stored := map[string]*caseResult{}
	file, err := runner.OpenRecords(p.path(m.name+".jsonl"), func(r *caseResult) error {
		stored[strings.Join(r.Row.Setting, ",")] = r
		return nil
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	type step = runner.Step[runner.Name]
	job := runner.Job[runner.Name, caseResult]{
		File: file, BusyRetries: p.busyRetriesOf(m),
		Stolen: func(r caseResult) float64 { return r.Load.Stolen },
		Stored: func(s step) (*caseResult, error) { return stored[s.Setting.String()], nil },
		Run: func(ctx context.Context, s step, _ int) (caseResult, error) {
			result, err := p.runCase(ctx, m, s.Setting.String())
			result.BusyRetries = s.BusyRetries
			return result, err
		},
	}
	for _, name := range goBenchmarkNamed(m.name).cases() {
		job.Steps = append(job.Steps, step{Setting: runner.Name(name), Round: 1})
	}
	results, err := runner.Run(ctx, job)
	if err != nil {
		return err
	}
	return os.WriteFile(p.path(m.name+".csv"), []byte(casesCSV(results)), 0o644)
}

func (p *pipeline) runCase(ctx context.Context, m measurement, name string) (caseResult, error) {
	g, pattern := goBenchmarkNamed(m.name), "^"+strings.ReplaceAll(name, "/", "$/^")+"$"
	command := p.prepare(exec.Command(p.path(g.program()), "-test.run", "^$", "-test.bench", pattern), m)
	var printed bytes.Buffer
	command.Dir, command.Stdout = filepath.Join(p.root, g.directory), io.MultiWriter(os.Stdout, &printed)
	usage := p.startMeter()
	if err := runner.Execute(ctx, command); err != nil {
		return caseResult{}, err
	}
	row, err := parseMetrics(name, printed.String())
	return caseResult{Row: row, Date: time.Now().UTC().Format(time.DateOnly), Load: usage()}, err
}

// parseMetrics finds the result line of a benchmark in the output of its test binary.
func parseMetrics(name, printed string) (runner.Row, error) {
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + `(?:-\d+)?\s+\d+\s(.*)`).FindStringSubmatch(printed)
	if line == nil {
		return runner.Row{}, errors.New("the benchmark has printed no result")
	}
	row := runner.Row{Setting: []string{name}}
	for fields := strings.Fields(line[1]); len(fields) > 1; fields = fields[2:] {
		value, err := strconv.ParseFloat(fields[0], 64)
		if err != nil {
			return runner.Row{}, err
		}
		row.Figures = append(row.Figures, single(fields[1], value))
	}
	return row, nil
}

func casesCSV(cases []caseResult) string {
	results := runner.Results{Parameters: []string{"benchmark"}, Notes: []string{"Measured: " + cases[0].Date}}
	var loads []hostload.Usage
	retries := 0
	for _, c := range cases {
		retries += c.BusyRetries
		results.Rows, loads = append(results.Rows, c.Row), append(loads, c.Load)
	}
	if warning := runner.BusyWarning(loads, retries); warning != "" {
		results.Notes = append(results.Notes, "Warning: "+warning)
	}
	return results.CSV()
}
