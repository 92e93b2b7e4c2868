package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

const (
	resultsFile = "docs/results/protocols.csv"
	pageFile    = "docs/measure/VR-OR-RAFT.md"
)

// generateDocs returns the content of every file that is derived from the results, by its path relative to root.
func generateDocs(root string) (map[string]string, error) {
	text, err := os.ReadFile(filepath.Join(root, resultsFile))
	if err != nil {
		return nil, err
	}
	p := &page{}
	if p.results, err = runner.ParseCSV(string(text)); err != nil {
		return nil, fmt.Errorf("%s: %w", resultsFile, err)
	}
	document, err := runner.WithBlocks(filepath.Join(root, pageFile), map[string]string{
		"throughput": p.throughputTable(), "backends": p.backendsSentence(), "failover": p.failoverTable(),
		"delay": p.delayTable(), "source": p.source(),
	})
	files := map[string]string{
		pageFile:                              document,
		"docs/plots/protocols-throughput.svg": p.throughputPlot(),
		"docs/plots/protocols-failover.svg":   p.failoverPlot(),
	}
	return files, errors.Join(err, p.err)
}

func writeDocs() error {
	files, err := generateDocs(".")
	if err != nil {
		return err
	}
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(name, []byte(text), 0o644))
	}
	return err
}

// page formats results. It collects the errors for missing figures, so that the code of the tables needs no checks.
type page struct {
	results runner.Results
	err     error
}

func (p *page) get(scenario, backend, figure string) runner.Interval {
	return p.figure(scenario, backend, figure).Published()
}

func (p *page) figure(scenario, backend, figure string) runner.Figure {
	found := p.results.FindFigure(figure, scenario, backend)
	if found.Runs == 0 {
		p.err = errors.Join(p.err, fmt.Errorf("%s has no %s for %s, %s", resultsFile, figure, scenario, backend))
	}
	return found
}

func (p *page) median(scenario, backend, figure string) string {
	return runner.Number(p.get(scenario, backend, figure).Median)
}

// ratio returns the ratio of two backends' throughput.
func (p *page) ratio(scenario, backend, other string) runner.Figure {
	return p.figure(scenario, runner.Versus(backend, other), "ratio of "+figureRate)
}

// formatRatio adds the verdict, unless the ratio is a difference.
func formatRatio(f runner.Figure) string {
	r := f.Published()
	verdict := map[string]string{ratio.Equal: ", equal within 10 %", ratio.Inconclusive: ", inconclusive"}[f.Verdict()]
	return fmt.Sprintf("%.2f [%.2f, %.2f]%s", r.Median, r.Low, r.High, verdict)
}

func labelOf(backend string) string {
	return map[string]string{
		hashicorpBolt: "hashicorp, bbolt", hashicorpWAL: "hashicorp/raft", etcdWAL: "etcd's Raft", vrWAL: "VR",
	}[backend]
}

func (p *page) throughputTable() string {
	var tables []string
	for _, s := range []string{oneProposer, manyProposers} {
		var rows [][]string
		for i, b := range allBackends() {
			change, step := []string{"", "log store", "library", "protocol"}[i], ""
			if i > 0 {
				step = formatRatio(p.ratio(s, b, allBackends()[i-1]))
			}
			rows = append(rows, []string{
				labelOf(b), change, p.median(s, b, figureRate), step,
				p.median(s, b, "fsyncs/op"), p.median(s, b, "messages/op"), p.median(s, b, figureCPU),
			})
		}
		header := []string{s, "what changes", "ops/s", "ratio to the row above", "fsyncs", "messages", "CPU, µs"}
		tables = append(tables, runner.MarkdownTable(header, rows))
	}
	return strings.Join(tables, "\n")
}

func (p *page) backendsSentence() string {
	of := func(scenario string) string { return formatRatio(p.ratio(scenario, vrWAL, hashicorpWAL)) }
	return fmt.Sprintf("With one proposer, the ratio of VR's throughput to that of hashicorp/raft is %s.\n"+
		"With 64, it is %s.\n", of(oneProposer), of(manyProposers))
}

func (p *page) throughputPlot() string {
	var bars []runner.PlotRow
	for _, s := range []string{oneProposer, manyProposers} {
		for _, b := range allBackends() {
			bar := runner.PlotRow{Group: s, Label: labelOf(b), Interval: runner.Interval{Median: 1, Low: 1, High: 1}}
			if b != hashicorpBolt {
				bar.Interval = p.ratio(s, b, hashicorpBolt).Published()
			}
			bars = append(bars, bar)
		}
	}
	title := "throughput relative to hashicorp/raft on bbolt (higher is better)"
	return runner.RowPlot{Title: title, Rows: bars}.SVG()
}

func failoverScenarios() []scenario {
	return slices.DeleteFunc(newPlan(false).scenarios, func(s scenario) bool { return s.failure == nil })
}

func describeFailure(f *backends.Failure) string {
	switch {
	case f.RoundTrip > 0:
		return fmt.Sprintf("round trips take %d ms", f.RoundTrip.Milliseconds())
	case f.LagBytes > 0:
		return fmt.Sprintf("the successor lags by %d MiB", f.LagBytes>>20)
	case f.KillSuccessor:
		return "the successor is killed too"
	}
	return "none"
}

func (p *page) failoverTable() string {
	header := []string{"replicas", "complication", "kills"}
	for _, b := range walBackends() {
		header = append(header, labelOf(b)+", ms")
	}
	var rows [][]string
	for _, s := range failoverScenarios() {
		kills := p.get(s.name, vrWAL, backends.FailoverTime).Runs
		row := []string{strconv.Itoa(s.failure.Replicas), describeFailure(s.failure), strconv.Itoa(kills)}
		for _, b := range walBackends() {
			row = append(row, p.get(s.name, b, backends.FailoverTime).Text())
		}
		rows = append(rows, row)
	}
	return runner.MarkdownTable(header, rows)
}

func (p *page) failoverPlot() string {
	var bars []runner.PlotRow
	for _, s := range failoverScenarios() {
		for _, b := range walBackends() {
			took := p.get(s.name, b, backends.FailoverTime)
			bars = append(bars, runner.PlotRow{Group: s.name, Label: labelOf(b), Interval: took})
		}
	}
	title := "milliseconds from the kill of the primary to the next commit (lower is better)"
	return runner.RowPlot{Title: title, Rows: bars}.SVG()
}

func (p *page) delayTable() string {
	var rows [][]string
	for _, b := range walBackends() {
		repeated := p.get(threeDelayed, b, figureRepeated)
		rows = append(rows, []string{
			labelOf(b), p.get(threeReplicas, b, backends.ElectionTime).Text(),
			p.get(threeDelayed, b, backends.ElectionTime).Text(),
			fmt.Sprintf("%.0f of %d", repeated.Median, repeated.Runs), p.median(threeDelayed, b, figureTail),
		})
	}
	return runner.MarkdownTable([]string{
		"3 replicas", "no delay: election, ms", "with delay: election, ms", "repeated elections", "p90 of failover, ms",
	}, rows)
}

// source repeats the notes that a reader of the page needs.
func (p *page) source() (text string) {
	for _, note := range p.results.Notes {
		topic, _, _ := strings.Cut(note, ": ")
		if slices.Contains([]string{"Warning", "Release", "Date", "Machine"}, topic) {
			text += strings.TrimSuffix(note, ".") + ".\n"
		}
	}
	return text
}
