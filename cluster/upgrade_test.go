package cluster_test

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/tempdir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// startOlder starts a cluster whose shards have format 1, as if an older release had been interrupted while it set it up.
func startOlder(t *testing.T, backend string, options cluster.Options) *cluster.Cluster {
	t.Helper()
	options.Directory = tempdir.New(t)
	id := [16]byte{1, 2, 3}
	require.NoError(t, os.WriteFile(filepath.Join(options.Directory, "cluster-id"), []byte(hex.EncodeToString(id[:])+"\n"), 0o600))
	require.NoError(t, datadir.Create(filepath.Join(options.Directory, "shard-1-2", "data"), datadir.Identity{Cluster: id, Group: 1, Replica: 2, Incarnation: 1}))
	return startOn(t, backend, options)
}

// askForFormat asks the primary of shard 1 to raise the format, as the command does after it has looked at all replicas.
func askForFormat(t *testing.T, c *cluster.Cluster) pb.Code {
	t.Helper()
	primary, err := c.Primary(within(t), 1)
	require.NoError(t, err)
	connection, err := grpc.NewClient("passthrough:///"+c.Groups()[1].Members[primary-1].Address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), onNetwork[0])
	require.NoError(t, err)
	response, err := pb.NewAdminServiceClient(connection).RaiseFormat(within(t), &pb.RaiseFormatRequest{Group: 1, Format: datadir.FormatNewest})
	require.NoError(t, err)
	require.NoError(t, connection.Close())
	return response.GetError().GetCode()
}

// A group gets a newer format only with all its members, keeps the old one through every restart until then, and afterwards
// takes only new members whose directories have it.
func TestUpgradeOfARunningCluster(t *testing.T) {
	onBackendsInFull(t, func(t *testing.T, backend string) {
		c := startOlder(t, backend, cluster.Options{Coordinators: 1, Shards: 1, Tuning: cluster.Tuning{CheckpointEvery: 20}})
		connected := clustertest.Clerk(t, c)
		wrote := 0
		write := func(format uint32) {
			t.Helper()
			for range 30 {
				put(t, connected, fmt.Sprint("object/", wrote), fmt.Sprint(wrote))
				wrote++
			}
			requireFormat(t, c.Groups(), format, onNetwork)
		}
		restart := func() {
			for replica := uint32(1); replica <= 3; replica++ {
				require.NoError(t, c.Kill(1, replica))
			}
			for replica := uint32(1); replica <= 3; replica++ {
				require.NoError(t, c.Restart(1, replica))
			}
			require.NoError(t, c.AwaitHealthy(within(t)))
		}
		write(1)
		older, err := c.AddNode(within(t), 1)
		require.NoError(t, err)

		require.NoError(t, c.Kill(1, 3))
		_, err = operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
		require.ErrorIs(t, err, operator.ErrUpgradeBlocked)
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, askForFormat(t, c), "two have confirmed by now")
		write(1)
		require.NoError(t, c.Restart(1, 3))
		restart()
		write(1)

		for range 2 {
			_, err = operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
			require.NoError(t, err)
			write(datadir.FormatNewest)
		}
		restart()
		write(datadir.FormatNewest)
		require.ErrorContains(t, c.ChangeMembers(within(t), 1, []uint32{older}, nil), "has format 1")
		newer, err := c.AddNode(within(t), 1)
		require.NoError(t, err)
		require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{newer}, []uint32{1}))
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, c.AwaitHealthy(within(t)))
		write(datadir.FormatNewest)
		for n := range wrote {
			requireValue(t, connected, fmt.Sprint("object/", n), fmt.Sprint(n))
		}
		requireSameStates(t, c, 3)
	})
}

// Shards with an older format reject atomic operations without partial effects, and the same clerk works after the upgrade.
func TestChangesNeedAnUpgrade(t *testing.T) { inVirtualTime(t, testChangesNeedAnUpgrade) }

func testChangesNeedAnUpgrade(t *testing.T) {
	c := startOlder(t, cluster.BackendVR, cluster.Options{Coordinators: 1, Shards: 1})
	connected := clustertest.Clerk(t, c)
	put(t, connected, "a", "1")
	calls := map[string]func() error{
		"add":             func() error { return connected.Add(within(t), "n", 1) },
		"compare and set": func() error { return connected.CompareAndSet(within(t), "a", []byte("1"), []byte("2")) },
		"put for":         func() error { return connected.PutFor(within(t), "lease", nil, time.Hour) },
	}
	for name, call := range calls {
		require.ErrorIs(t, call(), clerk.ErrUpgrade, name)
	}
	requireValue(t, connected, "a", "1")
	_, err := connected.Get(within(t), "lease")
	require.ErrorIs(t, err, clerk.ErrNotFound)
	_, err = operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
	require.NoError(t, err)
	for name, call := range calls {
		require.NoError(t, call(), name)
	}
	requireValue(t, connected, "a", "2")
}

// A witness holds the log too, and has to confirm.
func TestUpgradeWithAWitness(t *testing.T) { inVirtualTime(t, testUpgradeWithAWitness) }

func testUpgradeWithAWitness(t *testing.T) {
	c := startOlder(t, cluster.BackendVR, cluster.Options{Coordinators: 1, Shards: 1, Witnesses: true})
	require.NoError(t, c.Kill(1, 3))
	require.Equal(t, pb.Code_CODE_UNAVAILABLE, askForFormat(t, c))
	requireFormat(t, c.Groups(), 1, onNetwork)
	require.NoError(t, c.Restart(1, 3))
	require.NoError(t, c.AwaitHealthy(within(t)))
	_, err := operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Dial: onNetwork})
	require.NoError(t, err)
	requireFormat(t, c.Groups(), datadir.FormatNewest, onNetwork)
	witness, err := datadir.ReadIdentity(dataOf(t, c, 1, 3))
	require.NoError(t, err)
	require.EqualValues(t, datadir.FormatNewest, witness.Format)
}

// requireFormat checks the format of the shards' logs.
func requireFormat(t *testing.T, groups []cluster.Group, format uint32, dial []grpc.DialOption) {
	t.Helper()
	for _, group := range operator.Assess(operator.Survey(within(t), groups, dial...)).Groups {
		require.True(t, group.Group == cluster.CoordinatorGroup || group.Format == format, "shard %d has format %d", group.Group, group.Format)
	}
}
