package main

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func TestUpgradeCommand(t *testing.T) { synctest.Test(t, testUpgradeCommand) }

func testUpgradeCommand(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))

	require.NoError(t, c.Kill(2, 1))
	got := execute(t, "", "upgrade", "--moves")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.Empty(t, got.out)
	require.Contains(t, got.err, "replica 1 of shard 2 at "+c.Groups()[2].Members[0].Address+" is unreachable\n  nothing was changed")
	var done operator.UpgradeResult
	got = execute(t, "", "upgrade", "--moves", "-o", "json")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.NoError(t, json.Unmarshal([]byte(got.out), &done))
	require.Len(t, done.Blockers, 1)

	require.NoError(t, c.Restart(2, 1))
	require.NoError(t, c.AwaitHealthy(t.Context()))
	require.Equal(t, result{out: "nothing to do: all shards have format 10, the newest that their nodes support\n"}, execute(t, "", "upgrade"))
	require.NotContains(t, execute(t, "", "status").out, "format")
	require.Equal(t, cli.ExitUsage, execute(t, "", "upgrade", "2").code)
}
