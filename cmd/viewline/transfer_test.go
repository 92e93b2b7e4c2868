package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func TestTransferCommand(t *testing.T) { synctest.Test(t, testTransferCommand) }

func testTransferCommand(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 3, Shards: 1, Replicas: 3})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	for _, group := range []string{"1", "coordinator"} {
		for replica := uint32(1); replica <= 3; replica++ {
			got := execute(t, "", "transfer", group, fmt.Sprint(replica))
			require.Equal(t, cli.ExitOK, got.code, got.err)
			require.Contains(t, got.out, fmt.Sprintf("replica %d is the primary of view ", replica))
			require.Contains(t, got.err, "The choice lasts until")
		}
	}
	var done operator.TransferResult
	got := execute(t, "", "transfer", "1", "0", "-o", "json")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.NoError(t, json.Unmarshal([]byte(got.out), &done))
	require.NotZero(t, done.From)
	require.NotZero(t, done.Primary)
	require.NotEqual(t, done.From, done.Primary)

	down := 6 - done.Primary - done.From
	require.NoError(t, c.Kill(1, down))
	got = execute(t, "", "transfer", "1", fmt.Sprint(down))
	require.Equal(t, cli.ExitUnavailable, got.code, got.err)
	require.Contains(t, got.err, "did not catch up in time")
	for _, refused := range [][]string{{"1", "9"}, {"7", "1"}} {
		require.Equal(t, cli.ExitRefused, execute(t, "", append([]string{"transfer"}, refused...)...).code)
	}
}

func TestTransferUsage(t *testing.T) {
	for _, line := range []string{"transfer", "transfer 1", "transfer one 1", "transfer 1 one", "transfer 1 -1", "transfer 1 2 3"} {
		require.Equal(t, cli.ExitUsage, execute(t, "", strings.Fields(line)...).code, line)
	}
}
