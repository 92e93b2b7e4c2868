package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestBenchUsageErrors(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"bench --theta -1", "theta: -1, need 0 to 100"},
		{"bench report --csv before after", "--csv requires exactly one directory"},
		{"bench backends --repeats 0", "0 repeats"},
		{"bench backends --duration 0", "must be greater than 200ms"},
		{"bench backends --duration 1ms", "must be greater than 200ms"},
		{"bench backends --budget 0", "must be positive"},
		{"bench backends --precision 5", "must be a percentage"},
		{"bench backends --replicas 2", "needs 3 replicas or more"},
		{"bench backends --coordinators 127.0.0.1:1", "omit --coordinators"},
		{"bench bakcends", "did you mean backends?"},
		{"bench replication", "did you mean bench backends?"},
		{"bench replication --backends vr,raft", "did you mean bench backends?"},
		{"bench --backends vr replication", "unknown flag: --backends"},
	})
}

// Flags are validated before a cluster is started, and the error names the flag or the line.
func TestBenchRejectsInvalidFlags(t *testing.T) {
	file := filepath.Join(t.TempDir(), "workload")
	require.NoError(t, os.WriteFile(file, []byte("recordcount=10\nreadproportoin=1\n"), 0o600))
	for _, c := range []struct {
		arguments []string
		message   string
	}{
		{[]string{"--kind", "scan"}, `unknown kind "scan"; the kinds are [txn put get counter transfer append queue retwis ycsb add smallbank tpcc metadata]`},
		{[]string{"--kind", "ycsb"}, "--kind ycsb requires --ycsb"},
		{[]string{"--kind", "put", "--ycsb", "a"}, "--ycsb requires --kind ycsb, not --kind put"},
		{[]string{"--ycsb", "g"}, `"g" is not a standard YCSB workload (a to f)`},
		{[]string{"--ycsb", "workloadz"}, "--ycsb workloadz: no such file; the standard workloads are a to f"},
		{[]string{"--ycsb", file}, "workload: bench: bad options: readproportoin: not a property of YCSB's core workload"},
		{[]string{"--ycsb", "a", "--keys", "1"}, "--keys cannot be used with --ycsb"},
		{[]string{"--ycsb", "a", "--theta", "-1"}, "theta: -1, need 0 to 100"},
		{[]string{"--kind", "queue", "--keys", "3"}, "--keys cannot be used with --kind queue"},
		{[]string{"--kind", "counter", "--reads", "3"}, "--reads requires --kind txn, not --kind counter"},
		{[]string{"--kind", "counter", "--spread", "2"}, "an operation of kind counter has too few keys for 2 shards"},
		{[]string{"--concurrency", "2pl"}, `unknown concurrency mode "2pl"; use occ, queues, dependencies, no-wait, wait-die or default`},
		{[]string{"--replicas", "8"}, "8 replicas, need 1 to 7"},
		{[]string{"--replicas", "5", "--regions", "../../examples/near-backup.txt"}, "the regions place 3 replicas"},
		{[]string{"--fault", "kill replica 4 at 1s"}, "there is no replica 4: they are 1 to 3"},
		{[]string{"--rate", "-1"}, "rate: -1, need 0.001 to 1000000"},
		{[]string{"--value-bytes", "0"}, "--value-bytes 0: must be greater than 0"},
		{[]string{"--callers", "0,4", "--keys", "0"}, "--callers 0: must be greater than 0\ninvalid --keys 0: must be greater than 0"},
		{[]string{"--duration", "0"}, "--duration 0s: must be greater than 0"},
		{[]string{"--reads", "0", "--writes", "0"}, "--reads and --writes cannot both be 0"},
		{[]string{"--spread", "2", "--shards", "1"}, "--spread 2 requires --shards 2 or more, not 1"},
		{[]string{"--shards", "100000000"}, "100000000 shards, need 1 to 1024"},
		{[]string{"--shards", "0"}, "0 shards, need 1 to 1024\n  see: viewline bench --help"},
		{[]string{"--format", "csv"}, `invalid --format "csv": must be jsonl or benchstat; for table or json, use --output`},
		{[]string{"--format", "jsonl", "-o", "table"}, "--format jsonl and --output table cannot be used together"},
		{[]string{"--fault", "kill it at 1s"}, `--fault: bench: bad options: line 1: unexpected "it"`},
		{[]string{"--fault", "kill primary at 9s"}, "kill primary of shard 1 is at 9s, but the run lasts only 5s"},
		{[]string{"--fault", "faults.txt"}, "--fault: faults.txt: no such file, and not a fault such as 'kill primary at 5s'"},
		{[]string{"--fault", strings.Repeat("kill primary at 1s\n", 20) + "kill"}, "line 21: missing time"},
		{[]string{"--fault", "heal of shard 5 at 1s"}, "heal of shard 5: the cluster has only 2 shards"},
		{[]string{"--fault", "heal at 1s", "--coordinators", "127.0.0.1:1"}, "require a temporary cluster"},
		{[]string{"--placement", "rnage"}, `invalid --placement "rnage": must be hash, hashtag or range`},
		{[]string{"--placement", "hashtag", "--keys", "25"}, "the number of keys must be a multiple of 10, not 25"},
		{[]string{"--placement", "hashtag", "--reads", "11"}, "at most 10 keys on each shard, 10 in all, not 11"},
		{[]string{"--placement", "hashtag", "--ycsb", "a"}, "kind ycsb does not support hash tags"},
		{[]string{"--kind", "add", "--value-bytes", "8"}, "--value-bytes cannot be used with --kind add"},
		{[]string{"--placement", "range", "--callers", "1,2"}, "for several runs, use viewline bench sweep"},
		{[]string{"--regions", "nowhere"}, "--regions: open nowhere"},
		{[]string{"--regions", file}, "line 1: unexpected [\"recordcount=10\"]; use one of"},
	} {
		got := execute(t, "", append([]string{"bench"}, c.arguments...)...)
		require.Equal(t, cli.ExitUsage, got.code, "%v: %s", c.arguments, got.err)
		require.Contains(t, got.err, c.message)
	}
}

// Flags are validated before the results directory is created.
func TestSweepRejectsInvalidFlags(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	directory := filepath.Join(t.TempDir(), "results")
	for line, message := range map[string]string{
		"--vary theta":                                   "--vary theta has no values; for example: theta=0,0.9",
		"--vary colour=red":                              "unknown flag --colour",
		"--vary theta=0,x":                               `invalid argument "x" for "--theta" flag`,
		"--vary theta=":                                  `invalid argument ""`,
		"--vary theta=0.9,0.90":                          "knob theta has a duplicate value",
		"--vary theta=0 --vary theta=1":                  "theta is varied twice",
		"--vary backend+log=vr":                          `"vr" has 1 values for 2 flags`,
		"--vary log=wal,bbolt --vary backend+log=vr+wal": "log is varied twice",
		"--theta 1 --vary theta=0,1":                     "--theta is both fixed and varied",
		"--vary theta=0,-1":                              "theta=-1: bench: bad options",
		"--vary backend=vr,paxos":                        "paxos",
		"--vary kind=txn,put --reads 3":                  "kind=put: --reads requires --kind txn",
		"--vary value-bytes=0,128":                       "value-bytes=0: invalid --value-bytes 0: must be greater than 0",
		"--vary shards=0,1":                              "0 shards",
		"--repeats 0":                                    "0 repeats",
		"--callers 1,16":                                 "for several values, use --vary callers=1,16",
		"--coordinators 127.0.0.1:1 --vary backend=vr":   "--vary backend requires a temporary cluster",
		"other":                           "wrong number of arguments (2); usage: viewline bench sweep DIR",
		"--vary callers=1 --format jsonl": "unknown flag: --format",
		"--vary ycsb=a,b --keys 1":        "--keys cannot be used with --ycsb",
	} {
		got := execute(t, "", append([]string{"bench", "sweep", directory}, strings.Fields(line)...)...)
		require.Equal(t, cli.ExitUsage, got.code, "%s: %s", line, got.err)
		require.Contains(t, got.err, message, line)
		require.NoDirExists(t, directory)
	}
}

// writeSweep writes a sweep with one run.
func writeSweep(t *testing.T, header sweep.Header, run sweep.Run) (directory string) {
	t.Helper()
	directory = t.TempDir()
	file, err := os.Create(filepath.Join(directory, sweep.FileName))
	require.NoError(t, err)
	defer file.Close()
	encoder := json.NewEncoder(file)
	require.NoError(t, encoder.Encode(header))
	if run.Result != nil {
		require.NoError(t, encoder.Encode(run))
	}
	return directory
}

func TestBenchReport(t *testing.T) {
	got := execute(t, "", "bench", "report", t.TempDir())
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "has no sweep.jsonl")

	header := sweep.Header{Format: sweep.Format}
	got = execute(t, "", "bench", "report", writeSweep(t, header, sweep.Run{}))
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "no run has completed yet")

	directory := writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Commits: 7, Recorded: 9, Verdict: "SERIALIZABLE"}})
	got = execute(t, "", "bench", "report", directory)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	page := filepath.Join(directory, "report.html")
	require.Equal(t, page+"\n", got.out)
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Contains(t, string(text), "Every run was SERIALIZABLE, 1 of 1: 9 transactions")

	newer := writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Commits: 7, CommitsPerSecond: 7, Verdict: "SERIALIZABLE"}})
	got = execute(t, "", "bench", "report", directory, newer)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.FileExists(t, filepath.Join(newer, "comparison.html"))
	header.Machine.Cores = 2
	got = execute(t, "", "bench", "report", directory, writeSweep(t, header, sweep.Run{Repeat: 1, Result: &bench.Result{Verdict: "SERIALIZABLE"}}))
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "cannot be compared: 0 cores, and 2")

	other := filepath.Join(t.TempDir(), "other.html")
	got = execute(t, "", "bench", "report", directory, "--to", other, "-o", "json")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, other)
	require.FileExists(t, other)
}
