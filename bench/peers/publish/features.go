package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/runner"
)

const featuresName = "features"

// featureRow is a row of package features, with its words in the manual.
type featureRow struct{ name, what, other string }

func featureRows() []featureRow {
	return []featureRow{
		{"import-csv", "`import` from CSV", "PostgreSQL"},
		{"import-jsonl", "`import` from JSON Lines", "PostgreSQL"},
		{"export-csv", "`export` to CSV", "PostgreSQL"},
		{"export-jsonl", "`export` to JSON Lines", "PostgreSQL"},
		{"scan-table", "`scan`", "PostgreSQL"},
		{"scan-json", "`scan -o json`", "PostgreSQL"},
		{"scan-count", "`scan --count`", "PostgreSQL"},
		{"command-get", "`get`", "PostgreSQL"},
		{"backup", "`backup` of 100,000 keys", "PostgreSQL"},
		{"backup-busy", "clients' p99 during that backup", "without it"},
		{"backup-unlimited", "`backup --rate 0`", "PostgreSQL"},
		{"backup-increment", "an incremental backup of one change", "`get`"},
		{"backup-verify", "`backup verify`", "`sha256sum`"},
		{"restore", "`restore`", "PostgreSQL"},
		{"revert-key", "`revert` one change among all keys", "`export`"},
		{"revert-delete", "`revert` the deletion of all keys", "`import`"},
		{"delete-prefix", "`delete --prefix`", "PostgreSQL"},
		{"restart", "start a stopped node", "PostgreSQL"},
		{"move", "move half of the keys", "`import`"},
		{"move-busy", "clients' p99 while 50,000 keys move", "without it"},
		{"shell-puts", "`shell` with 10,000 puts", "PostgreSQL"},
		{"shell-gets", "`shell` with 10,000 gets", "PostgreSQL"},
		{"embedded-open", "embedded: open and get", "Badger"},
		{"embedded-load", "embedded: write all keys", "Badger"},
		{"embedded-get", "embedded: get", "Badger"},
		{"embedded-get64", "the same, 64 callers", "Badger"},
		{"embedded-view", "embedded: read ten keys", "Badger"},
		{"embedded-scan", "embedded: scan", "Badger"},
		{"embedded-put", "embedded: put", "Badger"},
		{"embedded-put64", "the same, 64 callers", "Badger"},
		{"embedded-txn-puts", "embedded: a transaction of 50,000 puts", "Badger"},
		{"embedded-txn-gets", "the same, with a get before each", "Badger"},
		{"embedded-put-large", "embedded: put 1,000 KiB", "Badger"},
		{"embedded-get-large", "embedded: get 1,000 KiB", "Badger"},
		{"spilled-load", "embedded in 32 MiB: write all keys", "Badger"},
		{"spilled-get", "embedded in 32 MiB: get", "Badger"},
		{"spilled-scan", "embedded in 32 MiB: scan", "Badger"},
		{"http-get1", "HTTP: get", "Go"},
		{"http-put1", "HTTP: put", "Go"},
		{"http-txn", "HTTP: read and write 1,000 keys", "Go, only writing"},
		{"http-scan", "HTTP: scan 10,000 keys", "Go"},
		{"python-get", "Python: get", "HTTP"},
		{"python-txn", "Python: read and write 10,000 keys", "HTTP"},
		{"python-scan", "Python: scan 100,000 keys", "Go"},
		{"python-get-large", "Python: get 1,000 KiB", "Go"},
		{"table-insert", "table: insert all rows, with two indexes", "PostgreSQL"},
		{"table-get", "table: get a row", "PostgreSQL"},
		{"table-query", "table: query 100 rows by an index", "PostgreSQL"},
		{"table-index", "table: build an index", "PostgreSQL"},
		{"tree-list", "tree: list a wide directory", "PostgreSQL"},
		{"tree-stat", "tree: count its children", "PostgreSQL"},
		{"tree-walk", "tree: walk it", "PostgreSQL"},
		{"tree-walk-mixed", "tree: walk a random tree", "PostgreSQL"},
		{"tree-walk-deep", "tree: walk chains of 10,000 nodes in all", "PostgreSQL"},
		{"tree-remove", "tree: remove the wide directory", "PostgreSQL"},
		{"tree-remove-mixed", "tree: remove the random tree", "PostgreSQL"},
		{"tree-remove-deep", "tree: remove the chains", "PostgreSQL"},
		{"queue-take", "queue: 16 callers take 10,000 items", "PostgreSQL"},
		{"watch-event", "put until its event, 1,000 watched keys", "etcd"},
		{"watch-fanout", "the same, 1,000 watches of one key", "etcd"},
	}
}

// featuresTable has viewline's time for each feature, and the other side's time divided by that.
func featuresTable(f resultFile) string {
	var rows [][]string
	for _, r := range featureRows() {
		figure := side.Millis
		if strings.HasSuffix(r.name, "-busy") {
			figure = side.ClientsP99
		}
		ours, ratios := f.featureSettings(r.name)
		speedup := inverse(f.figure(ratios, "ratio of "+figure))
		rows = append(rows, []string{r.what, runner.Number(f.get(ours, figure).Median), r.other, ratioText(speedup)})
	}
	peers := fmt.Sprintf("The peers are %s, %s and %s.\n",
		peerVersion(f, "PostgreSQL"), peerVersion(f, "etcd"), peerVersion(f, "Badger"))
	return runner.MarkdownTable([]string{"operation", "ms", "other side", "other : viewline"}, rows) + sources(f) + peers
}

// featureSettings returns the settings with viewline's figures and with the ratios of a row, at whatever size it has.
func (f resultFile) featureSettings(name string) (ours, ratios string) {
	i := slices.IndexFunc(f.settings, func(setting string) bool {
		return strings.HasPrefix(setting, name+",") || strings.HasPrefix(setting, name+":")
	})
	if i < 0 || i+2 >= len(f.settings) {
		return name, name // the caller reports the missing figure
	}
	return f.settings[i], f.settings[i+2] // the other side is between them
}

// inverse returns the figure of the reciprocal ratios.
func inverse(f runner.Figure) runner.Figure {
	f.Median, f.Low, f.High = 1/f.Median, 1/f.High, 1/f.Low
	f.Estimate.Mean = 1 / f.Estimate.Mean
	f.Estimate = f.Estimate.Among(1) // computes the interval
	return f
}
