package main

import (
	"slices"

	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/internal/measure/ratio"
	"github.com/viewline/viewline/internal/measure/runner"
)

// The measurements that compare concurrency modes.
const (
	contention = "contention" // all published modes, by skew
	wideReads  = "wide-reads" // the default mode and the baselines, on a load whose writes are unpredictable
	tenKeys    = "ten-keys"   // the YCSB of Harding and others, with its fixed backoff
)

// contentionModes returns the published modes, first those with locks.
func contentionModes() []string {
	modes := slices.Concat(benchmode.Locking(), benchmode.Optimistic())
	return benchmode.Names(slices.DeleteFunc(modes, func(m benchmode.Mode) bool { return !m.Published }))
}

func skews() []string { return []string{"0", "0.9", "1.2"} }

func contentionTable(f resultFile) string {
	figures := []string{"aborts/commit", "p50 ms", figureP99, "queues ms", "backoff ms", "failed runs ms"}
	header := []string{"skew", "mode", figureRate, "backoff/limit", "starved %", figureMax}
	var rows [][]string
	for _, skew := range skews() {
		for _, mode := range contentionModes() {
			r := f.rowsOf(mode, skew)
			row := []string{
				skew, mode, f.get(r.setting(), figureRate).Text(),
				r.backoff(), r.starvedPercent(), f.median(r.setting(), figureMax),
			}
			for _, figure := range figures {
				row = append(row, f.median(r.setting(), figure))
			}
			rows = append(rows, row)
		}
	}
	return runner.MarkdownTable(slices.Concat(header, figures), rows) + sources(f)
}

// wideReadsTable compares the default mode with each baseline at its best backoff.
func wideReadsTable(f resultFile) string {
	header := []string{
		"mode", figureRate, runner.Versus(benchmode.Default, "mode"), figureP99,
		"backoff/limit", "starved %", figureMax,
	}
	var rows [][]string
	for _, mode := range append(benchmode.Baselines(), benchmode.Default) {
		r := f.rowsOf(mode, "")
		versus := "-"
		if mode != benchmode.Default {
			versus = ratioText(f.rowsOf(benchmode.Default, "").dividedBy(r))
		}
		rows = append(rows, []string{
			mode, f.median(r.setting(), figureRate), versus, f.median(r.setting(), figureP99),
			r.backoff(), r.starvedPercent(), f.median(r.setting(), figureMax),
		})
	}
	return runner.MarkdownTable(header, rows) + sources(f)
}

func tenKeysModes() []string {
	return append(benchmode.Baselines(), benchmode.Speculative, benchmode.Default)
}

func tenKeysSkews() []string { return []string{"0", "0.6", "0.9"} }

// tenKeysTable compares the default mode with each other mode, by skew.
func tenKeysTable(f resultFile) string {
	const aborts = "aborts/commit"
	header := []string{"skew", "mode", figureRate, runner.Versus(benchmode.Default, "mode"), aborts, figureP99}
	var rows [][]string
	for _, skew := range tenKeysSkews() {
		for _, mode := range tenKeysModes() {
			r := f.rowsOf(mode, skew)
			versus := "-"
			if mode != benchmode.Default {
				versus = ratioText(f.rowsOf(benchmode.Default, skew).dividedBy(r))
			}
			rows = append(rows, []string{
				skew, mode, f.median(r.setting(), figureRate), versus,
				f.median(r.setting(), aborts), f.median(r.setting(), figureP99),
			})
		}
	}
	return runner.MarkdownTable(header, rows) + sources(f)
}

// modeColor returns the color that a mode also has in the report of a sweep.
func modeColor(name string) string {
	mode, _ := benchmode.Find(name)
	return mode.Color
}

// contentionPlot shows the throughput of each mode, and the ratio of the default mode to it.
func contentionPlot(f resultFile) string {
	const ratios = "Bars are medians, ratios geometric means"
	plot := runner.RowPlot{
		Title: "commits per second by Zipf skew: 64 callers", NoteHeading: benchmode.Default + " ÷ mode",
		Footer: []string{ratios + "; lines and brackets " + f.intervals() + ".", ratio.Legend},
	}
	for _, skew := range skews() {
		for _, mode := range contentionModes() {
			r := f.rowsOf(mode, skew)
			row := runner.PlotRow{
				Group: "skew " + skew, Label: mode, Color: modeColor(mode), Interval: f.get(r.setting(), figureRate),
			}
			if mode != benchmode.Default {
				row.Note = ratioText(f.rowsOf(benchmode.Default, skew).dividedBy(r))
			}
			plot.Rows = append(plot.Rows, row)
		}
	}
	return plot.SVG()
}
