package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/measure/runner"
)

// generateDocs returns the content of every file that is derived from root/docs/results, by its path relative to root.
func generateDocs(root string) (map[string]string, error) {
	r := &resultSet{root: root}
	modes := r.read(contention)
	loads := comparison{r.read("etcd"), r.read("postgres"), peerRows()}
	metadata := comparison{r.read("metadata-etcd"), r.read("metadata-postgres"), metadataRows()}
	files := map[string]string{"docs/plots/contention.svg": contentionPlot(modes)}
	blocks := map[string]string{
		"peers":      loads.table(),
		"metadata":   metadata.table(),
		"events":     eventsTable(r.read("events")),
		"contention": contentionTable(modes),
		wideReads:    wideReadsTable(r.read(wideReads)),
		tenKeys:      tenKeysTable(r.read(tenKeys)),
		"leases":     leasesTable(r.read("leases")),
		"backends":   backendsTable(r.read("backends"), r.read("failure")),
	}
	// The table of features of release 1.5.0 has no result file, and stays until it is measured again.
	if _, err := os.Stat(resultPath(root, featuresName)); err == nil {
		blocks[featuresName] = featuresTable(r.read(featuresName))
	}
	blocks["machine"] = machines(r.files)
	speed := speedTable(loads, metadata) + "\n" + marksNote +
		readmeCaption(loads.etcd, loads.postgres, metadata.etcd, metadata.postgres, modes)
	var readmeErr, pageErr error
	files["README.md"], readmeErr = runner.WithBlocks(
		filepath.Join(root, "README.md"), map[string]string{"speed": speed})
	files["docs/measure/BENCHMARKS.md"], pageErr = runner.WithBlocks(
		filepath.Join(root, "docs/measure/BENCHMARKS.md"), blocks)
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

// marksNote explains the marks of ratioText.
const marksNote = "Brackets hold 95 % confidence intervals. `?` is inconclusive; `=` is equal within 10 %.\n"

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

// leasesTable has the ratios of the throughput with leases to that without.
func leasesTable(f resultFile) string {
	gain := func(load string) string { return ratioText(f.rowsOf("true", load).dividedBy(f.rowsOf("false", load))) }
	rows := [][]string{
		{"gets", gain("get,1"), gain("get,64")},
		{"read and write two keys, one shard", gain("txn,1"), gain("txn,64")},
	}
	return runner.MarkdownTable([]string{"workload", "1 caller", "64 callers"}, rows) + sources(f)
}

// backendsTable has no rates, because the table of contention has those of the same load.
func backendsTable(healthy, failure resultFile) string {
	longest := func(backend string) string { return failure.figure(backend+",0", figureMax).Text() }
	return runner.MarkdownTable([]string{"figure", "result"}, [][]string{
		{"throughput, VR : Raft, uniform", healthy.ratio("vr : raft,0", figureRate)},
		{"the same, Zipf 0.99", healthy.ratio("vr : raft,0.99", figureRate)},
		{"longest wait in a failover with VR, ms", longest("vr")},
		{"the same with Raft", longest("raft")},
	}) + sources(healthy, failure)
}
