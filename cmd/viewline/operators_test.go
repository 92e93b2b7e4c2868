package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/operator"
)

// TestInitForSeveralMachines: the commands that init prints work without changes, also for addresses that nodes and
// clients refuse without --insecure.
func TestInitForSeveralMachines(t *testing.T) {
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"HOST:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"HOST:7402\"\n"
	for host, insecure := range map[string]bool{"10.0.0.1": true, "127.0.0.1": false} {
		file := filepath.Join(t.TempDir(), "cluster.toml")
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(layout, "HOST", host)), 0o600))
		got := execute(t, "", "init", file)
		require.Zero(t, got.code, got.err)
		for _, command := range []string{"viewline coordinator", "viewline shardserver", "viewline status"} {
			require.Equal(t, insecure, strings.Contains(got.out, command+" --insecure"), got.out)
		}
		require.Equal(t, insecure, strings.Contains(got.out, "in plaintext"))
	}
}

// TestStatusOfAFetch: while a replica fetches a checkpoint, the status shows the progress.
func TestStatusOfAFetch(t *testing.T) {
	row := statusRow(&operator.Replica{Status: "transferring", Counters: map[string]uint64{"checkpoint_fetch_done_bytes": 120_000_000, "checkpoint_fetch_total_bytes": 350_000_000}})
	require.Equal(t, "transferring, has 120.0 MB of a checkpoint of 350.0 MB", row[4])
	require.Equal(t, "normal", statusRow(&operator.Replica{Status: "normal"})[4])
}

// TestCommandsHaveTheNameOfTheProgram: a command that init prints works as it is, if it is for this machine.
func TestCommandsHaveTheNameOfTheProgram(t *testing.T) {
	for program, want := range map[string]string{"./viewline": "./viewline", "viewline": "viewline", "/tmp/go-build1/exe/viewline": "viewline", "./my tool": "viewline"} {
		require.Equal(t, want, ProgramName(program))
	}
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"HOST:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"HOST:7401\"\n"
	for host, program := range map[string]string{"10.0.0.1": "viewline", "127.0.0.1": "./viewline"} {
		file := filepath.Join(t.TempDir(), "cluster.toml")
		require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(layout, "HOST", host)), 0o600))
		var out strings.Builder
		require.Zero(t, run(t.Context(), []string{"init", file}, Streams{Out: &out, Err: &out, Program: "./viewline"}))
		require.Contains(t, out.String(), "\n  "+program+" node ")
		require.Contains(t, out.String(), "\n  ./viewline status")
	}
}

// TestAWriteThatNoCoordinatorServes certainly did not happen, and the message says where to look.
func TestAWriteThatNoCoordinatorServes(t *testing.T) {
	synctest.Test(t, testAWriteThatNoCoordinatorServes)
}

func testAWriteThatNoCoordinatorServes(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 3, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{}, execute(t, "", "put", "a", "1"))
	require.NoError(t, c.Kill(0, 1))
	require.NoError(t, c.Kill(0, 2))
	got := execute(t, "", "put", "a", "2", "--timeout", "3s") // long enough for a map from the third coordinator
	require.Equal(t, ExitUnavailable, got.code, got.err)
	require.Contains(t, got.err, "see which nodes answer: viewline status")
}
