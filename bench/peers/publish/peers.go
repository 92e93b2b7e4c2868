package main

import (
	"strings"

	"github.com/viewline/viewline/internal/measure/runner"
)

// figureOperations is the throughput in the result files of peers.
const figureOperations = "operations/s"

// peerRow is a load in the comparisons with other systems.
type peerRow struct {
	name, callers, what string
	peers               string // that run it
	headline            bool   // whether the README has it
}

func peerRows() []peerRow {
	const both = "etcd postgres"
	return []peerRow{
		{"txn1", "64", "read and write two keys, one shard", both, true},
		{"txn1-zipf", "64", "the same, hot keys (Zipf 0.99)", both, true},
		{"txn2", "64", "read and write two keys, two shards", both, true},
		{"txn2-zipf", "64", "the same, hot keys (Zipf 0.99)", both, false},
		{"txn2-zipf-speculative", "64", "the same, with `Speculative`", both, false},
		{"transfer", "64", "transfers among 10 keys, two shards", both, true},
		{"transfer-speculative", "64", "the same, with `Speculative`", both, false},
		{"bounded", "64", "the same, with `AddBounded`", "postgres", false},
		{"txn1-lone", "1", "read and write two keys, one shard", "postgres", false},
		{"put1", "1", "puts", both, true},
		{"put", "256", "puts", "etcd", false},
		{"get", "256", "gets", "etcd", true},
		{"scan", "64", "scans", "etcd", false},
		{"http-put", "64", "puts over HTTP", "etcd", false},
	}
}

// metadataRows have their own result files, metadata-PEER.
func metadataRows() []peerRow {
	const both = "etcd postgres"
	return []peerRow{
		{"metadata", "64", "file system metadata (mostly reads), four shards", both, true},
		{"metadata-tags", "64", "the same, placed by hash tags", both, true},
	}
}

// peer returns the system with which a file compares viewline.
func (f resultFile) peer() string { return strings.TrimPrefix(f.name, "metadata-") }

func (r peerRow) runsOn(peer string) bool { return strings.Contains(r.peers, peer) }
func (r peerRow) of(system string) string { return r.name + "," + r.callers + "," + system }

// ratio returns viewline's rate divided by that of the file's peer.
func (r peerRow) ratio(f resultFile) string {
	if !r.runsOn(f.peer()) {
		return "-"
	}
	return f.ratio(r.of(runner.Versus("viewline", f.peer())), figureOperations)
}

// peerFlags selects the rows of a peer.
func peerFlags(peer string) string {
	var names []string
	for _, r := range peerRows() {
		if r.runsOn(peer) {
			names = append(names, r.name)
		}
	}
	return "--with " + peer + " --clients 4 --rows " + strings.Join(names, ",")
}

// comparison is the results of some loads against both peers.
type comparison struct {
	etcd, postgres resultFile
	rows           []peerRow
}

// rate returns viewline's throughput. Both files may have one, but a load is published with only one rate.
func (c comparison) rate(r peerRow) string {
	if r.runsOn(c.etcd.peer()) {
		return c.etcd.median(r.of("viewline"), figureOperations)
	}
	return c.postgres.median(r.of("viewline"), figureOperations)
}

func (c comparison) table() string {
	var rows [][]string
	for _, r := range c.rows {
		rows = append(rows, []string{r.what, r.callers, c.rate(r), r.ratio(c.etcd), r.ratio(c.postgres)})
	}
	header := []string{
		"workload", "callers", "viewline/s", runner.Versus("viewline", peerVersion(c.etcd, "etcd")),
		runner.Versus("viewline", peerVersion(c.postgres, "PostgreSQL")),
	}
	return runner.MarkdownTable(header, rows) + sources(c.etcd, c.postgres)
}

// speedTable returns the README's table.
func speedTable(comparisons ...comparison) string {
	var rows [][]string
	for _, c := range comparisons {
		for _, r := range c.rows {
			if r.headline {
				rows = append(rows, []string{r.what, r.callers, r.ratio(c.etcd), r.ratio(c.postgres)})
			}
		}
	}
	return runner.MarkdownTable([]string{"workload", "callers", "viewline : etcd", "viewline : PostgreSQL"}, rows)
}

// eventsTable compares the median time from the start of a put to its event with etcd's.
func eventsTable(f resultFile) string {
	row := func(name, what string) []string {
		const median = "p50 ms"
		load := peerRow{name: name, callers: "1"}
		return []string{
			what, f.median(load.of("viewline"), median), f.median(load.of("etcd"), median),
			f.ratio(load.of(runner.Versus("viewline", "etcd")), median),
		}
	}
	rows := [][]string{row("event-key", "a key"), row("event-prefix", "a prefix on three shards")}
	return runner.MarkdownTable([]string{"watch", "viewline, ms", peerVersion(f, "etcd") + ", ms", "ratio"}, rows) +
		sources(f)
}

// peerVersion returns the name and the version of a file's peer.
func peerVersion(f resultFile, label string) string {
	return label + " " + f.find(label+`(?: Version:|\)) ([\d.]+)`)
}
