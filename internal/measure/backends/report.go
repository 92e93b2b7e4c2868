package backends

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/internal/measure/runner"
	"github.com/viewline/viewline/replication/register"
)

// Report presents records as text, CSV and plots.
type Report struct {
	// Markdown is the text. It refers to the plots by their names, in the directory plots.
	Markdown string
	// CSV has the same figures, one per record, after comment lines (#) that describe the runs.
	CSV string
	// Plots are SVG files by name.
	Plots map[string]string
}

// plotsDirectory is where the text expects the plots.
const plotsDirectory = "plots/"

// ReportOf makes a report about records. It returns an ErrResults if records of one scenario were made under
// different terms.
func ReportOf(records []Record) (*Report, error) { return reportOf(records, registry()) }

func reportOf(records []Record, known []backend) (*Report, error) {
	if len(records) == 0 {
		return nil, fmt.Errorf("%w: there are no runs", ErrResults)
	}
	for i := range records {
		for j := range records[:i] {
			if err := records[i].checkTerms(&records[j]); err != nil {
				return nil, err
			}
		}
	}
	sortRecords(records, known)
	summaries := summarize(records, known)
	results := runner.Results{Notes: notesOf(records, summaries), Parameters: []string{"scenario", "durability", "replicas", "bytes", "proposers", "backend"}}
	var first Summary // of the current cell
	for _, s := range summaries {
		if s.Cell != first.Cell {
			first = s
		}
		cell := []string{s.Scenario, s.Durability, strconv.Itoa(s.Replicas), strconv.Itoa(s.ValueBytes), strconv.Itoa(s.Proposers)}
		row, ratios := runner.Row{Setting: append(slices.Clip(cell), s.Backend)}, runner.Row{Setting: append(cell, runner.Versus(first.Backend, s.Backend))}
		for _, f := range s.Figures {
			row.Figures = append(row.Figures, runner.Figure{Name: f.Name, Interval: runner.Interval(f.Spread)})
		}
		for _, f := range s.Ratios {
			ratios.Figures = append(ratios.Figures, runner.RatioOf(f.Name, f.Values))
		}
		results.Rows = append(results.Rows, row)
		if len(s.Ratios) > 0 {
			results.Rows = append(results.Rows, ratios)
		}
	}
	report := &Report{Markdown: results.Markdown(), CSV: results.CSV(), Plots: plotsOf(summaries)}
	for _, name := range slices.Sorted(maps.Keys(report.Plots)) {
		report.Markdown += fmt.Sprintf("\n![%s](%s%s)\n", strings.TrimSuffix(name, ".svg"), plotsDirectory, name)
	}
	return report, nil
}

// notesOf describes the conditions of the runs, and lists the time of every failover.
func notesOf(records []Record, summaries []Summary) []string {
	notes := append([]string{fmt.Sprintf("All backends: %v.", records[0].Terms), describeRuns(records)}, policiesOf(records)...)
	var usages []hostload.Usage
	for i, r := range records {
		usages = append(usages, r.Place.Interference)
		if i == 0 || r.Scenario != records[i-1].Scenario {
			notes = append(notes, map[string]string{
				Throughput: fmt.Sprintf("Throughput: runs of %v after a warm-up of %v.", r.Duration, r.Warmup),
				Failover:   "Failover: the time from kill -9 of the primary to the next commit.",
				Catchup:    fmt.Sprintf("Catchup: a replica was down while %d MiB were written.", r.Behind>>20),
			}[r.Scenario])
			if r.Regions != "" {
				notes[len(notes)-1] += " Regions: " + r.Regions + "."
			}
		}
	}
	if warning := hostload.Warning(usages...); warning != "" {
		notes = slices.Insert(notes, 0, "Warning: "+warning)
	}
	if slices.ContainsFunc(records, func(r Record) bool { return r.Backend == register.Backend }) {
		notes = append(notes, registerNote)
	}
	for _, s := range summaries {
		if s.Scenario == Failover {
			var times []string
			for _, value := range slices.Sorted(slices.Values(s.Figures[0].Values)) {
				times = append(times, number(value, 0))
			}
			notes = append(notes, fmt.Sprintf("%s (%v): %s", s.Backend, s.Cell, strings.Join(times, ", ")))
		}
	}
	return append(notes, runner.EstimatesNote)
}

// plotsOf plots throughput by the number of proposers, once for each combination of the other parameters.
func plotsOf(summaries []Summary) map[string]string {
	bars, plots := map[Cell][]runner.PlotRow{}, map[string]string{}
	for _, s := range summaries {
		if cell := s.Cell; cell.Scenario == Throughput {
			cell.Proposers = 0
			bars[cell] = append(bars[cell], runner.PlotRow{
				Group: strconv.Itoa(s.Proposers), Label: s.Backend, Interval: runner.Interval(s.Figures[0].Spread),
			})
		}
	}
	for c := range bars {
		title := fmt.Sprintf("operations per second by proposers: %s, %d replicas, %d bytes", c.Durability, c.Replicas, c.ValueBytes)
		name := fmt.Sprintf("throughput-%s-%d-%d.svg", c.Durability, c.Replicas, c.ValueBytes)
		plots[name] = runner.RowPlot{Title: title, Rows: bars[c]}.SVG()
	}
	return plots
}

// sortRecords sorts records by cells, and within a cell by the order of the known backends.
func sortRecords(records []Record, known []backend) {
	place := func(name string) int {
		return slices.IndexFunc(known, func(b backend) bool { return b.name == name })
	}
	slices.SortStableFunc(records, func(a, b Record) int {
		return slices.CompareFunc(orderOf(&a, place), orderOf(&b, place), func(x, y int) int { return x - y })
	})
}

func orderOf(r *Record, place func(string) int) []int {
	scenario := slices.Index([]string{Throughput, Failover, Catchup}, r.Scenario)
	durability := slices.Index([]string{Sync, Memory}, r.Durability)
	return []int{scenario, durability, r.Replicas, r.ValueBytes, r.Proposers, place(r.Backend), r.Run}
}

// describeRuns describes the machines and times of the runs.
func describeRuns(records []Record) string {
	var places []string
	var loads []float64
	first, last, void := records[0].Place.At, records[0].Place.At, 0
	for _, r := range records {
		if place := r.Place.String(); !slices.Contains(places, place) {
			places = append(places, place)
		}
		loads = appendLoad(loads, r.Place.Load)
		void += r.Void
		if r.Place.At.Before(first) {
			first = r.Place.At
		}
		if r.Place.At.After(last) {
			last = r.Place.At
		}
	}
	text := fmt.Sprintf("%d runs from %s to %s on %s", len(records), first.Format("2006-01-02 15:04"), last.Format("2006-01-02 15:04"), strings.Join(places, "; "))
	if len(loads) > 0 {
		text += fmt.Sprintf(", at a load average of %.1f to %.1f before each", slices.Min(loads), slices.Max(loads))
	}
	if void == 0 {
		return text + "; none was void."
	}
	return fmt.Sprintf("%s; %d more were void, because the primary changed, and were retried.", text, void)
}

// policiesOf describes the measured policy of each backend.
func policiesOf(records []Record) (lines []string) {
	var seen []policyKey
	for _, r := range records {
		p := r.Policy
		if at := (policyKey{p.Backend, p.Durability, p.Replicas}); p.Operations > 0 && !slices.Contains(seen, at) {
			seen, lines = append(seen, at), append(lines, p.String())
		}
	}
	return lines
}
