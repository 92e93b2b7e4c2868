package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMemberUsage(t *testing.T) {
	for _, line := range []string{
		"member add", "member add 127.0.0.1:1", "member remove --group 1", "member remove --group 1 one", "member remove --group 1 0",
		"member remove --group 1 2 2", "member replace --group 1 2", "member replace --group x 2 127.0.0.1:1", "member frobnicate", "member list 1",
		"init --join 1", "init --join one --address 127.0.0.1:1", "init --address 127.0.0.1:1", "init --join 1 --address 127.0.0.1:1 cluster.toml", "init",
	} {
		got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "100ms")...)
		require.Equal(t, cli.ExitUsage, got.code, "%s: %s", line, got.err)
	}
}

// TestMemberCommands adds a new replica, removes a member, and restores one that has lost its disk, like an
// operator.
func TestMemberCommands(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) { testMemberCommands(t, backend) })
	}
}

func testMemberCommands(t *testing.T, backend string) {
	c := startCluster(t, cluster.Options{
		Coordinators: 1, Shards: 1, Backend: backend,
	})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_TIMEOUT", "30s")
	require.Equal(t, cli.ExitOK, execute(t, "", "put", "alice", "100").code)
	learner := joinByCommand(t, c)

	got := execute(t, "", "member", "add", "--group", "1", learner, "--dry-run")
	require.Equal(t, cli.ExitUnavailable, got.code, got.err)
	require.Contains(t, got.err, "the node of a new replica must be created")
	require.NoError(t, c.Restart(1, 4))
	awaitDryRun(t, learner)
	require.Equal(t, []uint64{0, 0, 0}, epochs(t), "a dry run changes nothing")

	got = execute(t, "", "member", "add", "--group", "1", learner)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Regexp(t, `^epoch 1 of shard 1 has started with members 1, 2, 3, 4; replica [1-4] is serving\n$`, got.out)
	require.Equal(t, "note: a group of 4 tolerates no more failures than a group of 3: prefer an odd number\n", got.err)
	require.Equal(t, []uint64{1, 1, 1, 1}, epochs(t))
	got = execute(t, "", "member", "add", "--group", "1", learner)
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "replica 4, which is already a member")
	got = execute(t, "", "init", "--join", "1", "--address", learner, "--directory", c.NodeDirectory(1, 4))
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "nothing was changed")
	require.Contains(t, got.out, "It is already a member.")

	require.NoError(t, c.AwaitMembers(t.Context(), 1))
	got = execute(t, "", "member", "remove", "--group", "1", "3")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Regexp(t, `^epoch 2 of shard 1 has started with members 1, 2, 4; replica [124] is serving\n`+
		`replica 3 has left: stop it and delete its directory; restart its node without it if that has other replicas\n$`, got.out)
	require.NoError(t, c.Kill(1, 3))
	got = execute(t, "", "member", "remove", "--group", "1", "3")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "its members: replicas 1, 2 and 4")
	got = execute(t, "", "init", "--join", "1", "--address", freeAddress(t), "--replica", "3", "--directory", filepath.Join(tempdir.New(t), "n"))
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "ids are never reused")

	rejoinAfterDiskLoss(t, c)
	got = execute(t, "", "get", "alice")
	require.Equal(t, "100\n", got.out, got.err)
}

// joinByCommand sets up a new replica, twice.
func joinByCommand(t *testing.T, c *cluster.Cluster) (address string) {
	t.Helper()
	address = freeAddress(t)
	directory := c.NodeDirectory(1, 4)
	line := []string{"init", "--join", "1", "--address", address, "--directory", directory}
	got := execute(t, "", line...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Regexp(t, `^created shard-1-4 of cluster [0-9a-f]{32}; start it in its own terminal or service:\n`+
		`  viewline node --config `+directory+`/node.toml\nThen make it a member:\n  viewline member add --group 1 `+address+
		`\nor, to replace replica N:\n  viewline member replace --group 1 N `+address+`\n$`, got.out)
	got = execute(t, "", line...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "already exists; nothing was changed")
	var done cluster.JoinResult
	got = execute(t, "", append(line, "-o", "json")...)
	require.NoError(t, json.Unmarshal([]byte(got.out), &done))
	require.Equal(t, []any{uint32(4), false, false}, []any{done.Replica, done.Changed, done.Member})
	return address
}

// awaitDryRun repeats a dry run until the change would be accepted.
func awaitDryRun(t *testing.T, learner string) {
	t.Helper()
	require.NoError(t, operator.Poll(t.Context(), func() error {
		got := execute(t, "", "member", "add", "--group", "1", learner, "--dry-run")
		if got.code == cli.ExitUnavailable {
			return fmt.Errorf("it says: %s", got.err)
		}
		require.Equal(t, cli.ExitOK, got.code, got.err)
		require.Regexp(t, `(?s)^REPLICA  ADDRESS .*\n      4  `+learner+`  joins  yes .*\nepoch 1 would start; nothing was changed\n$`, got.out)
		return nil
	}))
}

// rejoinAfterDiskLoss deletes the data of replica 2, and restores the replica.
func rejoinAfterDiskLoss(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	config, err := cluster.ReadNodeConfig(filepath.Join(c.NodeDirectory(1, 2), cluster.NodeFile))
	require.NoError(t, err)
	line := []string{"init", "--join", "1", "--replica", "2", "--address", config.Address(), "--directory", c.NodeDirectory(1, 2)}
	got := execute(t, "", line...)
	require.Contains(t, got.out, "It is already a member", got.err)
	require.NoError(t, c.Kill(1, 2))
	require.NoError(t, os.RemoveAll(config.Data))
	got = execute(t, "", line...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Contains(t, got.out, "viewline member replace --group 1 2 "+config.Address())
	require.NoError(t, c.Restart(1, 2))
	got = execute(t, "", "member", "add", "--group", "1", config.Address())
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "viewline member replace --group 1 2 "+config.Address())
	got = execute(t, "", "member", "replace", "--group", "1", "2", config.Address())
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Regexp(t, `^epoch 3 of shard 1 has started with members 1, 2, 4; replica [124] is serving\n$`, got.out)
	require.Equal(t, []uint64{3, 3, 3}, epochs(t))
}

// epochs runs `member list` for shard 1 and returns the epochs of its members.
func epochs(t *testing.T) (found []uint64) {
	t.Helper()
	got := execute(t, "", "member", "list", "-o", "json", "--group", "1")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	var rows []memberRow
	require.NoError(t, json.Unmarshal([]byte(got.out), &rows))
	for _, row := range rows {
		require.EqualValues(t, 1, row.Group)
		require.NotZero(t, row.Incarnation)
		found = append(found, row.Epoch)
	}
	return found
}

// memberRow holds the fields of `member list -o json` that the tests read.
type memberRow struct{ Group, Epoch, Incarnation uint64 }
