package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/internal/runner"
)

// generateDocs returns the content of every file that is derived from root/docs/results, by its path relative to root.
func generateDocs(root string) (map[string]string, error) {
	r := &resultSet{root: root}
	etcd, postgres, modes := r.read("etcd"), r.read("postgres"), r.read(contention)
	shards, long := r.read("shards"), r.read(sustained)
	metadataEtcd := r.read("metadata-etcd")
	metadataPostgres := r.read("metadata-postgres")
	files := map[string]string{
		"docs/plots/shards.svg":           shardsPlot(shards),
		"docs/plots/sustained-rate.svg":   sustainedPlot(long, "puts per second", figureRate),
		"docs/plots/sustained-memory.svg": sustainedPlot(long, "resident set size of the largest node, MiB", figureRSS),
		"docs/plots/contention.svg":       contentionPlot(modes),
	}
	blocks := map[string]string{
		"etcd":       peerTable(etcd, "etcd"),
		"postgres":   peerTable(postgres, "PostgreSQL"),
		"contention": contentionTable(modes),
		"workloads":  workloadsTable(r),
		"overload":   overloadTable(r.read("hot-overload"), r.read("overload")),
		"bounded":    boundedTable(r.read("bounded")),
		"metadata":   metadataTable(metadataEtcd, metadataPostgres),
		"events":     eventsTable(r),
		"shards":     shardsTable(shards),
		"sustained":  sustainedTable(long),
		"backends":   backendsTable(r.read("backends"), r.read("failure")),
		"regions":    regionsTable(r.read("regions"), r.read("far")),
		"stale":      staleTable(r.read("stale-latency"), r.read("stale-failure")),
	}
	for _, g := range goBenchmarks() {
		if note := unpublishedNote(root, g.name); note != "" {
			blocks[g.name] = note
			continue
		}
		maps.Copy(blocks, g.blocks(r.read(g.name)))
	}
	blocks["machine"] = machines(r.files)
	speed := speedTable(etcd, postgres, metadataEtcd, metadataPostgres) + "\n" + marksNote + sustainedSummary(long) +
		readmeCaption(etcd, postgres, metadataEtcd, metadataPostgres, modes, long)
	var readmeErr, pageErr error
	files["README.md"], readmeErr = runner.WithBlocks(
		filepath.Join(root, "README.md"), map[string]string{"speed": speed})
	files["docs/measure/BENCHMARKS.md"], pageErr = runner.WithBlocks(
		filepath.Join(root, "docs/measure/BENCHMARKS.md"), blocks)
	return files, errors.Join(r.err, readmeErr, pageErr)
}

// unpublishedNote returns the text that replaces a table if one of its result files is missing, and otherwise "".
func unpublishedNote(root string, names ...string) string {
	for _, name := range names {
		if _, err := os.Stat(resultPath(root, name)); errors.Is(err, os.ErrNotExist) {
			return "No figures are published. `make benchmarks ONLY=" + strings.Join(names, ",") + "` measures them.\n"
		}
	}
	return ""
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

// marksNote explains the marks of ratioText.
const marksNote = "`?` is inconclusive; `=` is equal within 10 %.\n"

// peerRow is a load in the comparisons with other systems.
type peerRow struct {
	name, callers, what string
	peers               string // that run it
	headline            bool
}

func peerRows() []peerRow {
	const both = "etcd postgres"
	return []peerRow{
		{"txn1", "64", "read and write two keys, one shard", both, true},
		{"txn1-zipf", "64", "the same, hot keys (Zipf 0.99)", both, true},
		{"txn2", "64", "read and write two keys, two shards", both, true},
		{"transfer", "64", "transfers among 10 keys, two shards", both, true},
		{"txn1-lone", "1", "read and write two keys, one shard", "postgres", true},
		{"put1", "1", "puts", both, true},
		{"put", "256", "puts", "etcd", true},
		{"get", "256", "gets", "etcd", true},
		{"scan", "64", "scans", "etcd", false},
		{"http-put", "64", "puts over HTTP", "etcd", true},
	}
}

// metadataRows have their own result files, metadata-PEER.
func metadataRows() (hashed, tagged peerRow) {
	const both = "etcd postgres"
	return peerRow{"metadata", "64", "file system metadata (mostly reads), four shards", both, true},
		peerRow{"metadata-tags", "64", "the same, placed by hash tags", both, true}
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
	return f.ratio(r.of(runner.Versus("viewline", f.peer())), "operations/s")
}

// peerFlags selects the rows of a peer.
func peerFlags(peer string) string {
	var names []string
	for _, r := range peerRows() {
		if r.runsOn(peer) {
			names = append(names, r.name)
		}
	}
	return "--clients 4 --rows " + strings.Join(names, ",")
}

func speedTable(etcd, postgres, metadataEtcd, metadataPostgres resultFile) string {
	var rows [][]string
	for _, r := range peerRows() {
		if r.headline {
			rows = append(rows, []string{r.what, r.callers, r.ratio(etcd), r.ratio(postgres)})
		}
	}
	hashed, tagged := metadataRows()
	for _, r := range []peerRow{hashed, tagged} {
		rows = append(rows, []string{r.what, r.callers, r.ratio(metadataEtcd), r.ratio(metadataPostgres)})
	}
	return runner.MarkdownTable([]string{"workload", "callers", "viewline : etcd", "viewline : PostgreSQL"}, rows)
}

// readmeCaption names the releases of the README's figures, and says so if they include busy or short runs.
func readmeCaption(files ...resultFile) string {
	names := map[string][]string{} // by release
	for _, f := range files {
		names[f.release()] = append(names[f.release()], f.name)
	}
	text := "The figures and the plot are from release " + files[0].release() + ".\n"
	if len(names) > 1 {
		var parts []string
		for _, release := range slices.Sorted(maps.Keys(names)) {
			parts = append(parts, fmt.Sprintf("%s (%s)", release, strings.Join(names[release], ", ")))
		}
		text = "The figures and the plot are from releases " + strings.Join(parts, " and ") + ".\n"
	}
	if slices.ContainsFunc(files, resultFile.hasMeanRatios) {
		text += "From release 1.4, ratios are geometric means, with 95 % confidence intervals.\n"
	}
	if slices.ContainsFunc(files, resultFile.hasBusyRuns) {
		text += "They include [busy runs](docs/measure/MEASURING.md#a-busy-host).\n"
	}
	for _, f := range files {
		if short := f.find(`(\d+ of \d+) runs may be too short for the throughput`); short != "" {
			text += fmt.Sprintf("%s %s runs may be too short.\n", short, f.name)
		}
	}
	return text
}

func peerTable(f resultFile, label string) string {
	var rows [][]string
	for _, r := range peerRows() {
		if r.runsOn(f.name) {
			ours, theirs := f.median(r.of("viewline"), "operations/s"), f.median(r.of(f.name), "operations/s")
			rows = append(rows, []string{r.what, r.callers, ours, theirs, r.ratio(f)})
		}
	}
	return runner.MarkdownTable([]string{"workload", "callers", "viewline/s", label + "/s", "ratio"}, rows) +
		sources(f) + peerVersion(f, label) + ".\n"
}

// eventsTable compares the median time from the start of a put to its event with etcd's.
func eventsTable(r *resultSet) string {
	if note := unpublishedNote(r.root, "events"); note != "" {
		return note
	}
	f := r.read("events")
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

func metadataTable(etcd, postgres resultFile) string {
	row := func(load peerRow, placement string, f resultFile, label string) []string {
		const rate = "operations/s"
		return []string{
			placement, peerVersion(f, label), f.median(load.of("viewline"), rate), f.median(load.of(f.peer()), rate),
			load.ratio(f),
		}
	}
	hashed, tagged := metadataRows()
	rows := [][]string{
		row(hashed, "`hash`", etcd, "etcd"), row(hashed, "`hash`", postgres, "PostgreSQL"),
		row(tagged, "`hashtag`", etcd, "etcd"), row(tagged, "`hashtag`", postgres, "PostgreSQL"),
	}
	return runner.MarkdownTable([]string{"placement", "peer", "viewline/s", "peer/s", "ratio"}, rows) +
		sources(etcd, postgres)
}

func overloadTable(hot, uniform resultFile) string {
	row := func(what string, f resultFile) []string {
		offered := f.settings[0]
		percent := func(figure string) string { return fmt.Sprintf("%.2f %%", 100*f.get(offered, "share "+figure).Median) }
		return []string{
			what, runner.Number(f.number(offered)), f.get(offered, figureRate).Text(), percent("refused"), percent("late"),
			percent("unknown"), f.median(offered, "p50 ms"),
		}
	}
	return runner.MarkdownTable([]string{"workload", "offered/s", "in time/s", "refused", "late", "unknown", "p50 ms"},
		[][]string{row("one key, functions of 10 ms", hot), row("2 of 100,000 keys", uniform)}) + sources(hot, uniform)
}

func boundedTable(f resultFile) string {
	var rows [][]string
	for _, r := range []peerRow{{name: "transfer", what: "with reads"}, {name: "bounded", what: "with a bounded add"}} {
		r.callers = "64"
		ours, theirs := f.median(r.of("viewline"), "operations/s"), f.median(r.of("postgres"), "operations/s")
		rows = append(rows, []string{r.what, ours, theirs, f.ratio(r.of(runner.Versus("viewline", "postgres")), "operations/s")})
	}
	return runner.MarkdownTable([]string{"transfers", "viewline/s", "PostgreSQL/s", "ratio"}, rows) + sources(f)
}

func backendsTable(healthy, failure resultFile) string {
	row := func(what string, f resultFile, skew, figure, ratio string) []string {
		return []string{what, f.figure("vr,"+skew, figure).Text(), f.figure("raft,"+skew, figure).Text(), ratio}
	}
	return runner.MarkdownTable([]string{"figure", "VR", "Raft", "VR : Raft"}, [][]string{
		row("commits/s, uniform", healthy, "0", figureRate, healthy.ratio("vr : raft,0", figureRate)),
		row("commits/s, Zipf 0.99", healthy, "0.99", figureRate, healthy.ratio("vr : raft,0.99", figureRate)),
		row("longest wait in a failover, ms", failure, "0", "max ms", "-"),
	}) + sources(healthy, failure)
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
			failure.figure(s, "read max ms").Text(),
			failure.median(s, "reads served"), failure.get(s, "reads failed").Text(),
		})
	}
	return runner.MarkdownTable([]string{"staleness", "regions: p50 ms", "p99 ms", "faults: longest wait, ms", "reads served", "reads failed"}, rows) +
		sources(latency, failure)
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

// backends returns the value and the label of each backend.
func backends() [][2]string { return [][2]string{{"vr", "VR"}, {"raft", "Raft"}} }

func sustainedTable(f resultFile) string {
	var rows [][]string
	for _, backend := range backends() {
		s := backend[0] + "," + wholeRun
		rows = append(rows, []string{
			backend[1], f.median(s, figureRate), f.median(s, figureP99), f.median(s, figureRSS),
		})
	}
	return runner.MarkdownTable([]string{"backend", "puts/s", "p99 ms", "peak RSS of a node, MiB"}, rows) +
		sources(f) +
		"\n![Puts per second over time](../plots/sustained-rate.svg)\n\n![Memory of the largest node over time](../plots/sustained-memory.svg)\n"
}

func sustainedSummary(f resultFile) string {
	const vr, raft = "vr," + wholeRun, "raft," + wholeRun
	return fmt.Sprintf("In %s minutes of puts at full load, a node used up to %s MiB with VR, and %s MiB with Raft.\n",
		f.find(`--duration (\d+)m`), f.median(vr, figureRSS), f.median(raft, figureRSS))
}

func sustainedPlot(f resultFile, title, figure string) string {
	var lines []runner.Line
	for _, backend := range backends() {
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
