package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// Unknown backends, and settings that Raft does not support, are rejected before anything is started or created.
func TestUnsupportedBackendSettingsAreRejected(t *testing.T) {
	example, err := filepath.Abs(filepath.Join("..", "..", "examples", "cluster.toml"))
	require.NoError(t, err)
	text, err := os.ReadFile(example)
	require.NoError(t, err)
	witness := filepath.Join(tempdir.New(t), "witness.toml")
	require.NoError(t, os.WriteFile(witness, append(text, "witness = true\n"...), 0o600))
	for _, c := range []struct{ line, want string }{
		{"init --backend paxos " + example, "the backends are vr and raft"},
		{"init --backend raft " + witness, "remove the witness key"},
		{"init --backend raft --join 1 --address 127.0.0.1:1", "--backend cannot be used with --join"},
		{"demo --backend paxos", "need vr or raft"},
		{"chaos --backend paxos", "need vr or raft"},
		{"chaos --backend raft --durability async", "does not support durability async or witnesses"},
		{"chaos --backend raft --witness", "does not support durability async or witnesses"},
		{"bench --backend paxos", "the backends are vr and raft"},
		{"bench --backend raft --log paper", "use bbolt or wal"},
	} {
		t.Run(c.line, func(t *testing.T) {
			got := execute(t, "", strings.Fields(c.line)...)
			require.Equal(t, cli.ExitUsage, got.code, got.err)
			require.Contains(t, got.err, c.want)
			require.Empty(t, got.out)
		})
	}
	require.NoDirExists(t, filepath.Join(filepath.Dir(witness), "viewline-data"))
}

// --backend overrides the file's top-level key, and a group's own key overrides both. A directory belongs to one
// backend.
func TestInitBackendPrecedence(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "examples", "cluster.toml"))
	require.NoError(t, err)
	path := filepath.Join(tempdir.New(t), "cluster.toml")
	require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(text), "id = 2\n", "id = 2\nbackend = \"vr\"\n", 1)), 0o600))
	got := execute(t, "", "init", "--backend", "raft", path)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	directories := filepath.Join(filepath.Dir(path), "viewline-data")
	for name, backend := range map[string]string{"coordinator-2": "raft", "shard-1-3": "raft", "shard-2-1": "vr"} {
		config, err := cluster.ReadNodeConfig(filepath.Join(directories, name, cluster.NodeFile))
		require.NoError(t, err)
		require.Equal(t, backend, config.Backend, name)
	}
	got = execute(t, "", "init", path)
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "has backend raft, but the layout has vr")
	t.Setenv("VIEWLINE_BACKEND", "raft")
	got = execute(t, "", "init", path)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "nothing was changed")

	file := filepath.Join(directories, "shard-1-1", cluster.NodeFile)
	config, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(config), `backend = "raft"`, `backend = "vr"`, 1)), 0o600))
	got = execute(t, "", "shardserver", "--config", file)
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "was created for backend raft, but node.toml has vr")
	require.Contains(t, got.err, "restore the original backend in node.toml")
	require.NoError(t, os.WriteFile(file, config, 0o600))
	got = execute(t, "", "force", filepath.Dir(file))
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "shard 1 uses backend raft\n  restore the disks of a majority")
}

// TestCommandsOnRaft runs the operator commands against Raft groups.
func TestCommandsOnRaft(t *testing.T) { synctest.Test(t, testCommandsOnRaft) }

func testCommandsOnRaft(t *testing.T) {
	c := startCluster(t, cluster.Options{
		Coordinators: 1, Shards: 1, Backend: cluster.BackendRaft,
	})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_TIMEOUT", "30s")
	require.Equal(t, cli.ExitOK, execute(t, "", "put", "alice", "100").code)
	require.Equal(t, "100\n", execute(t, "", "get", "alice", "--latest").out)
	require.Equal(t, cli.ExitOK, execute(t, "get alice\nput bob 5\n", "txn").code)

	got := eventually(t, "status")
	require.Regexp(t, `^GROUP +REPLICA +ADDRESS +ROLE +STATE +BACKEND +DURABILITY +LOG +VIEW `, got.out)
	require.Equal(t, 4, strings.Count(got.out, "  raft  "))
	require.Equal(t, 4, strings.Count(got.out, " wal "))
	got = eventually(t, "transfer", "1", "0")
	require.Regexp(t, `^replica [1-3] is the primary of view \d+\n$`, got.out)
	require.Equal(t, cli.ExitRefused, execute(t, "", "transfer", "1", "9").code)
	require.Equal(t, cli.ExitOK, execute(t, "", "put", "alice", "101").code)

	got = execute(t, "", "member", "list", "--group", "1")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Equal(t, 4, strings.Count(got.out, "\n"), got.out)
	got = execute(t, "", "init", "--join", "1", "--address", "127.0.0.1:9", "--witness", "--directory", filepath.Join(tempdir.New(t), "n"))
	require.Equal(t, cli.ExitUsage, got.code, got.err)
	require.Contains(t, got.err, "add the replica without --witness")
}
