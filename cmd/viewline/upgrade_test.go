package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

func TestUpgradeCommand(t *testing.T) { synctest.Test(t, testUpgradeCommand) }

func testUpgradeCommand(t *testing.T) {
	directory := tempdir.New(t) // as left by an interrupted init of an older release
	require.NoError(t, os.WriteFile(filepath.Join(directory, "cluster-id"), []byte("01"+strings.Repeat("0", 30)+"\n"), 0o600))
	require.NoError(t, datadir.Create(filepath.Join(directory, "shard-1-1", "data"), datadir.Identity{Cluster: [16]byte{1}, Group: 1, Replica: 1, Incarnation: 1}))
	c := startCluster(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 2, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))

	require.Contains(t, execute(t, "", "status").out, "\n2 shards have format 1, and all nodes support format 10, which older releases cannot read. To use it: viewline upgrade.\n")
	require.Equal(t, result{out: "shard 1 has format 1, and would get format 10\nshard 2 has format 1, and would get format 10\n"}, execute(t, "", "upgrade", "--dry-run"))
	require.NoError(t, c.Kill(2, 1))
	got := execute(t, "", "upgrade")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.Empty(t, got.out)
	require.Contains(t, got.err, "replica 1 of shard 2 at "+c.Groups()[2].Members[0].Address+" is unreachable\n  nothing was changed")
	var done operator.UpgradeResult
	got = execute(t, "", "upgrade", "-o", "json")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.NoError(t, json.Unmarshal([]byte(got.out), &done))
	require.Len(t, done.Blockers, 1)

	require.NoError(t, c.Restart(2, 1))
	require.NoError(t, c.AwaitHealthy(t.Context()))
	require.Equal(t, result{out: "shard 1 has format 10 now\nshard 2 has format 10 now\n"}, execute(t, "", "upgrade"))
	require.Equal(t, result{out: "nothing to do: all shards have format 10, the newest that their nodes support\n"}, execute(t, "", "upgrade"))
	require.NotContains(t, execute(t, "", "status").out, "format")
	require.Equal(t, cli.ExitUsage, execute(t, "", "upgrade", "2").code)
}
