package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// impostor replaces a coordinator's node by a new cluster of one node at its address, and returns its id and its node.
func impostor(t *testing.T, c *cluster.Cluster, replica uint32) (string, *cluster.RunningNode) {
	t.Helper()
	require.NoError(t, c.Kill(cluster.CoordinatorGroup, replica))
	members := []cluster.Member{{Replica: 1, Address: c.Endpoints()[replica-1]}}
	set, err := cluster.Initialise(&cluster.Layout{
		Directory: tempdir.New(t), Placement: config.PlacementHash, Backend: cluster.BackendVR, Durability: "sync", TLS: c.Identity() != "",
		Coordinator: members, Shards: []cluster.ShardLayout{{ID: 1, Replicas: members}},
	})
	require.NoError(t, err)
	processes, err := config.Processes(set.Nodes...)
	require.NoError(t, err)
	running, err := server.StartReplicas(processes[0].Configs, cluster.NodeOptions{Network: c.Network()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, running.Close()) })
	time.Sleep(time.Second)
	return set.Cluster, running
}

func requireBothIDs(t *testing.T, err error, own *clerk.Clerk, other string) {
	t.Helper()
	require.ErrorIs(t, err, clerk.ErrWrongCluster)
	require.ErrorContains(t, err, fmt.Sprintf("%x", own.Cluster()))
	require.ErrorContains(t, err, other)
}

func aMinute(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestDialRefusesAddressesOfTwoClusters(t *testing.T) {
	for _, wiped := range []uint32{1, 3} {
		clustertest.Run(t, cluster.Options{Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
			connected := clustertest.Clerk(t, c)
			other, _ := impostor(t, c, wiped)
			mixed, err := c.Clerk(aMinute(t))
			if err == nil {
				mixed.Close()
			}
			requireBothIDs(t, err, connected, other)

			groups := c.Groups()
			groups[0].Cluster = fmt.Sprintf("%x", connected.Cluster())
			require.Regexp(t, groups[0].Cluster+".*"+other, operator.ForeignClusterWarning(operator.Survey(aMinute(t), groups, c.DialOptions()...)))

			require.NoError(t, connected.Put(aMinute(t), "k", nil), "a connected clerk stays with its cluster")
			require.NoError(t, c.Kill(1, 1))
			require.NoError(t, c.Restart(1, 1), "and a node finds its own")
			_, err = clustertest.ClerkWith(t, c, clerk.Options{Cluster: connected.Cluster()}).Get(aMinute(t), "k")
			require.NoError(t, err, "as does a clerk that names it")
		})
	}
}

func TestAClerkOfTheWrongClusterFailsWhenTheOthersAnswer(t *testing.T) {
	clustertest.Run(t, cluster.Options{Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		own := clustertest.Clerk(t, c)
		other, _ := impostor(t, c, 1)
		require.NoError(t, c.Kill(cluster.CoordinatorGroup, 2))
		require.NoError(t, c.Kill(cluster.CoordinatorGroup, 3))
		staleClerk := clustertest.Clerk(t, c)
		require.NoError(t, c.Restart(cluster.CoordinatorGroup, 2))
		time.Sleep(6 * time.Second)
		requireBothIDs(t, staleClerk.Put(aMinute(t), "k", nil), own, other)
	})
}

func TestASilentAddressHardlyDelaysDial(t *testing.T) {
	clustertest.Run(t, cluster.Options{Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		_, err := c.Transfer(aMinute(t), cluster.CoordinatorGroup, 1)
		require.NoError(t, err)
		c.Network().(*memnet.Network).Partition("", c.Endpoints()[2])
		began := time.Now()
		clustertest.Clerk(t, c)
		require.Less(t, time.Since(began), 200*time.Millisecond)
	})
}

func TestWatchesAndCallsFailWhileAnotherClusterHasTheAddresses(t *testing.T) {
	for _, tls := range []bool{false, true} {
		clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: tls}, func(t *testing.T, c *cluster.Cluster) {
			connected, ctx := clustertest.Clerk(t, c), aMinute(t)
			require.NoError(t, connected.Put(ctx, "k", nil))
			ended := make(chan error, 3)
			go func() {
				var err error
				for _, err = range connected.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Prefix("job/")) {
				}
				ended <- err
			}()
			time.Sleep(time.Second)
			require.NoError(t, c.Kill(1, 1))
			go func() { _, err := connected.Get(ctx, "k"); ended <- err }()
			go func() { ended <- connected.Put(ctx, "k", nil) }()
			other, running := impostor(t, c, 1)
			if tls {
				other = "not trusted"
			}
			for range cap(ended) {
				requireBothIDs(t, <-ended, connected, other)
			}
			require.NoError(t, ctx.Err(), "they end before their deadline")

			require.NoError(t, running.Close())
			require.NoError(t, c.Restart(cluster.CoordinatorGroup, 1))
			require.NoError(t, c.Restart(1, 1))
			time.Sleep(2 * time.Second)
			require.NoError(t, connected.Put(ctx, "k", nil), "its own cluster is back")
		})
	}
}

// A commit is in flight to a paused shard when another cluster takes over the addresses. It must not be reported as aborted.
func TestATakeoverLeavesACommitInFlightUnknown(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		connected, ctx := clustertest.Clerk(t, c), aMinute(t)
		require.NoError(t, connected.Put(ctx, "k", nil))
		c.Network().(*memnet.Network).Pause(c.Groups()[1].Members[0].Address)
		ended := make(chan error, 1)
		go func() { ended <- connected.Put(ctx, "k", []byte("v")) }()
		time.Sleep(20 * time.Millisecond)
		impostor(t, c, 1)
		require.ErrorIs(t, <-ended, clerk.ErrOutcomeUnknown)
		require.NoError(t, ctx.Err(), "it ends before its deadline")
		c.Network().(*memnet.Network).Resume(c.Groups()[1].Members[0].Address)
	})
}
