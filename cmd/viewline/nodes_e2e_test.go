//go:build e2e && unix

package main

import (
	"encoding/json"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

func TestNodesJoinAndAWipedOneIsReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	first := startStore(t, freeAddress(t), "--dir", "1")
	first.run(t, "put", "greeting", "hello")
	require.Equal(t, cli.ExitRefused, execute(t, "", "nodes", "--coordinators", first.Address).code, "none has joined")
	second := startStore(t, "127.0.0.1:0", "--dir", "2", "--join", first.Address, "--zone", "b")
	require.Equal(t, first.Cluster, second.Cluster)
	require.Contains(t, second.run(t, "plan"), "3 replicas need 3 nodes")
	third := startStore(t, "127.0.0.1:0", "--dir", "3", "--join", second.Address)
	require.Contains(t, third.run(t, "plan", "--wait", "--dead-after", "1m"), "dead after 1m0s")
	refused := execute(t, "", "nodes", "drain", first.Address, "--coordinators", first.Address)
	require.Equal(t, cli.ExitRefused, refused.code)
	require.Contains(t, refused.err, "start another node")

	require.NoError(t, first.Kill())
	require.NoError(t, os.RemoveAll("1"))
	first = startStore(t, first.Address, "--dir", "1", "--join", second.Address)
	testutil.Eventually(t, "the wiped node has its replicas again", func() bool {
		var status manage.Status
		require.NoError(t, json.Unmarshal([]byte(second.run(t, "nodes", "-o", "json")), &status))
		return status.Settled() && len(status.Nodes) == 3 && status.Node(first.Address).Replicas == 2
	})
	second.run(t, "nodes", "hold", third.Address, "--for", "1h")
	listed := second.run(t, "nodes")
	require.Contains(t, listed, "held until")
	if runtime.GOOS == "linux" {
		require.Regexp(t, `\d% +[\d.]+ \w+ +[\d.]+ \w+ +\S+ +\d+ bytes\n`, listed, "CPU, RSS, free disk space, version and bytes")
	}
	require.Contains(t, second.run(t, "nodes", "stop", third.Address), "has stopped")
	require.NoError(t, third.Process.Wait())
	require.Contains(t, first.run(t, "get", "greeting"), "hello")
}
