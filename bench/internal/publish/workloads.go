package main

import (
	"strings"
	"time"

	"github.com/viewline/viewline/bench/internal/runner"
)

// comparedWorkload is a workload on which the default mode is compared with plain OCC and with two-phase locking.
type comparedWorkload struct {
	name, description, flags string
	// Each baseline has the best backoff of a sweep with --vary backoff=300us,3ms,30ms.
	occBackoff, noWaitBackoff, waitDieBackoff string
}

func comparedWorkloads() []comparedWorkload {
	return []comparedWorkload{{
		"few-keys", "2 of 10 keys on one shard, half written, skew 0.5, functions of 5 ms",
		"--callers 64 --shards 1 --keys 10 --theta 0.5 --write-fraction 0.5 --think 5ms", "300µs", "3ms", "30ms",
	}, {
		"slow-readers", "8 of 10,000 keys, a tenth written, skew 0.9, functions of 20 ms",
		"--callers 64 --reads 8 --write-fraction 0.1 --theta 0.9 --keys 10000 --think 20ms", "3ms", "3ms", "30ms",
	}, {
		"wide-reads", "16 of 200 keys on four shards, a tenth written, functions of 20 ms",
		"--callers 32 --shards 4 --reads 16 --write-fraction 0.1 --keys 200 --think 20ms", "300µs", "3ms", "3ms",
	}, {
		"distant-reads", "12 of 200 keys in sequence, one written, clients 4 ms away",
		"--callers 32 --reads 12 --write-fraction 0.083 --keys 200 --sequential --regions examples/distant-clients.txt",
		"300µs", "300µs", "3ms",
	}, {
		"sequential-reads", "16 of 100,000 keys in sequence, half written, skew 0.7",
		"--callers 32 --reads 16 --write-fraction 0.5 --theta 0.7 --keys 100000 --sequential", "3ms", "3ms", "30ms",
	}, {
		"stalls", "2 of 50 keys; one run in 50 stalls for 150 ms",
		"--callers 32 --keys 50 --stall 150ms --stall-fraction 0.02", "3ms", "3ms", "300µs",
	}}
}

// settings returns the values of concurrency+backoff. The first is the default.
func (w comparedWorkload) settings() []string {
	return []string{
		"dependencies+1ms", "occ+" + w.occBackoff, "no-wait+" + w.noWaitBackoff, "wait-die+" + w.waitDieBackoff,
	}
}

func (w comparedWorkload) measurement() measurement {
	vary := " --vary concurrency+backoff=" + strings.Join(w.settings(), ",")
	return measurement{
		name: w.name, tool: toolSweep, flags: "--clerks 4 --any-shards --value-bytes 8 " + w.flags + vary,
		repeats: 6, warmUp: 500 * time.Millisecond, duration: 2 * time.Second, overhead: 2 * time.Second,
	}
}

func workloadsTable(r *resultSet) string {
	var rows [][]string
	var files []resultFile
	for _, w := range comparedWorkloads() {
		f, standard := r.read(w.name), w.settings()[0]
		row, tails := []string{w.description, f.median(standard, figureRate)}, f.median(standard, figureP99)
		for _, other := range w.settings()[1:] {
			row = append(row, f.ratio(runner.Versus(standard, other), figureRate))
			tails += " / " + f.median(other, figureP99)
		}
		rows, files = append(rows, append(row, tails)), append(files, f)
	}
	header := []string{
		"workload", "default, commits/s", "default : occ", "default : no-wait", "default : wait-die",
		"p99 ms, in that order",
	}
	return runner.MarkdownTable(header, rows) + sources(files...)
}
