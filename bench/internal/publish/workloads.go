package main

import (
	"cmp"
	"slices"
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

// defaultSetting is the value of concurrency+backoff that a clerk has without tuning.
const defaultSetting = "dependencies+1ms"

func baselineModes() []string { return []string{"occ", "no-wait", "wait-die"} }

// baselineSettings returns the values of concurrency+backoff for a mode. The best one depends on the machine's speed,
// so every measurement includes them all.
func baselineSettings(mode string) []string {
	return []string{mode + "+300µs", mode + "+3ms", mode + "+30ms"}
}

// fastestSetting returns the setting of a mode that has the highest median throughput.
func fastestSetting(f resultFile, mode string) string {
	return slices.MaxFunc(baselineSettings(mode), func(a, b string) int {
		return cmp.Compare(f.get(a, figureRate).Median, f.get(b, figureRate).Median)
	})
}

func (w comparedWorkload) measurement() measurement {
	settings := []string{defaultSetting}
	for _, mode := range baselineModes() {
		settings = append(settings, baselineSettings(mode)...)
	}
	vary := " --vary concurrency+backoff=" + strings.Join(settings, ",")
	return measurement{
		name: w.name, tool: toolSweep, flags: "--clerks 4 --any-shards --value-bytes 8 " + w.flags + vary,
		repeats: 6, warmUp: 500 * time.Millisecond, duration: 2 * time.Second, overhead: 2 * time.Second,
	}
}

// row compares the default mode with each baseline at its best backoff.
func (w comparedWorkload) row(f resultFile) []string {
	row := []string{w.description, f.median(defaultSetting, figureRate)}
	tails := []string{f.median(defaultSetting, figureP99)}
	for _, mode := range baselineModes() {
		best := fastestSetting(f, mode)
		row = append(row, f.ratio(runner.Versus(defaultSetting, best), figureRate))
		tails = append(tails, f.median(best, figureP99))
	}
	return append(row, strings.Join(tails, " / "))
}

func workloadsTable(r *resultSet) string {
	var rows [][]string
	var files []resultFile
	for _, w := range comparedWorkloads() {
		f := r.read(w.name)
		rows = append(rows, w.row(f))
		files = append(files, f)
	}
	header := []string{
		"workload", "default, commits/s", "default : occ", "default : no-wait", "default : wait-die",
		"p99 ms, in that order",
	}
	return runner.MarkdownTable(header, rows) + sources(files...)
}
