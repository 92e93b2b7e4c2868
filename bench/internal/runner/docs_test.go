package runner

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// root is the repository's directory.
const root = "../../.."

// TestDocsHaveTheMeasuredFigures generates the tables and plots of docs/BENCHMARKS.md and README.md from docs/results, and compares them
// with the files. With VIEWLINE_UPDATE_README set, it rewrites the files instead.
func TestDocsHaveTheMeasuredFigures(t *testing.T) {
	etcd, contention, replication := readResults(t, "etcd"), readResults(t, "contention"), readResults(t, "replication")
	for name, want := range map[string]string{
		"README.md": withBlocks(t, "README.md", map[string]string{"speed": speedTable(etcd, replication)}),
		"docs/BENCHMARKS.md": withBlocks(t, "docs/BENCHMARKS.md", map[string]string{
			"machine":     regexp.MustCompile(`Machine: .*`).FindString(contention.notes) + ".\n",
			"etcd":        etcdTable(etcd),
			"contention":  contentionTable(contention),
			"backends":    backendsTable(readResults(t, "backends"), readResults(t, "failure")),
			"regions":     regionsTable(readResults(t, "regions"), readResults(t, "far")),
			"replication": replicationTable(replication),
		}),
		"docs/plots/contention.svg": contention.plot("commits per second by Zipf skew: 64 callers", "commits/s", "64,%s,%s",
			[]string{"0", "0.6", "0.9", "1.2"}, [][2]string{{"1", "one shard"}, {"2", "two shards"}}),
		"docs/plots/replication.svg": replication.plot("operations per second by proposers: 3 replicas, 128 bytes, synced", "ops/s",
			"throughput,sync,3,128,%s,%s", []string{"1", "16", "64", "256"}, [][2]string{{"vr", "vr"}, {"raft", "raft"}, {"vr/wal", "vr/wal"}}),
	} {
		if os.Getenv("VIEWLINE_UPDATE_README") != "" {
			require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(want), 0o644))
		}
		require.Equal(t, want, readFile(t, name), "%s differs from docs/results; run: make readme", name)
	}
}

func speedTable(etcd, replication resultFile) string {
	var rows [][]string
	for _, r := range etcdRows[:6] {
		rows = append(rows, []string{r.what, r.callers, etcd.median(r.of("viewline"), "operations/s"), "etcd", etcd.ratio(r.of("viewline : etcd"), "operations/s")})
	}
	const cell = "throughput,sync,3,128,64,"
	rows = append(rows, []string{
		"VR as a library, both logs in bbolt", "64", replication.median(cell+"vr", "ops/s"), "hashicorp/raft", replication.ratio(cell+"vr : raft", "ops/s"),
	})
	return MarkdownTable([]string{"workload", "callers", "per second", "compared with", "ratio [min, max]"}, rows)
}

type etcdRow struct{ name, callers, what string }

func (r etcdRow) of(system string) string { return r.name + "," + r.callers + "," + system }

var etcdRows = []etcdRow{
	{"txn1", "64", "read and write two keys, one shard"},
	{"txn1-zipf", "64", "the same, hot keys (Zipf 0.99)"},
	{"txn2", "64", "read and write two keys, two shards"},
	{"txn2-zipf", "64", "the same, hot keys"},
	{"put", "256", "puts"},
	{"get", "256", "gets"},
	{"put1", "1", "puts"},
	{"scan", "64", "scans"},
	{"queue", "32", "queue"},
}

func etcdTable(f resultFile) string {
	var rows [][]string
	for _, r := range etcdRows {
		rows = append(rows, []string{
			r.what, r.callers, f.median(r.of("viewline"), "operations/s"), f.median(r.of("etcd"), "operations/s"),
			f.ratio(r.of("viewline : etcd"), "operations/s"),
		})
	}
	return MarkdownTable([]string{"workload", "callers", "viewline/s", "etcd/s", "ratio"}, rows) + sources(f)
}

func contentionTable(f resultFile) string {
	var rows [][]string
	for _, s := range []string{"1,0,1", "1,0,2", "64,0,1", "64,0,2", "64,0.9,1", "64,0.9,2"} {
		rows = append(rows, append(strings.Split(s, ","), f.get(s, "commits/s").Text(), f.median(s, "p99 ms"), f.median(s, "aborts/commit")))
	}
	return MarkdownTable([]string{"callers", "skew", "shards", "commits/s", "p99 ms", "aborts/commit"}, rows) + sources(f)
}

func backendsTable(healthy, failure resultFile) string {
	var rows [][]string
	for _, r := range [][2]string{{"raft+bbolt+false,0", "Raft, bbolt"}, {"vr+bbolt+false,0", "VR, bbolt"}, {"vr+wal+true,0", "VR, wal, leases"}} {
		rows = append(rows, []string{r[1], healthy.get(r[0], "commits/s").Text(), failure.get(r[0], "max ms").Text()})
	}
	return MarkdownTable([]string{"backend", "commits/s", "longest wait, ms"}, rows) + sources(healthy, failure)
}

func regionsTable(regions, far resultFile) string {
	p50 := func(f resultFile, setting string) string { return f.median(setting, "p50 ms") }
	return MarkdownTable([]string{"layout", "operation", "one shard", "two shards"}, [][]string{
		{"three regions", "get", p50(regions, "get+1"), "-"},
		{"three regions", "read and write", p50(regions, "txn+1"), p50(regions, "txn+2")},
		{"remote client", "write only", p50(far, "0+1"), p50(far, "0+2")},
		{"remote client", "read and write", p50(far, "2+1"), p50(far, "2+2")},
	}) + sources(regions, far)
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
		rows = append(rows, []string{r[0], f.median(r[1]+"vr", r[2]), f.median(r[1]+"raft", r[2]), f.ratio(r[1]+"vr : raft", r[2])})
	}
	return MarkdownTable([]string{"figure", "vr", "raft", "ratio"}, rows) + sources(f)
}

// resultFile is a file that Results.CSV wrote.
type resultFile struct {
	t       *testing.T
	name    string
	notes   string
	figures map[string]Interval // by the parameters and the figure's name, joined with commas
}

func readResults(t *testing.T, name string) resultFile {
	text := readFile(t, "docs/results/"+name+".csv")
	f := resultFile{t, name, strings.Join(regexp.MustCompile(`(?m)^#.*`).FindAllString(text, -1), "\n"), map[string]Interval{}}
	reader := csv.NewReader(strings.NewReader(text))
	reader.Comment = '#'
	records, err := reader.ReadAll()
	require.NoError(t, err)
	for _, record := range records[1:] {
		key, values := record[:len(record)-4], record[len(record)-4:]
		if i := slices.Index(records[0], "load"); i >= 0 { // a description, not a parameter
			key = slices.Delete(key, i, i+1)
		}
		number := func(i int) float64 {
			value, err := strconv.ParseFloat(cmp.Or(values[i], values[1]), 64) // low and high may be empty
			require.NoError(t, err, name)
			return value
		}
		f.figures[strings.Join(key, ",")] = Interval{Runs: int(number(0)), Median: number(1), Low: number(2), High: number(3)}
	}
	return f
}

func (f resultFile) get(setting, figure string) Interval {
	i, found := f.figures[setting+","+figure]
	require.True(f.t, found, "%s.csv has no %s for %s", f.name, figure, setting)
	return i
}

func (f resultFile) median(setting, figure string) string {
	return Number(f.get(setting, figure).Median)
}

func (f resultFile) ratio(setting, figure string) string {
	i := f.get(setting, "ratio of "+figure)
	if i.Low == i.High {
		return fmt.Sprintf("%.2f", i.Median)
	}
	return fmt.Sprintf("%.2f [%.2f, %.2f]", i.Median, i.Low, i.High)
}

// plot draws a figure. setting is a format for a group and a series, and each series has its value and its label.
func (f resultFile) plot(title, figure, setting string, groups []string, series [][2]string) string {
	var bars []Bar
	for _, group := range groups {
		for _, s := range series {
			bars = append(bars, Bar{group, s[1], f.get(fmt.Sprintf(setting, group, s[0]), figure)})
		}
	}
	return Plot(title, bars)
}

// sources returns a table's caption: its files, their dates, and the numbers of runs per setting.
func sources(files ...resultFile) string {
	var parts []string
	for _, f := range files {
		var runs []int
		for _, i := range f.figures {
			runs = append(runs, i.Runs)
		}
		count := strconv.Itoa(slices.Min(runs))
		if slices.Max(runs) > slices.Min(runs) {
			count += fmt.Sprint(" to ", slices.Max(runs))
		}
		parts = append(parts, fmt.Sprintf("[%s.csv](results/%[1]s.csv): %s, %s runs.", f.name, regexp.MustCompile(`\d{4}-\d\d-\d\d`).FindString(f.notes), count))
	}
	return "\n" + strings.Join(parts, " ") + "\n"
}

func withBlocks(t *testing.T, name string, blocks map[string]string) string {
	document := []byte(readFile(t, name))
	for block, text := range blocks {
		var err error
		document, err = ReplaceBlock(document, block, text)
		require.NoError(t, err, name)
	}
	return string(document)
}

func readFile(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join(root, name))
	require.NoError(t, err)
	return string(text)
}
