package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// readdress replaces addresses in a node's file, like an operator whose machines have new addresses.
func readdress(t *testing.T, c *cluster.Cluster, group, replica uint32, moved map[string]string) {
	t.Helper()
	path := filepath.Join(c.NodeDirectory(group, replica), cluster.NodeFile)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	edited := string(text)
	for from, to := range moved {
		edited = strings.ReplaceAll(edited, `"`+from+`"`, `"`+to+`"`)
	}
	require.NoError(t, os.WriteFile(path, []byte(edited), 0o600))
}

func freeAddress(t *testing.T) string {
	t.Helper()
	address, err := config.FreeAddressOn(network)
	require.NoError(t, err)
	return address
}

// TestMemberMoves: a member whose machine has a new address returns with its data. It keeps its id and its
// incarnation, and fetches no checkpoint.
func TestMemberMoves(t *testing.T) { onBackends(t, testMemberMoves) }

func testMemberMoves(t *testing.T, backend string) {
	c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1})
	connected := clustertest.Clerk(t, c)
	put(t, connected, "before", "1")
	require.NoError(t, c.Kill(1, 3))
	put(t, connected, "away", "2")
	to := freeAddress(t)
	readdress(t, c, 1, 3, map[string]string{c.Groups()[1].Members[2].Address: to})
	require.NoError(t, c.Restart(1, 3))
	require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{3}, []uint32{3}))
	require.Equal(t, to, c.Groups()[1].Members[2].Address)
	require.NoError(t, c.AwaitHealthy(within(t)))
	put(t, connected, "after", "3")
	requireSameStates(t, c, 3)
	for _, r := range c.Survey(within(t)) {
		require.Zero(t, r.Counters["checkpoint_fetches"], "replica %d", r.Replica)
	}
}

// TestAllNodesMove: every machine has a new address, and every node's file has the new addresses. The members of
// each group find each other through their files. Then one change for each group informs the cluster, and clerks
// find everything.
func TestAllNodesMove(t *testing.T) { onBackendsInFull(t, testAllNodesMove) }

func testAllNodesMove(t *testing.T, backend string) {
	c := startOn(t, backend, cluster.Options{Coordinators: 3, Shards: 1})
	put(t, clustertest.Clerk(t, c), "before", "1")
	moved := map[string]string{}
	for _, group := range c.Groups() {
		for _, member := range group.Members {
			moved[member.Address] = freeAddress(t)
			require.NoError(t, c.Kill(group.ID, member.Replica))
		}
	}
	for _, group := range c.Groups() {
		for _, member := range group.Members {
			readdress(t, c, group.ID, member.Replica, moved)
			require.NoError(t, c.Restart(group.ID, member.Replica))
		}
	}
	for _, group := range c.Groups() { // as the cluster knows them, at addresses that are no longer used
		done, err := operator.ChangeMembers(within(t), group, operator.Change{Add: []string{moved[group.Members[0].Address]}, Remove: []uint32{1}, AllowSameID: true}, operator.ChangeOptions{Dial: onNetwork})
		require.NoError(t, err)
		for i, member := range group.Members {
			require.Equal(t, moved[member.Address], done.Members[i].Address)
		}
	}
	found, err := clerk.Dial(within(t), clerk.Options{DialOptions: onNetwork, Coordinators: []string{moved[c.Endpoints()[1]]}})
	require.NoError(t, err)
	defer func() { require.NoError(t, found.Close()) }()
	requireValue(t, found, "before", "1")
	put(t, found, "after", "2")
}

// TestLostMemberRejoinsAtNewAddress: a member whose machine is lost with its disk returns with its own number on
// another machine. The others have checkpoints, and still know the address of the lost machine.
func TestLostMemberRejoinsAtNewAddress(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBackends(t, func(t *testing.T, backend string) {
		c := startOn(t, backend,
			cluster.Options{Coordinators: 1, Shards: 1, Tuning: cluster.Tuning{CheckpointEvery: 5}})
		connected := clustertest.Clerk(t, c)
		for n := range 20 {
			put(t, connected, fmt.Sprint("before ", n), "1")
		}
		require.NoError(t, c.Kill(1, 3))
		directory, to := c.NodeDirectory(1, 3), freeAddress(t)
		require.NoError(t, os.RemoveAll(directory))
		_, err := cluster.Join(within(t), cluster.JoinOptions{Dial: onNetwork, Groups: c.Groups(), Group: 1, Replica: 3, Address: to, Parent: filepath.Dir(directory)})
		require.NoError(t, err)
		require.NoError(t, c.Restart(1, 3))
		require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{3}, []uint32{3}))
		require.Equal(t, to, c.Groups()[1].Members[2].Address)
		require.NoError(t, c.AwaitHealthy(within(t)))
		put(t, connected, "after", "2")
		requireSameStates(t, c, 3)
	})
}
