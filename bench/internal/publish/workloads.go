package main

import (
	"strings"
	"time"

	"github.com/viewline/viewline/bench/internal/runner"
)

// comparedWorkload is a workload on which the default mode is compared with plain OCC and with two-phase locking.
type comparedWorkload struct {
	name, description, flags string
}

func comparedWorkloads() []comparedWorkload {
	return []comparedWorkload{{
		"few-keys", "2 of 10 keys on one shard, half written, skew 0.5, functions of 5 ms",
		"--callers 64 --shards 1 --keys 10 --theta 0.5 --write-fraction 0.5 --think 5ms",
	}, {
		"slow-readers", "8 of 10,000 keys, a tenth written, skew 0.9, functions of 20 ms",
		"--callers 64 --reads 8 --write-fraction 0.1 --theta 0.9 --keys 10000 --think 20ms",
	}, {
		"wide-reads", "16 of 200 keys on four shards, a tenth written, functions of 20 ms",
		"--callers 32 --shards 4 --reads 16 --write-fraction 0.1 --keys 200 --think 20ms",
	}, {
		"distant-reads", "12 of 200 keys in sequence, one written, clients 4 ms away",
		"--callers 32 --reads 12 --write-fraction 0.083 --keys 200 --sequential --regions examples/distant-clients.txt",
	}, {
		"sequential-reads", "16 of 100,000 keys in sequence, half written, skew 0.7",
		"--callers 32 --reads 16 --write-fraction 0.5 --theta 0.7 --keys 100000 --sequential",
	}, {
		"stalls", "2 of 50 keys; one run in 50 stalls for 150 ms",
		"--callers 32 --keys 50 --stall 150ms --stall-fraction 0.02",
	}}
}

func (w comparedWorkload) measurement() measurement {
	return measurement{
		name: w.name, tool: toolBaselines, flags: "--clerks 4 --any-shards --value-bytes 8 " + w.flags,
		repeats: 6, warmUp: 500 * time.Millisecond, duration: 2 * time.Second, overhead: 2 * time.Second,
	}
}

// row compares the default mode with each baseline at its best backoff.
func (w comparedWorkload) row(f resultFile) []string {
	modes := []modeRows{f.rowsOf(defaultMode, "")}
	row := []string{w.description, f.median(modes[0].setting(), figureRate)}
	for _, mode := range baselineModes() {
		baseline := f.rowsOf(mode, "")
		modes = append(modes, baseline)
		cell := ratioText(modes[0].dividedBy(baseline))
		if f.wasSearched() {
			cell += " " + baseline.backoff()
		}
		row = append(row, cell)
	}
	inOrder := func(text func(modeRows) string) string {
		var parts []string
		for _, r := range modes {
			parts = append(parts, text(r))
		}
		return strings.Join(parts, " / ")
	}
	row = append(row, inOrder(func(r modeRows) string { return f.median(r.setting(), figureP99) }))
	if f.wasSearched() {
		longest := func(r modeRows) string { return f.median(r.setting(), figureMax) }
		row = append(row, inOrder(longest), inOrder(modeRows.starvedPercent))
	}
	return row
}

func workloadsTable(r *resultSet) string {
	var rows [][]string
	var files []resultFile
	for _, w := range comparedWorkloads() {
		f := r.read(w.name)
		rows = append(rows, w.row(f))
		files = append(files, f)
	}
	header := []string{"workload", "default, commits/s"}
	for _, mode := range baselineModes() {
		heading := runner.Versus("default", mode)
		if files[0].wasSearched() {
			heading += ", backoff/limit"
		}
		header = append(header, heading)
	}
	header = append(header, "p99 ms, in that order")
	if files[0].wasSearched() {
		header = append(header, figureMax, "starved %")
	}
	return runner.MarkdownTable(header, rows) + sources(files...)
}
