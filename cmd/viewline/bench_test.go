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
	"github.com/viewline/viewline/internal/cli"
)

func TestUsageErrorsOfBench(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.jsonl")
	require.NoError(t, os.WriteFile(config, []byte("colour = 1\n"), 0o600))
	requireUsageErrors(t, []usageCase{
		{"bench --theta -1", "theta: -1, need 0 to 100"},
		{"bench replication --backends paxos", "there are vr"},
		{"bench replication --scenario sleep", "there are [throughput failover catchup]"},
		{"bench replication --durability async", "there are [sync memory]"},
		{"bench replication --replicas 2", "need 3 to 7"},
		{"bench replication --runs 0", "need more than 0"},
		{"bench replication --warmup 0", "need more than 0"},
		{"bench replication --report", "--report needs --results FILE"},
		{"bench replication --report --results /does/not/exist", "no such file"},
		{"bench replication --results " + config, "line 1"},
		{"bench replication --profile /does/not/exist", "no such file"},
		{"bench replication --view-change-timeout 1ms", "twice the heartbeat"},
		{"bench replicatoin", "did you mean replication"},
	})
}

// TestBenchRefusesContradictions before it starts a cluster, and names the flag or the line.
func TestBenchRefusesContradictions(t *testing.T) {
	file := filepath.Join(t.TempDir(), "workload")
	require.NoError(t, os.WriteFile(file, []byte("recordcount=10\nreadproportoin=1\n"), 0o600))
	for _, c := range []struct {
		arguments []string
		message   string
	}{
		{[]string{"--kind", "scan"}, `kind "scan" is none of [txn put get counter transfer append queue retwis ycsb]`},
		{[]string{"--kind", "ycsb"}, "--kind ycsb needs --ycsb"},
		{[]string{"--kind", "put", "--ycsb", "a"}, "--ycsb is for --kind ycsb, not for --kind put"},
		{[]string{"--ycsb", "g"}, `"g" is no standard workload of YCSB, which are a to f`},
		{[]string{"--ycsb", "workloadz"}, "--ycsb workloadz: no such file; the standard workloads are a to f"},
		{[]string{"--ycsb", file}, "workload: bench: bad options: line 2: readproportoin: it is no property of YCSB's core workload"},
		{[]string{"--ycsb", "a", "--theta", "1"}, "--theta has no meaning with --ycsb"},
		{[]string{"--kind", "queue", "--keys", "3"}, "--keys has no meaning with --kind queue"},
		{[]string{"--kind", "counter", "--reads", "3"}, "--reads is for --kind txn, not for --kind counter"},
		{[]string{"--kind", "counter", "--spread", "2"}, "an operation of kind counter has too few objects for 2 shards"},
		{[]string{"--rate", "-1"}, "rate: -1, need 0.001 to 1000000"},
		{[]string{"--value-bytes", "0"}, "--value-bytes 0: it must be more"},
		{[]string{"--callers", "0,4", "--keys", "0"}, "--callers 0: it must be more\n--keys 0: it must be more"},
		{[]string{"--duration", "0"}, "--duration 0s: it must be more"},
		{[]string{"--reads", "0", "--writes", "0"}, "--reads 0 and --writes 0: a transaction reads or writes something"},
		{[]string{"--spread", "2", "--shards", "1"}, "--spread 2 needs --shards 2 or more, not 1"},
		{[]string{"--shards", "0"}, "0 shards, need 1 to 1024\n  see: viewline bench --help"},
		{[]string{"--format", "csv"}, `--format is "csv", need jsonl or benchstat; --output has table and json`},
		{[]string{"--format", "jsonl", "-o", "table"}, "--format jsonl and --output table contradict each other"},
		{[]string{"--fault", "kill it at 1s"}, `--fault: bench: bad options: line 1: "it" is not understood`},
		{[]string{"--fault", "kill primary at 9s"}, "kill primary of shard 1 is at 9s, and the run lasts 5s"},
		{[]string{"--fault", "faults.txt"}, "--fault: faults.txt: there is no such file, and a fault is such as: kill primary at 5s"},
		{[]string{"--fault", strings.Repeat("kill primary at 1s\n", 20) + "kill"}, "line 21: it lacks a time"},
		{[]string{"--fault", "heal of shard 5 at 1s"}, "heal of shard 5: the cluster has 2 shards"},
		{[]string{"--fault", "heal at 1s", "--coordinators", "127.0.0.1:1"}, "need a cluster that bench starts"},
		{[]string{"--placement", "rnage"}, `--placement is "rnage", need hash or range`},
		{[]string{"--placement", "range", "--callers", "1,2"}, "for several, take viewline bench sweep"},
		{[]string{"--regions", "nowhere"}, "--regions: open nowhere"},
		{[]string{"--regions", file}, "line 1: [\"recordcount=10\"] is none of"},
	} {
		got := execute(t, "", append([]string{"bench"}, c.arguments...)...)
		require.Equal(t, cli.ExitUsage, got.code, "%v: %s", c.arguments, got.err)
		require.Contains(t, got.err, c.message)
	}
}

// TestSweepRefusesContradictions before it makes a directory.
func TestSweepRefusesContradictions(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "results")
	for line, message := range map[string]string{
		"--vary theta":                                   "--vary theta has no values, as in theta=0,0.9",
		"--vary colour=red":                              "a run has no flag --colour",
		"--vary theta=0,x":                               `invalid argument "x" for "--theta" flag`,
		"--vary theta=":                                  `invalid argument ""`,
		"--vary theta=0.9,0.90":                          "knob theta has a value twice",
		"--vary theta=0 --vary theta=1":                  "knob theta is varied twice",
		"--vary backend+log=vr":                          `"vr" has 1 values for 2 flags`,
		"--vary log=wal,bbolt --vary backend+log=vr+wal": "knob log is varied twice",
		"--theta 1 --vary theta=0,1":                     "--theta has one value and is varied too",
		"--vary theta=0,-1":                              "theta=-1: bench: bad options",
		"--vary backend=vr,paxos":                        "paxos",
		"--vary backend=vr,raft --leases":                "backend=raft: backend raft has no leases",
		"--vary kind=txn,put --reads 3":                  "kind=put: --reads is for --kind txn",
		"--vary value-bytes=0,128":                       "value-bytes=0: --value-bytes 0: it must be more",
		"--vary shards=0,1":                              "0 shards",
		"--repeats 0":                                    "0 repeats",
		"--callers 1,16":                                 "several values are for --vary callers=1,16",
		"--coordinators 127.0.0.1:1":                     "a sweep has clusters of its own",
		"other":                                          "wrong number of arguments, 2; usage: viewline bench sweep DIR",
		"--vary callers=1 --format jsonl":                "unknown flag: --format",
		"--vary ycsb=a,b --theta 1":                      "--theta has no meaning with --ycsb",
	} {
		got := execute(t, "", append([]string{"bench", "sweep", directory}, strings.Fields(line)...)...)
		require.Equal(t, cli.ExitUsage, got.code, "%s: %s", line, got.err)
		require.Contains(t, got.err, message, line)
		require.NoDirExists(t, directory)
	}
}

// TestReplicaWithoutParent: a replica's process ends if nothing connects to it, and gives the reason.
func TestReplicaWithoutParent(t *testing.T) {
	got := execute(t, "", "bench", "replication", "replica")
	require.Equal(t, cli.ExitServer, got.code)
	require.Contains(t, got.err, "the parent is gone")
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
	require.Contains(t, got.err, "no run has ended yet")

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
