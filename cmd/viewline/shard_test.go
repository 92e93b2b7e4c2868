package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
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
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

func requireRefused(t *testing.T, line, want string) {
	t.Helper()
	got := execute(t, "", strings.Fields(line)...)
	require.Equal(t, cli.ExitRefused, got.code, "%s: %s", line, got.err)
	require.Contains(t, got.err, want, line)
	require.Empty(t, got.out, line)
}

// TestShardCommands uses a cluster with one node for each replica, as init creates it.
func TestShardCommands(t *testing.T) { synctest.Test(t, testShardCommands) }

func testShardCommands(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	run := func(line string) string { return succeed(t, "", strings.Fields(line)...) }
	layout := func(line string) (l manage.Layout) {
		require.NoError(t, json.Unmarshal([]byte(run(line+" -o json")), &l))
		return l
	}
	for _, key := range "abcdefgh" {
		run("put " + string(key) + " 1")
	}
	keys := run("export -")

	even := "SHARD  REPLICAS  SLOTS  GOAL  STATE    BYTES     LOAD\n" +
		"    1         1    512   512  serving  10 bytes  -\n" +
		"    2         1    512   512  serving  6 bytes   -\n"
	require.Equal(t, even+"Slots cannot move until you run: viewline upgrade --moves\n"+
		"In a cluster of joined nodes, viewline shard add does that.\n", run("shard"))
	requireRefused(t, "shard move --slots 0-63 --to 2", "run viewline upgrade --moves first")
	require.Contains(t, run("upgrade --moves --dry-run"), "shard 2 would have moves enabled\n")
	require.False(t, layout("shard").MovesEnabled)
	require.Equal(t, "shard 1 has moves enabled now\nshard 2 has moves enabled now\nthe coordinator has format 8 now\n", run("upgrade --moves"))
	require.Contains(t, run("upgrade --moves"), "nothing to do")
	require.Contains(t, run("upgrade"), "nothing to do")

	require.Regexp(t, `^Dry run; nothing was changed.\n(?s:.*)\n +1 +2 +0-63,100 +- +queued\n$`, run("shard move --slots 100,0-63,1000 --to 2 --dry-run"))
	require.Equal(t, []manage.Move{{Source: 1, Target: 2, Slots: []int{7}}}, layout("shard move --slots 7 --to 2 --dry-run").Moves)
	require.Equal(t, even, run("shard list"))
	require.Equal(t, []manage.Shard{
		{ID: 1, Replicas: 1, Bytes: new(uint64(0))},
		{ID: 2, Replicas: 1, Slots: 1024, GoalSlots: 1024, Bytes: new(uint64(16))},
	}, layout("shard move --slots 0-1023 --to 2").Shards)
	require.Equal(t, keys, run("export -"))
	even = strings.NewReplacer("10 bytes", "6 bytes ", "6 bytes ", "10 bytes").Replace(even) // shard 1 gets the upper half
	require.Equal(t, even, run("shard rebalance"))

	require.NoError(t, c.Kill(2, 1))
	require.Len(t, layout("shard move --slots 0-1023 --to 2 --no-wait").Moves, 1)
	run("shard cancel --no-wait")
	require.NoError(t, c.Restart(2, 1))
	require.Equal(t, even, run("shard cancel"))
	require.Equal(t, keys, run("export -"))

	require.NoError(t, c.Kill(1, 1))
	run("shard move --slots 0-1023 --to 2 --no-wait")
	time.Sleep(3 * time.Second)
	require.Contains(t, layout("shard").Stage, "waiting for shard 1")
	require.Regexp(t, `^SHARD.*\n +1 +1 +512 +512 +serving +- +-\n +2 +1 +512 +512 .*\n$`, run("shard cancel"),
		"no move has begun")
	require.NoError(t, c.Restart(1, 1))
	require.Equal(t, keys, run("export -"))

	requireRefused(t, "shard move --slots 1 --to 9", "there is no shard 9")
	requireRefused(t, "shard remove 9", "there is no shard 9")
	requireRefused(t, "shard remove 1 2", "the last shard cannot be removed")
	requireRefused(t, "shard remove 1", "viewline start --join")
	requireRefused(t, "shard add", "viewline start --join")
	requireRefused(t, "shard add --count 0", "cannot add 0 shards")
	requireRefused(t, "shard split m", "keys are placed by hash")
	requireRefused(t, "shard merge m", "no range begins at")
	require.Equal(t, even, run("shard list"))
	require.Equal(t, keys, run("export -"))
}

func TestShardsAreMeasuredAndEvenedOut(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	synctest.Test(t, func(t *testing.T) {
		startThree(t, t.TempDir(), "--shards", "2", "--placement", "range", "--split", "z")
		run := func(line string) string { return succeed(t, "", strings.Fields(line)...) }
		for _, key := range "abcdef" {
			succeed(t, strings.Repeat("v", 999), "put", string(key), "-")
		}
		require.Regexp(t, `^Shard 1 has 6.0 kB and 0 requests a second. Median key: d\n\nLARGEST .*\nslot 0 +6.0 kB +0\n$`,
			run("shard top 1"))
		require.Regexp(t, ` BYTES\n.* 6.0 kB\n`, run("nodes"))
		requireRefused(t, "shard top 3", "there is no shard 3")
		require.Regexp(t, `\n +1 +6.0 kB +3.0 kB\n +2 +0 bytes +3.0 kB\nThe moves copy 3.0 kB.\n`,
			run("shard rebalance --by bytes --dry-run"))
		require.Regexp(t, `(.* serving +2.0 kB .*\n){3}`, run("shard add --by bytes"))
		require.Contains(t, run("shard rebalance --by bytes"), "The shards are even without copying any data.")
		require.Contains(t, run("shard rebalance --by load"), "too few to measure")
		require.Regexp(t, `(.* serving +3.0 kB .*\n){2}`, run("shard remove 1 --by bytes"))
		require.Contains(t, run("plan --shards auto"), "Shards: auto; nothing to move with 2 shards")
		require.Contains(t, run("plan repair"), "Shards: auto; paused until viewline plan on.")
		require.NotContains(t, run("plan --shards manual"), "Shards")
	})
}

func TestAnAbandonedMoveListsTheShards(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, testAnAbandonedMoveListsTheShards)
}

func testAnAbandonedMoveListsTheShards(t *testing.T) {
	tuning := server.WithoutSpilling(cluster.Tuning{})
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Tuning: tuning})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.NoError(t, c.Kill(2, 1))
	path := filepath.Join(c.NodeDirectory(2, 1), cluster.NodeFile)
	settings, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, append([]byte("memory = \"32MiB\"\n"), settings...), 0o600))
	require.NoError(t, c.Restart(2, 1))
	for i := range 29 {
		succeed(t, strings.Repeat("v", 1<<20), "put", strconv.Itoa(i), "-")
	}
	succeed(t, "", "upgrade", "--moves")
	got := execute(t, "", strings.Fields("shard move --slots 0-1023 --to 2")...)
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "slots that have moved stay: shard 2 is full")
	require.Regexp(t, `\n +1 +1 +512 +512 +serving `, got.out)
}

func TestShardCommandsWarnOfDurabilityMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startThree(t, t.TempDir(), "--shards", "2", "--durability", "memory")
		for _, line := range []string{"upgrade --moves", "shard move --slots 0 --to 2"} {
			got := execute(t, "", strings.Fields(line)...)
			require.Equal(t, cli.ExitOK, got.code, got.err)
			require.Regexp(t, "warning: .* has durability memory", got.err, line)
		}
	})
}

func TestOnlyAdministratorsMoveSlots(t *testing.T) { synctest.Test(t, testOnlyAdministratorsMoveSlots) }

func testOnlyAdministratorsMoveSlots(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, TLS: true})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_IDENTITY", c.Identity())
	succeed(t, "", "user", "add", "ann", "write:")
	asAnn := " --token " + strings.TrimSpace(succeed(t, "", "user", "token", "ann"))

	time.Sleep(5 * time.Second) // until all nodes know the token
	requireRefused(t, "upgrade --moves"+asAnn, "administer")
	succeed(t, "", "upgrade", "--moves")
	before := succeed(t, "", strings.Fields("shard"+asAnn)...)
	requireRefused(t, "shard move --slots 0-63 --to 2"+asAnn, "administer")
	requireRefused(t, "shard top 1"+asAnn, "may not measure the shards")
	requireRefused(t, "shard rebalance --by load --dry-run"+asAnn, "administer")
	require.Equal(t, before, succeed(t, "", "shard"))
	require.Contains(t, succeed(t, "", "shard", "move", "--slots", "0-63", "--to", "2"), " 576 ")
}

func TestMovesRefuseAsyncDurability(t *testing.T) { synctest.Test(t, testMovesRefuseAsyncDurability) }

func testMovesRefuseAsyncDurability(t *testing.T) {
	addresses := []string{freeAddress(t), freeAddress(t), freeAddress(t)}
	var nodes sync.WaitGroup
	t.Cleanup(nodes.Wait)
	for _, address := range addresses {
		options := server.StoreOptions{
			Directory: t.TempDir(), Listen: address, Join: addresses, Expect: 3, Layout: provision.StoreLayout{Shards: 1, Durability: "async"},
			Node: server.NodeOptions{Network: network},
		}
		nodes.Go(func() {
			if store, err := server.OpenStore(t.Context(), options); assert.NoError(t, err) {
				store.Run(t.Context(), time.Second)
			}
		})
	}
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(addresses, ","))
	eventually(t, "put", "a", "1")
	for _, line := range []string{"upgrade --moves", "upgrade --moves --dry-run"} {
		requireRefused(t, line, "has durability async")
	}
}

func TestShardUsageErrors(t *testing.T) {
	cases := []usageCase{
		{"shard lisst", "did you mean list"},
		{"shard move --slots 1", "--to must name a shard"},
		{"shard move --to 1", "--slots"},
		{"shard remove", "wrong number of arguments"},
		{"shard remove one", "one"},
		{"shard top one", "one"},
		{"shard rebalance --by size", "slots, bytes or load"},
		{"plan --shards 4", "auto or manual"},
		{"shard merge m --no-wait", "no-wait"},
	}
	for _, slots := range []string{"x", "1024", "-1", "5-3", "1,,2", "1-2-3", "0-99999999999999999999"} {
		cases = append(cases, usageCase{"shard move --to 1 --slots=" + slots, "slots from 0 to 1023"})
	}
	requireUsageErrors(t, cases)
}
