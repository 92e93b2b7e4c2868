package archtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// updateVariable makes TestReadmeHasTheMeasuredFigures rewrite README.md instead of failing.
const updateVariable = "VIEWLINE_UPDATE_README"

// TestReadmeHasTheMeasuredFigures generates the Speed table from the results in docs/BENCHMARKS.md, and compares it with README.md.
func TestReadmeHasTheMeasuredFigures(t *testing.T) {
	benchmarks, err := os.ReadFile(filepath.Join(root(t), "docs", "BENCHMARKS.md"))
	require.NoError(t, err)
	path := filepath.Join(root(t), "README.md")
	readme, err := os.ReadFile(path)
	require.NoError(t, err)
	want := speedTable(t, string(benchmarks))
	before, table, after := generatedBlock(t, string(readme), "speed")
	if os.Getenv(updateVariable) != "" {
		require.NoError(t, os.WriteFile(path, []byte(before+want+after), 0o644))
		return
	}
	require.Equal(t, want, table, "README.md differs from docs/BENCHMARKS.md; run: make readme")
}

func speedTable(t *testing.T, benchmarks string) string {
	table := "| workload | callers | per second | compared with | ratio [95 % interval] |\n|---|---|---|---|---|\n"
	add := func(what, callers, rate, peer, ratio string) {
		table += fmt.Sprintf("| %s | %s | %s | %s | %s |\n", what, callers, withCommas(rate), peer, ratio)
	}
	for _, r := range []struct{ load, callers, what string }{
		{"read 2 write 2, one shard", "64", "transactions that read two keys and write both, on one shard"},
		{"read 2 write 2, one shard, Zipf 0.99", "64", "the same with hot keys (Zipf 0.99)"},
		{"read 2 write 2, two shards", "64", "transactions that read two keys and write both, on two shards"},
		{"read 2 write 2, two shards, Zipf 0.99", "64", "the same with hot keys (Zipf 0.99)"},
		{"put", "256", "puts"},
		{"get", "256", "gets"},
	} {
		cell := resultRow(t, benchmarks, "etcd", r.load, r.callers)
		add(r.what, r.callers, cell("viewline: operations/s"), "etcd", cell("operations/s: ratio"))
	}
	cell := resultRow(t, benchmarks, "replication", "sync", "3", "128", "64")
	add("Viewstamped Replication as a library, both logs in bbolt", cell("proposers"), cell("vr: ops/s"), "hashicorp/raft", cell("vr : raft, ops/s"))
	return table
}

// generatedBlock splits a document at the comments around a generated block.
func generatedBlock(t *testing.T, document, name string) (before, block, after string) {
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->"
	before, rest, _ := strings.Cut(document, begin)
	block, after, found := strings.Cut(rest, end)
	require.True(t, found, "there is no block %q", name)
	return before + begin, block, end + after
}

// resultRow finds the row that begins with these cells in the first table of a block, and returns its cells by column name.
func resultRow(t *testing.T, document, name string, first ...string) func(column string) string {
	_, block, _ := generatedBlock(t, document, name)
	var header []string
	for line := range strings.Lines(regexp.MustCompile(`(?m)(^\|.*\n)+`).FindString(block)) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if header == nil {
			header = cells
		} else if len(cells) >= len(first) && slices.Equal(cells[:len(first)], first) {
			return func(column string) string {
				require.Contains(t, header, column)
				return cells[slices.Index(header, column)]
			}
		}
	}
	t.Fatalf("block %q has no row %q", name, first)
	return nil
}

func withCommas(digits string) string {
	if split := len(digits) - 3; split > 0 {
		return withCommas(digits[:split]) + "," + digits[split:]
	}
	return digits
}
