//go:build e2e

package benchcmd

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestYCSBFileSetsTheRun checks that the file's settings apply unless a flag overrides them, and that a note lists the
// ignored ones.
func TestYCSBFileSetsTheRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "workload")
	text := "operationcount=500\nthreadcount=3\ntarget=200\nreadallfields=true\nwriteallfields=false\nmaxscanrate=1\n"
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	for name, c := range map[string]struct {
		flags   []string
		timed   bool
		want    []any // callers, rate, operations, duration
		ignored string
	}{
		"file": {nil, false, []any{3, 200.0, 500, countedRunMax}, ""},
		"flags": {
			[]string{"--callers=8", "--rate=0", "--duration=2s"},
			false,
			[]any{8, 0.0, 0, 2 * time.Second},
			", threadcount (--callers applies), target (--rate applies), operationcount (--duration applies)",
		},
		"sweep": {nil, true, []any{3, 200.0, 0, 5 * time.Second}, ", operationcount (--duration applies)"},
	} {
		s := newSingleRun()
		require.NoError(t, s.flags.Parse(append(c.flags, "--ycsb", path)), name)
		require.NoError(t, s.applyWorkload(s.flags.Changed), name)
		note := s.applyYCSBFile(s.flags.Changed, c.timed)
		require.Equal(t, "note: "+path+": ignored properties: writeallfields, maxscanrate"+c.ignored+"\n", note, name)
		require.Equal(t, c.want, []any{s.Callers, s.Rate, s.Operations, s.Duration}, name)
	}
}

func TestFlagsThatReplaceOthers(t *testing.T) {
	for message, flags := range map[string][]string{
		"--writes cannot be used with --write-fraction": {"--writes=1", "--write-fraction=0.5"},
		"--spread cannot be used with --any-shards":     {"--spread=1", "--any-shards"},
		"--callers cannot be used with --offered":       {"--callers=8", "--offered=10"},
		"cannot be used with --write-fraction":          {"--writes=1", "--write-fraction=0"},
		"--read-only-fraction requires --kind txn":      {"--kind=put", "--read-only-fraction=0"},
		"--bounded requires --kind transfer":            {"--bounded"},
		"--sequential cannot be used with --bounded":    {"--kind=transfer", "--bounded", "--sequential"},
		"--write-fraction requires --reads":             {"--reads=0", "--write-fraction=0.5"},
		"--write-fraction requires --kind txn":          {"--kind=put", "--write-fraction=0.5"},
	} {
		s := newSingleRun()
		require.NoError(t, s.flags.Parse(flags))
		require.ErrorContains(t, s.applyWorkload(s.flags.Changed), message)
	}
}

func TestThetaSkewsYCSB(t *testing.T) {
	f := &benchFlags{ycsb: "a", callers: []int{1}, thetas: []float64{0, 1.2}}
	require.NoError(t, f.applyWorkload(func(flag string) bool { return flag == "ycsb" || flag == "theta" }))
	for i, options := range f.runs() {
		require.Equal(t, f.thetas[i], options.WithDefaults().Theta)
	}
}
