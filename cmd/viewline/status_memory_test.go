package main

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestStatusAfterAllNodesHaveLostTheirMemory(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) { testStatusAfterLostMemory(t, backend) })
	}
}

func testStatusAfterLostMemory(t *testing.T, backend string) {
	addresses := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
	directories := []string{tempdir.New(t), tempdir.New(t), tempdir.New(t)}
	var nodes sync.WaitGroup
	t.Cleanup(nodes.Wait)
	start := func(ctx context.Context, indexes ...int) {
		for _, i := range indexes {
			nodes.Go(func() {
				store, err := server.OpenStore(ctx, server.StoreOptions{
					Directory: directories[i], Listen: addresses[i], Join: addresses, Expect: 3,
					Layout: provision.StoreLayout{Backend: backend, Shards: 1, Durability: "memory"},
					Node:   server.NodeOptions{Network: network},
				})
				if assert.NoError(t, err) {
					store.Run(ctx, 0)
				}
			})
		}
		time.Sleep(10 * time.Second)
	}
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(addresses, ","))
	first, stop := context.WithCancel(t.Context())
	start(first, 0, 1, 2)
	eventually(t, "plan", "--wait")
	for i, running := range directories { // a clean stop saves the data, so keep what a crash would leave
		synctest.Wait()
		directories[i] = tempdir.New(t)
		require.NoError(t, os.CopyFS(directories[i], os.DirFS(running)))
	}
	stop()
	nodes.Wait()

	start(t.Context(), 0)
	require.Contains(t, execute(t, "", "status", "--timeout=2s").out, "pass their addresses")
	start(t.Context(), 1, 2)
	const noMap = "has no shard map\n.*viewline status"
	for line, want := range map[string]string{
		"status":         `(coordinator +\d .*\n){3}(?s:.*)cannot restart .* viewline restore`,
		"status -o json": `"health": "down"`,
		"get a":          noMap, "nodes": noMap, "user list": noMap,
	} {
		got := execute(t, "", strings.Fields(line+" --timeout 2s")...)
		require.Equal(t, cli.ExitUnavailable, got.code, "%s: %s", line, got.err)
		require.Regexp(t, want, got.out+got.err, line)
		require.NotContains(t, got.err, "no coordinator is reachable", line)
	}
}
