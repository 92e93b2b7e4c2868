//go:build e2e

package benchcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/perf/benchfmt"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestBenchstatParsesTheOutput(t *testing.T) {
	f := &benchFlags{temporary: true, cluster: bench.OwnOptions{Shards: 2, Backend: cluster.BackendRaft, Log: "wal"}, ycsb: "/tmp/my load/a"}
	run := &bench.Result{
		Options: bench.Options{Theta: 1e-7, Callers: 16}.WithDefaults(), Commits: 2000, Seconds: 2, CommitsPerSecond: 1000,
		P99: 3 * time.Millisecond, AbortsPerCommit: 0.25, CPUPerThousand: 0.5, Verdict: bench.Serializable,
	}
	echo := &bench.Result{Options: bench.Options{Kind: "echo", Callers: 4}, Commits: 10, Seconds: 1, Verdict: bench.Baseline}
	ycsb := *run
	workload, err := bench.YCSBOf("a")
	require.NoError(t, err)
	ycsb.Options = bench.Options{Kind: bench.RunYCSB, YCSB: &workload}.WithDefaults()
	faulty := *run
	faulty.Options.Faults = []bench.Fault{{Action: "kill", Group: 1, At: time.Second}, {Action: "restart", Group: 1, At: 2 * time.Second}}
	wrong := *run
	wrong.Verdict = "an object was read before it was written"

	text := benchstatHeader() + benchstatLine(f, run) + benchstatLine(f, echo) + benchstatLine(f, &ycsb) + benchstatLine(f, &wrong) + benchstatLine(f, &faulty)
	reader := benchfmt.NewReader(strings.NewReader(text), "test")
	var results []*benchfmt.Result
	for reader.Scan() {
		switch record := reader.Result().(type) {
		case *benchfmt.Result:
			results = append(results, record.Clone())
		case *benchfmt.SyntaxError:
			require.NoError(t, record)
		}
	}
	require.NoError(t, reader.Err())
	require.Len(t, results, 4, "a run that failed verification has no line")
	require.Equal(t, 1, reader.Units().GetBetter("commits/s"))
	name, parts := results[0].Name.Parts()
	require.Equal(t, "Txn", string(name))
	require.Contains(t, string(results[0].Name), "/callers=16/spread=1/clerks=1/theta=1e-07/")
	require.Contains(t, string(results[0].Name), "/backend=raft/leases=false/log=wal/together=false-")
	require.Regexp(t, `^-\d+$`, string(parts[len(parts)-1]))
	for unit, want := range map[string]float64{
		"sec/op": 1e-3, "commits/s": 1000, "p99-sec": 3e-3, "aborts/commit": 0.25, "cpu-sec/commit": 5e-4,
	} {
		got, found := results[0].Value(unit)
		require.True(t, found, unit)
		require.InEpsilon(t, want, got, 1e-6, unit)
	}
	_, found := results[1].Value("cpu-ns/commit")
	require.False(t, found, "it was not measured")
	require.Contains(t, string(results[1].Name), "Echo/callers=4/value-bytes=0-")
	require.Contains(t, string(results[2].Name), "Ycsb/ycsb=a/")
	require.Contains(t, string(results[3].Name), "/fault=kill_primary_of_shard_1_at_1s/fault=restart_of_shard_1_at_2s-")
}

func TestUnmeasuredValuesAreDashes(t *testing.T) {
	var text strings.Builder
	a := &app{&cli.App{Streams: cli.Streams{Out: &text}}}
	faults := bench.Options{Faults: []bench.Fault{{Action: "heal"}}}.WithDefaults()
	get := bench.Options{Kind: bench.Get}.WithDefaults()
	require.NoError(t, a.benchTable([]*bench.Result{{Options: faults, Commits: 1, P99: time.Second}, {Options: get, Commits: 1, FramesPerCommit: 4}}))
	lines := strings.Split(text.String(), "\n")
	require.Regexp(t, `0.00 +1000.00 +0.00 +- +0.00 +- +- +- *$`, strings.TrimRight(lines[1], " "))
	require.Regexp(t, `- +- +0\.00 +0\.00 +4\.0 +0\.00 *$`, strings.TrimRight(lines[2], " "))

	noCommits := []*bench.Result{{Options: get, AbortsPerCommit: 43}}
	require.NoError(t, a.benchTable(noCommits))
	require.NoError(t, a.briefTable(noCommits))
	require.NotContains(t, text.String(), "43.00")
}

func TestRecordingSummary(t *testing.T) {
	require.Empty(t, recordingSummary([]*bench.Result{{Commits: 5}}))
	require.Equal(t, "\n30 transactions were recorded and checked; recording took 2.5 µs of client time per commit, and checking 0.0 µs.\n",
		recordingSummary([]*bench.Result{{Commits: 10, Recorded: 15, RecordingPerThousand: 0.002}, {Commits: 10, Recorded: 15, RecordingPerThousand: 0.003}, {Commits: 99}}))
}
