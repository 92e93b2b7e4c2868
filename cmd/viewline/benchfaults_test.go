//go:build e2e

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// TestBenchWithFaults: a primary is killed and another cut off while transactions run over links with delays. The run shows when that
// was, and nothing that committed is lost.
func TestBenchWithFaults(t *testing.T) {
	regions := filepath.Join(t.TempDir(), "regions")
	require.NoError(t, os.WriteFile(regions, []byte("replica 1 in a\nreplica 2 in b\nreplica 3 in b\nclients in a\na b 20ms\n"), 0o600))
	got := execute(t, "", "bench", "--shards", "1", "--keys", "50", "--callers", "4", "--kind", "transfer", "--duration", "6s", "-o", "json",
		"--fault", "kill primary at 1s", "--fault", "restart at 2500ms", "--fault", "cut primary at 4s", "--fault", "heal at 5s", "--regions", regions)
	require.Equal(t, ExitOK, got.code, got.err)
	var results []jsonRun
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

// TestBenchOnAClusterThatExists: an existing cluster is measured only if the command line names it, and no data
// remains in it.
func TestBenchOnAClusterThatExists(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	own := clustertest.Clerk(t, c)
	address := strings.Join(c.Endpoints(), ",")
	t.Run("a variable names none", func(t *testing.T) {
		t.Setenv("VIEWLINE_COORDINATORS", address)
		require.NoError(t, own.Put(t.Context(), "a", nil))
		before := committed(t, c)
		require.Positive(t, before)
		got := execute(t, "", "bench", "--keys", "50", "--callers", "2", "--duration", "100ms", "--shards", "1")
		require.Equal(t, ExitOK, got.code, got.err)
		require.Contains(t, got.out, "SERIALIZABLE")
		require.Regexp(t, `\n\d+ transactions were recorded and checked; recording took `, got.out)
		require.Regexp(t, `(?m)^run 1 of 1, second 1: \d+ commits, \d+ aborts, worst [0-9.]+ ms$`, got.err)
		require.Contains(t, got.err, "on a cluster of its own; to measure yours, name it: --coordinators "+address)
		require.Equal(t, before, committed(t, c), "the user's cluster was written to")
	})
	t.Run("a run ends", func(t *testing.T) {
		got := execute(t, "", "bench", "--coordinators", address, "--keys", "1500", "--callers", "2", "--duration", "100ms", "--timeout", "0", "-o", "json", "--backend", "raft")
		require.Equal(t, ExitOK, got.code, got.err)
		require.Contains(t, got.err, "on the cluster at "+address)
		require.Contains(t, got.err, "--backend is for a cluster that bench starts: this one stays as it is\n")
		require.NotContains(t, got.err, "--leases")
		var results []bench.Result
		require.NoError(t, json.Unmarshal([]byte(got.out), &results))
		requireDeleted(t, own, results[0].Options.Prefix, 1500)
	})
	t.Run("lines for programs", func(t *testing.T) {
		got := execute(t, "", "bench", "--coordinators", address, "--keys", "50", "--callers", "1,2", "--duration", "50ms", "--format", "jsonl", "--progress=false")
		require.Equal(t, ExitOK, got.code, got.err)
		require.NotContains(t, got.err, "second 1")
		lines := strings.Split(strings.TrimSpace(got.out), "\n")
		require.Len(t, lines, 2)
		for i, line := range lines {
			var result bench.Result
			require.NoError(t, json.Unmarshal([]byte(line), &result))
			require.Equal(t, i+1, result.Options.Callers)
		}
	})
	t.Run("a full disk", func(t *testing.T) { benchOnAFullDisk(t, address) })
	t.Run("interrupted", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		prefixes := make(chan string, 1)
		errs := &triggerWriter{trigger: "when it ends\n", call: func(so string) {
			_, rest, _ := strings.Cut(so, "1500 objects, ")
			prefix, _, _ := strings.Cut(rest, "/...")
			for last := (clerk.Value{}); !last.Present; { // until everything is written
				values, err := own.GetMulti(ctx, prefix+"/0/00001499")
				if err != nil {
					break
				}
				last = values[0]
			}
			cancel()
			prefixes <- prefix + "/0"
		}}
		code := run(ctx, []string{"bench", "--coordinators", address, "--keys", "1500", "--duration", "1h"}, Streams{In: strings.NewReader(""), Out: io.Discard, Err: errs})
		require.Equal(t, ExitInterrupted, code, errs.text.String())
		require.Contains(t, errs.text.String(), HintCleanedUp)
		requireDeleted(t, own, <-prefixes, 1500)
	})
	t.Run("a shard is down", func(t *testing.T) {
		require.NoError(t, c.Kill(2, 1))
		got := execute(t, "", "bench", "--coordinators", address, "--keys", "50", "--callers", "2", "--duration", "1h")
		require.Equal(t, ExitUnavailable, got.code, got.err)
		require.Contains(t, got.err, "every replica has to answer: replica 1 of group 2")
		require.NotContains(t, got.err, "on the cluster at", "nothing was written")
	})
}

func benchOnAFullDisk(t *testing.T, address string) {
	errs := &strings.Builder{}
	arguments := []string{"bench", "--coordinators", address, "--keys", "50", "--callers", "1", "--duration", "50ms", "--format", "jsonl"}
	code := run(t.Context(), arguments, Streams{In: strings.NewReader(""), Out: fullDisk{}, Err: errs})
	require.Equal(t, ExitServer, code)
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
