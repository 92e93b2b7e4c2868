//go:build e2e

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// TestBenchWithFaults kills one primary and isolates another while transactions run over delayed links. The result must
// record the faults and lose no commit.
func TestBenchWithFaults(t *testing.T) {
	regions := filepath.Join(t.TempDir(), "regions")
	require.NoError(t, os.WriteFile(regions, []byte("replica 1 in a\nreplica 2 in b\nreplica 3 in b\nclients in a\na b 20ms\n"), 0o600))
	got := execute(t, "", "bench", "--shards", "1", "--keys", "50", "--callers", "4", "--kind", "transfer", "--duration", "6s", "-o", "json",
		"--fault", "kill primary at 1s", "--fault", "restart at 2500ms", "--fault", "cut primary at 4s", "--fault", "heal at 5s", "--regions", regions)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	var results []struct {
		bench.Result
		Cluster *bench.OwnOptions
	}
	require.NoError(t, json.Unmarshal([]byte(got.out), &results))
	result := results[0]
	require.Equal(t, "vr", result.Cluster.Backend)
	require.Equal(t, "a", result.Cluster.Regions.Clients)
	require.Equal(t, "SERIALIZABLE", result.Verdict)
	require.Len(t, result.Events, 4)
	require.Regexp(t, `^kill replica [123] of shard 1$`, result.Events[0].What)
	require.GreaterOrEqual(t, result.Events[0].At, time.Second)
	require.Greater(t, result.P50, 20*time.Millisecond, "a commit takes at least one round trip")
	require.Greater(t, result.Max, 200*time.Millisecond, "there was no primary for a while")
	require.Zero(t, result.CPUPerThousand)
}

// An existing cluster is benchmarked only if the command line names it, and no data remains in it.
func TestBenchOnAnExistingCluster(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	client := clustertest.Clerk(t, c)
	address := strings.Join(c.Endpoints(), ",")
	t.Run("the environment does not select a cluster", func(t *testing.T) {
		t.Setenv("VIEWLINE_COORDINATORS", address)
		require.NoError(t, client.Put(t.Context(), "a", nil))
		before := committed(t, c)
		require.Positive(t, before)
		got := execute(t, "", "bench", "--keys", "50", "--callers", "2", "--duration", "1s", "--shards", "1", "--wide")
		require.Equal(t, cli.ExitOK, got.code, got.err)
		require.Contains(t, got.out, "SERIALIZABLE")
		require.Regexp(t, `\n\d+ transactions were recorded and checked; recording took `, got.out)
		require.Regexp(t, `(?m)^run 1 of 1, second 1: \d+ commits, \d+ aborts, worst [0-9.]+ ms$`, got.err)
		require.Contains(t, got.err, "using a temporary cluster; to benchmark yours, pass --coordinators "+address)
		require.Equal(t, before, committed(t, c), "the user's cluster was written to")
	})
	t.Run("a completed run deletes its keys", func(t *testing.T) {
		got := execute(t, "", "bench", "--coordinators", address, "--keys", "1500", "--callers", "2", "--duration", "1s", "--timeout", "0", "-o", "json", "--backend", "raft")
		require.Equal(t, cli.ExitOK, got.code, got.err)
		require.Contains(t, got.err, "using the cluster at "+address)
		require.Contains(t, got.err, "--backend is ignored: it applies only to a temporary cluster\n")
		require.NotContains(t, got.err, "--leases")
		var results []bench.Result
		require.NoError(t, json.Unmarshal([]byte(got.out), &results))
		requireDeleted(t, client, results[0].Options.Prefix, 1500)
	})
	t.Run("jsonl output", func(t *testing.T) { benchAsLines(t, address) })
	t.Run("a full disk", func(t *testing.T) { benchOnAFullDisk(t, address) })
	t.Run("interrupted", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		prefixes := make(chan string, 1)
		errs := &triggerWriter{trigger: "when it ends\n", call: func(output string) {
			_, rest, _ := strings.Cut(output, "1500 keys under ")
			prefix, _, _ := strings.Cut(rest, "/...")
			for last := (clerk.Value{}); !last.Present; { // until everything is written
				values, err := client.GetMulti(ctx, prefix+"/00001499")
				if err != nil {
					break
				}
				last = values[0]
			}
			cancel()
			prefixes <- prefix
		}}
		code := run(ctx, []string{"bench", "--coordinators", address, "--keys", "1500", "--duration", "1h"}, cli.Streams{In: strings.NewReader(""), Out: io.Discard, Err: errs})
		require.Equal(t, cli.ExitInterrupted, code, errs.text.String())
		require.Contains(t, errs.text.String(), cli.HintCleanedUp)
		requireDeleted(t, client, <-prefixes, 1500)
	})
	t.Run("a shard is down", func(t *testing.T) {
		require.NoError(t, c.Kill(2, 1))
		got := execute(t, "", "bench", "--coordinators", address, "--keys", "50", "--callers", "2", "--duration", "1h")
		require.Equal(t, cli.ExitUnavailable, got.code, got.err)
		require.Contains(t, got.err, "a replica did not report its resource usage: replica 1 of group 2")
		require.NotContains(t, got.err, "using the cluster at", "nothing was written")
	})
}

func benchAsLines(t *testing.T, address string) {
	got := execute(t, "", "bench", "--coordinators", address, "--keys", "50", "--callers", "1,2", "--duration", "1s", "--format", "jsonl", "--progress=false")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.NotContains(t, got.err, "second 1")
	lines := strings.Split(strings.TrimSpace(got.out), "\n")
	require.Len(t, lines, 2)
	for i, line := range lines {
		var result bench.Result
		require.NoError(t, json.Unmarshal([]byte(line), &result))
		require.Equal(t, i+1, result.Options.Callers)
		require.Contains(t, got.err, "keys under "+result.Options.Prefix+"/...", "both runs have the same placement")
	}
}

func benchOnAFullDisk(t *testing.T, address string) {
	errs := &strings.Builder{}
	arguments := []string{"bench", "--coordinators", address, "--keys", "50", "--callers", "1", "--duration", "1s", "--format", "jsonl"}
	code := run(t.Context(), arguments, cli.Streams{In: strings.NewReader(""), Out: fullDisk{}, Err: errs})
	require.Equal(t, cli.ExitServer, code)
	require.Contains(t, errs.String(), "viewline: no space left on device")
}

// committed returns the number of transactions that the shards have committed.
func committed(t *testing.T, c *cluster.Cluster) (count uint64) {
	t.Helper()
	for _, replica := range c.Survey(t.Context()) {
		require.Empty(t, replica.Error)
		count += replica.Counters["txn_committed"]
	}
	return count
}

func requireDeleted(t *testing.T, c *clerk.Clerk, prefix string, count int) {
	t.Helper()
	require.NotEmpty(t, prefix)
	var oids []string
	for key := range count {
		oids = append(oids, fmt.Sprintf("%s/%08d", prefix, key))
	}
	values, err := c.GetMulti(t.Context(), oids...)
	require.NoError(t, err)
	for i, value := range values {
		require.False(t, value.Present, oids[i])
	}
}

// smallSweep is six runs of a second on two clusters.
func smallSweep(directory string, more ...string) []string {
	line := "bench sweep " + directory + " --vary callers=1,2,3 --vary shards=1,2 --repeats 1 --keys 100 --duration 1s"
	return append(strings.Fields(line), more...)
}

func TestSweepResumesAfterAKill(t *testing.T) {
	temporary, directory := t.TempDir(), filepath.Join(t.TempDir(), "results")
	t.Setenv("TMPDIR", temporary)
	binary, err := os.Executable()
	require.NoError(t, err)
	command := exec.Command(binary, smallSweep(directory)...)
	stderr, err := command.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, command.Start())
	lines := bufio.NewScanner(stderr)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "run 3 of 6") {
		require.Contains(t, lines.Text(), "of 6: callers=")
	}
	require.NoError(t, command.Process.Kill())
	_, _ = io.Copy(io.Discard, stderr)
	require.Error(t, command.Wait())
	_, before, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, before, 2)
	left, err := os.ReadDir(temporary)
	require.NoError(t, err)
	require.Len(t, left, 1, "the killed process could not remove its cluster")

	got := execute(t, "", smallSweep(directory, "--wide")...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.True(t, strings.HasPrefix(got.err, "run 3 of 6: "), got.err)
	requireEmpty(t, temporary)
	require.Contains(t, got.out, "CALLERS  SHARDS  RUNS  COMMITS/S")
	require.Contains(t, got.out, "\nshards: 2 divided by 1\nCALLERS  PAIRS  COMMITS/S")
	require.Contains(t, got.out, "a confidence interval needs 6 repeats")
	_, runs, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 6)
	require.Equal(t, before, runs[:2])
	for _, run := range runs {
		require.Equal(t, run.Cluster.Shards, map[string]int{"1": 1, "2": 2}[run.Knobs["shards"]])
		require.Positive(t, run.Result.Commits)
		require.Equal(t, time.Second, run.Load.Duration)
	}

	got = execute(t, "", smallSweep(directory, "-o", "json")...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Empty(t, got.err, "nothing is missing")
	var shown struct {
		Points []sweep.Point `json:"points"`
		Ratios []sweep.Ratio `json:"ratios"`
	}
	require.NoError(t, json.Unmarshal([]byte(got.out), &shown))
	require.Len(t, shown.Points, 6)
	require.Len(t, shown.Ratios, 3)

	got = execute(t, "", smallSweep(directory, "--theta", "0.9")...)
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "use another directory: the runs in "+directory+" cannot be compared with these; load.theta: 0 stored, 0.9 now")
}

func TestSweepOfAnExistingCluster(t *testing.T) {
	directory, small := t.TempDir(), cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}
	arguments := strings.Fields("bench sweep --vary concurrency=occ,queues,dependencies " +
		"--repeats 1 --keys 50 --callers 2 --duration 1s")
	c := clustertest.Start(t, small)
	got := execute(t, "", append(arguments, directory, "--coordinators", c.Endpoints()[0])...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "÷ OCC")
	_, runs, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 3)
	requireDeleted(t, clustertest.Clerk(t, c), runs[0].Result.Options.Prefix, 50)
	got = execute(t, "", "bench", "report", "--csv", directory)
	require.Contains(t, got.out, "# Existing cluster: ")
	require.NotContains(t, got.out, "--backend")

	got = execute(t, "", append(arguments, directory, "--coordinators", clustertest.Start(t, small).Endpoints()[0])...)
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "existing cluster: ")
}

// Tagged keys are rejected by a cluster that ignores tags, and accepted by a temporary cluster.
func TestBenchWithHashTags(t *testing.T) {
	address := strings.Join(clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}).Endpoints(), ",")
	flags := []string{"bench", "--placement", "hashtag", "--keys", "100", "--callers", "2", "--duration", "1s", "-o", "json"}
	got := execute(t, "", append(flags, "--coordinators", address)...)
	require.NotEqual(t, cli.ExitOK, got.code)
	require.Contains(t, got.err, "the cluster does not use hash tags")
	got = execute(t, "", flags...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	var results []bench.Result
	require.NoError(t, json.Unmarshal([]byte(got.out), &results))
	require.True(t, results[0].Options.HashTags)
	if runtime.GOOS == "linux" {
		require.Len(t, results[0].Series.RSS, 3)
		require.Greater(t, results[0].PeakRSS, uint64(1<<20))
	}
}

func TestBenchBackendsOmitsBulkTransfersBetweenRegions(t *testing.T) {
	regions := filepath.Join(t.TempDir(), "regions")
	text := "replica 1 in a\nreplica 2 in a\nreplica 3 in b\nclients in a\na b 2ms\n"
	require.NoError(t, os.WriteFile(regions, []byte(text), 0o600))
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	got := execute(t, "", "bench", "backends", "--repeats", "1", "--duration", "4s", "--regions", regions)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	requireEmpty(t, temporary)
	require.Regexp(t, `run 6 of 6: .* left`, got.err)
	require.Contains(t, got.out, "\nfailover ")
	require.NotContains(t, got.out, "catch-up")
}

// Afterwards, the backup must have the data, and must vote: the shard then survives the loss of its primary, which it
// could not with a learner.
func TestBenchRecoversABackup(t *testing.T) {
	binary, err := os.Executable()
	require.NoError(t, err)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			c, err := bench.StartCluster(t.Context(), binary, bench.OwnOptions{Shards: 1, Backend: backend})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			options := bench.Options{Keys: 10, Callers: 1, Clerks: 1, Operations: 1, MissedBytes: 100_000}
			options.Duration = time.Minute
			result, err := bench.Run(t.Context(), c.Target, options)
			require.NoError(t, err)
			require.Positive(t, result.CatchUp)
			require.Positive(t, result.Recovery)

			_, err = c.Inflict(t.Context(), bench.Fault{Action: "kill", Group: 1})
			require.NoError(t, err)
			require.Equal(t, options.MissedBytes, bytesOutside(t, c.Target, result.Options.Prefix))
		})
	}
}

// bytesOutside returns the size of the benchmarks' values whose keys lack a prefix.
func bytesOutside(t *testing.T, target bench.Target, prefix string) (size uint64) {
	client, err := target.Dial(t.Context(), clerk.Hooks{})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	require.NoError(t, client.View(t.Context(), func(s *clerk.Snapshot) error {
		size = 0
		for object, err := range s.Scan(t.Context(), clerk.Prefix("bench/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			if !strings.HasPrefix(object.OID, prefix) {
				size += uint64(len(object.Value))
			}
		}
		return nil
	}))
	return size
}

func TestBenchBackendsIsASweepInTurns(t *testing.T) {
	directory := t.TempDir()
	// A run must outlast its failover, or it is void unless something has committed in the 200 ms before the kill.
	command := []string{"bench", "backends", directory, "--budget", "1ms", "--duration", "4s"}
	first := execute(t, "", command...)
	require.Equal(t, cli.ExitOK, first.code, first.err)
	require.Regexp(t, `run 6: .* left`, first.err)
	require.Regexp(t, `\nfailover +ms +\d{3,} +\d{3,} +\?`, first.out)
	// Whether so short a run has enough calls for a p99 depends on the machine.
	require.Regexp(t, `repeats to compare: throughput, median latency, (p99 latency, )?failover, catch-up, recovery\.`,
		first.out)
	require.Regexp(t, `too few (repeats|calls) to compare: .*p99 latency`, first.out)
	_, runs, err := sweep.Read(directory)
	require.NoError(t, err)
	require.Len(t, runs, 6, "the budget allows only the first round")
	for _, run := range runs {
		require.Equal(t, bench.Serializable, run.Result.Verdict)
		require.Equal(t, len(run.Load.Faults) == 0, run.InTurns)
		require.True(t, run.NewCluster)
		require.Equal(t, !run.InTurns, run.Result.CatchUp > 0)
		require.Equal(t, !run.InTurns, run.Result.Recovery > 0)
	}
	if runtime.GOOS == "linux" {
		require.True(t, slices.ContainsFunc(runs, func(run sweep.Run) bool { return run.RestCores > 0 }))
	}

	again := execute(t, "", command...)
	require.Equal(t, first.out, again.out)
	require.NotContains(t, again.err, " left")
	report := execute(t, "", "bench", "report", directory)
	require.Equal(t, cli.ExitOK, report.code, report.err)
}
