package cluster_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// setFormat makes the directory of a stopped replica look like one of an older release. Its log does not change.
func setFormat(t *testing.T, data string, format uint32) {
	identity, err := datadir.ReadIdentity(data)
	require.NoError(t, err)
	identity.Format = format
	older := tempdir.New(t)
	require.NoError(t, datadir.Create(older, identity))
	require.NoError(t, os.Rename(filepath.Join(older, "IDENTITY"), filepath.Join(data, "IDENTITY")))
}

func isFenced(data string) bool {
	identity, err := datadir.ReadIdentity(data)
	return err == nil && identity.Fenced
}

// olderNode responds to NodeStatus as 1.4.0 does. Without a cluster, it hangs.
type olderNode struct {
	pb.UnimplementedAdminServiceServer
	cluster []byte
}

func (n olderNode) NodeStatus(ctx context.Context, _ *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	if n.cluster == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return &pb.NodeStatusResponse{Cluster: n.cluster, Version: "1.4.0"}, nil
}

func (n olderNode) serve(t *testing.T, address string) (stop func()) {
	listener, err := network.Listen(address)
	require.NoError(t, err)
	admin := grpc.NewServer()
	pb.RegisterAdminServiceServer(admin, n)
	go func() { _ = admin.Serve(listener) }() // it ends with Stop
	t.Cleanup(admin.Stop)
	return admin.Stop
}

func clusterOf(t *testing.T, data string) []byte {
	identity, err := datadir.ReadIdentity(data)
	require.NoError(t, err)
	return identity.Cluster[:]
}

func TestANodeMigratesOnlyIfNoOlderPeerResponds(t *testing.T) {
	onBackends(t, func(t *testing.T, backend string) {
		c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1})
		connected := clustertest.Clerk(t, c)
		put(t, connected, "a", "1")
		data, peer := dataOf(t, c, 1, 1), c.Groups()[1].Members[2].Address
		require.NoError(t, c.Kill(1, 3))
		stop := olderNode{cluster: clusterOf(t, data)}.serve(t, peer)

		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, c.Restart(1, 1), "the format is current")
		require.False(t, isFenced(data))

		require.NoError(t, c.Kill(1, 1))
		setFormat(t, data, 9)
		before := filesBelow(t, c.NodeDirectory(1, 1))
		err := c.Restart(1, 1)
		require.ErrorIs(t, err, server.ErrOlderPeer)
		for _, part := range []string{peer + " runs 1.4.0", "stop all nodes"} {
			require.ErrorContains(t, err, part)
		}
		require.Equal(t, before, filesBelow(t, c.NodeDirectory(1, 1)))

		stop()
		require.NoError(t, c.Restart(1, 1))
		require.True(t, isFenced(data))
		require.False(t, datadir.NeedsMigration(data))
		put(t, connected, "a", "2")

		olderNode{cluster: clusterOf(t, data)}.serve(t, peer)
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, c.Restart(1, 1), "a forgotten node does not block a migrated one")
	})
}

func TestSomePeersDoNotPreventAMigration(t *testing.T) {
	for name, peer := range map[string]olderNode{"a hung one": {}, "one of another cluster": {cluster: []byte("other")}} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1})
				require.NoError(t, c.Kill(1, 3))
				peer.serve(t, c.Groups()[1].Members[2].Address)
				require.NoError(t, c.Kill(1, 1))
				setFormat(t, dataOf(t, c, 1, 1), 9)
				began := time.Now()
				require.NoError(t, c.Restart(1, 1))
				require.Less(t, time.Since(began), 6*time.Second)
				require.True(t, isFenced(dataOf(t, c, 1, 1)))
			})
		})
	}
}

// The files of a replica name neither the members that were added later, nor those of other shards.
func TestAnOlderPeerIsFoundInTheShardMap(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
		data := dataOf(t, c, 1, 1)
		require.NoError(t, c.Kill(2, 1))
		olderNode{cluster: clusterOf(t, data)}.serve(t, c.Groups()[2].Members[0].Address)
		require.NoError(t, c.Kill(1, 1))
		setFormat(t, data, 9)
		require.ErrorIs(t, c.Restart(1, 1), server.ErrOlderPeer)
	})
}

// Otherwise a new member could become primary, and send the log to a forgotten node.
func TestNewMembersOfAMigratedGroupAreFenced(t *testing.T) {
	onBackends(t, func(t *testing.T, backend string) {
		c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
		unfenced, err := c.AddNode(within(t), 1)
		require.NoError(t, err)
		require.False(t, isFenced(dataOf(t, c, 1, unfenced)))
		require.NoError(t, c.Kill(1, 1))
		setFormat(t, dataOf(t, c, 1, 1), 9)
		require.NoError(t, c.Restart(1, 1))
		require.NoError(t, c.AwaitHealthy(within(t)))
		require.ErrorContains(t, c.ChangeMembers(within(t), 1, []uint32{unfenced}, nil), "created by an older release")

		added, err := c.AddNode(within(t), 1)
		require.NoError(t, err)
		require.True(t, isFenced(dataOf(t, c, 1, added)))
		require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{added}, nil))
		put(t, clustertest.Clerk(t, c), "a", "1")
	})
}
