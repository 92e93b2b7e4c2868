package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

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
		require.Equal(t, ExitUsage, got.code, "%v: %s", c.arguments, got.err)
		require.Contains(t, got.err, c.message)
	}
}
