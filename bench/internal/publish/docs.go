package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
)

// generateDocs returns the content of every file that is derived from root/docs/results, by its path relative to root.
func generateDocs(root string) (map[string]string, error) {
	r := &resultSet{root: root}
	etcd, contention, replication := r.read("etcd"), r.read("contention"), r.read("replication")
	shards, long := r.read("shards"), r.read(sustained)
	files := map[string]string{
		"docs/plots/shards.svg":           shardsPlot(shards),
		"docs/plots/sustained-rate.svg":   sustainedPlot(long, "puts per second", figureRate),
		"docs/plots/sustained-memory.svg": sustainedPlot(long, "resident set size of the largest node, MiB", figureRSS),
		"docs/plots/contention.svg": contention.plot("commits per second by Zipf skew: 64 callers", "commits/s", "64,%s,%s",
			[]string{"0", "0.6", "0.9", "0.99", "1.2"}, [][2]string{{"1", "one shard"}, {"2", "two shards"}}),
		"docs/plots/replication.svg": replication.plot("operations per second by proposers: 3 replicas, 128 bytes, synced", "ops/s",
			"throughput,sync,3,128,%s,%s", []string{"1", "16", "64", "256"}, [][2]string{{"vr", "vr"}, {"raft", "hashicorp/raft"}, {"vr/wal", "vr/wal"}, {"register", "register"}}),
	}
	blocks := map[string]string{
		"machine":     regexp.MustCompile(`Machine: .*`).FindString(contention.notes) + ".\n" + r.describeBuild(),
		"etcd":        etcdTable(etcd),
		"contention":  contentionTable(contention),
		"shards":      shardsTable(shards),
		"sustained":   sustainedTable(long),
		"backends":    backendsTable(r.read("backends"), r.read("failure")),
		"regions":     regionsTable(r.read("regions"), r.read("far")),
		"stale":       staleTable(r.read("stale-latency"), r.read("stale-failure")),
		"replication": replicationTable(replication),
	}
	speed := speedTable(etcd) + sustainedSummary(long)
	var readmeErr, pageErr error
	files["README.md"], readmeErr = withBlocks(filepath.Join(root, "README.md"), map[string]string{"speed": speed})
	files["docs/reference/BENCHMARKS.md"], pageErr = withBlocks(
		filepath.Join(root, "docs/reference/BENCHMARKS.md"), blocks)
	return files, errors.Join(r.err, readmeErr, pageErr)
}

// writeDocs regenerates the tables and plots below root.
func writeDocs(root string) error {
	files, err := generateDocs(root)
	if err != nil {
		return err
	}
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
	return err
}

func withBlocks(path string, blocks map[string]string) (string, error) {
	document, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	for block, text := range blocks {
		if document, err = runner.ReplaceBlock(document, block, text); err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
	}
	return string(document), nil
}

func speedTable(etcd resultFile) string {
	var rows [][]string
	for _, r := range etcdRows() {
		if r.headline {
			rows = append(rows, []string{r.what, r.callers, etcd.median(r.of("viewline"), "operations/s"), etcd.ratio(r.of("viewline : etcd"), "operations/s")})
		}
	}
	return runner.MarkdownTable([]string{"workload", "callers", "per second", "ratio to etcd [min, max]"}, rows)
}

type etcdRow struct {
	name, callers, what string
	headline            bool
}

func (r etcdRow) of(system string) string { return r.name + "," + r.callers + "," + system }

func etcdRows() []etcdRow {
	return []etcdRow{
		{"txn1", "64", "read and write two keys, one shard", true},
		{"txn1-zipf", "64", "the same, hot keys (Zipf 0.99)", true},
		{"txn2", "64", "read and write two keys, two shards", true},
		{"txn2-zipf", "64", "the same, hot keys", true},
		{"transfer", "64", "transfers among 10 keys, two shards", true},
		{"put", "256", "puts", true},
		{"get", "256", "gets", true},
		{"put1", "1", "puts", false},
		{"scan", "64", "scans", false},
		{"queue", "32", "queue", false},
		{"http-put", "64", "puts over HTTP", true},
		{"http-get", "64", "gets over HTTP", true},
	}
}

func etcdTable(f resultFile) string {
	var rows [][]string
	for _, r := range etcdRows() {
		rows = append(rows, []string{
			r.what, r.callers, f.median(r.of("viewline"), "operations/s"), f.median(r.of("etcd"), "operations/s"),
			f.ratio(r.of("viewline : etcd"), "operations/s"),
		})
	}
	return runner.MarkdownTable([]string{"workload", "callers", "viewline/s", "etcd/s", "ratio"}, rows) + sources(f) +
		"etcd " + f.find(`etcd Version: ([\d.]+)`) + ".\n"
}

func contentionTable(f resultFile) string {
	var rows [][]string
	for _, s := range []string{"1,0,1", "1,0,2", "64,0,1", "64,0,2", "64,0.9,1", "64,0.9,2", "64,0.99,1", "64,0.99,2"} {
		rows = append(rows, append(strings.Split(s, ","), f.get(s, "commits/s").Text(), f.median(s, "p99 ms"), f.median(s, "aborts/commit")))
	}
	return runner.MarkdownTable([]string{"callers", "skew", "shards", "commits/s", "p99 ms", "aborts/commit"}, rows) + sources(f)
}

func backendsTable(healthy, failure resultFile) string {
	var rows [][]string
	for _, r := range [][2]string{{"raft+bbolt+false,0", "hashicorp/raft, bbolt"}, {"vr+bbolt+false,0", "VR, bbolt"}, {"vr+wal+true,0", "VR, wal, leases"}} {
		rows = append(rows, []string{r[1], healthy.get(r[0], "commits/s").Text(), failure.get(r[0], "max ms").Text()})
	}
	return runner.MarkdownTable([]string{"backend", "commits/s", "longest wait, ms"}, rows) + sources(healthy, failure)
}

func regionsTable(regions, far resultFile) string {
	p50 := func(f resultFile, setting string) string { return f.median(setting, "p50 ms") }
	return runner.MarkdownTable([]string{"layout", "operation", "one shard", "two shards"}, [][]string{
		{"three regions", "get", p50(regions, "get+1"), "-"},
		{"three regions", "read and write", p50(regions, "txn+1"), p50(regions, "txn+2")},
		{"remote client", "write only", p50(far, "0+1"), p50(far, "0+2")},
		{"remote client", "read and write", p50(far, "2+1"), p50(far, "2+2")},
	}) + sources(regions, far)
}

func staleTable(latency, failure resultFile) string {
	var rows [][]string
	for _, s := range []string{"0s", publishedStaleness} {
		rows = append(rows, []string{
			s, latency.median(s, "read p50 ms"), latency.median(s, "read p99 ms"),
			failure.get(s, "read max ms").Text(), failure.median(s, "reads served"), failure.get(s, "reads failed").Text(),
		})
	}
	return runner.MarkdownTable([]string{"staleness", "regions: p50 ms", "p99 ms", "faults: longest wait, ms", "reads served", "reads failed"}, rows) +
		sources(latency, failure)
}

func replicationTable(f resultFile) string {
	var rows [][]string
	for _, r := range [][3]string{
		{"ops/s, 1 proposer", "throughput,sync,3,128,1,", "ops/s"},
		{"ops/s, 64 proposers", "throughput,sync,3,128,64,", "ops/s"},
		{"the same, in memory", "throughput,memory,3,128,64,", "ops/s"},
		{"in memory, 4 KiB", "throughput,memory,3,4096,64,", "ops/s"},
		{"failover, ms", "failover,sync,3,128,16,", "ms to the next commit"},
	} {
		register := "-" // it has no memory mode
		if strings.Contains(r[1], ",sync,") {
			register = f.median(r[1]+"register", r[2])
		}
		rows = append(rows, []string{r[0], f.median(r[1]+"vr", r[2]), f.median(r[1]+"raft", r[2]), f.ratio(r[1]+"vr : raft", r[2]), register})
	}
	return runner.MarkdownTable(
		[]string{"figure", "vr", "hashicorp/raft", "vr : hashicorp/raft", "register"}, rows) + sources(f)
}

// shardsSetting is a setting of the sweep over shard counts. Without tags, a transaction touches two shards if there are two.
func shardsSetting(shards string, tags bool) string {
	switch {
	case tags:
		return shards + "+hashtag+1"
	case shards == "1":
		return "1+hash+1"
	}
	return shards + "+hash+2"
}

func shardCounts() []string { return []string{"1", "2", "8", "32"} }

func shardsTable(f resultFile) string {
	var rows [][]string
	for _, shards := range shardCounts() {
		row := []string{shards}
		for _, setting := range []string{shardsSetting(shards, false), shardsSetting(shards, true)} {
			row = append(row, f.get(setting, "commits/s").Text(), f.median(setting, "p99 ms"))
		}
		rows = append(rows, row)
	}
	return runner.MarkdownTable([]string{"shards", "commits/s", "p99 ms", "with hash tags: commits/s", "p99 ms"}, rows) + sources(f) +
		"\n![Commits per second by shard count, with and without hash tags](../plots/shards.svg)\n"
}

func shardsPlot(f resultFile) string {
	var bars []runner.Bar
	for _, shards := range shardCounts() {
		bars = append(bars, runner.Bar{Group: shards, Series: "without tags", Interval: f.get(shardsSetting(shards, false), "commits/s")},
			runner.Bar{Group: shards, Series: "with hash tags", Interval: f.get(shardsSetting(shards, true), "commits/s")})
	}
	return runner.Plot("commits per second by number of shards: 64 callers", bars)
}

// sustainedBackends returns the value and the label of each backend.
func sustainedBackends() [][2]string { return [][2]string{{"vr", "VR"}, {"raft", "Raft"}} }

func sustainedTable(f resultFile) string {
	var rows [][]string
	for _, backend := range sustainedBackends() {
		s := backend[0] + "," + wholeRun
		rows = append(rows, []string{
			backend[1], f.median(s, figureFirst), f.median(s, figureLast), percent(f.get(s, figureTrend).Median), f.median(s, figureP99), f.median(s, figureRSS),
		})
	}
	return runner.MarkdownTable([]string{"backend", "first minute, puts/s", "last minute", "ratio", "p99 ms", "peak RSS of a node, MiB"}, rows) + sources(f) +
		"\n![Puts per second over time](../plots/sustained-rate.svg)\n\n![Memory of the largest node over time](../plots/sustained-memory.svg)\n"
}

func sustainedSummary(f resultFile) string {
	const s = "vr," + wholeRun
	return fmt.Sprintf("\nAfter 15 minutes of puts at full load, throughput is %s/s, %s of the first minute's, and no node has used more than %s MiB.\n",
		f.median(s, figureLast), percent(f.get(s, figureTrend).Median), f.median(s, figureRSS))
}

func sustainedPlot(f resultFile, title, figure string) string {
	var lines []runner.Line
	for _, backend := range sustainedBackends() {
		line := runner.Line{Name: backend[1]}
		for _, setting := range f.settings {
			if at, found := strings.CutPrefix(setting, backend[0]+","); found && at != wholeRun {
				line.X, line.Y = append(line.X, f.number(at)/60), append(line.Y, f.get(setting, figure).Median)
			}
		}
		lines = append(lines, line)
	}
	return runner.PlotLines(title, "minutes", lines)
}

func percent(ratio float64) string { return fmt.Sprintf("%.0f %%", 100*ratio) }
