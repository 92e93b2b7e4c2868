package cluster_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// askForMoves asks the primary of shard 1 to enable moves, as the command does after it has looked at all replicas.
func askForMoves(t *testing.T, c *cluster.Cluster) pb.Code {
	t.Helper()
	primary, err := c.Primary(within(t), 1)
	require.NoError(t, err)
	connection, err := grpc.NewClient("passthrough:///"+c.Groups()[1].Members[primary-1].Address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), onNetwork[0])
	require.NoError(t, err)
	response, err := pb.NewAdminServiceClient(connection).RaiseFormat(within(t), &pb.RaiseFormatRequest{Group: 1, Format: datadir.FormatMoves})
	require.NoError(t, err)
	require.NoError(t, connection.Close())
	return response.GetError().GetCode()
}

func enableMoves(t *testing.T, c *cluster.Cluster) error {
	_, err := operator.Upgrade(within(t), c.Groups(), operator.UpgradeOptions{Moves: true, Dial: onNetwork})
	return err
}

// requireMoves checks whether the log of shard 1 has enabled moves.
func requireMoves(t *testing.T, c *cluster.Cluster, enabled bool) {
	t.Helper()
	options := operator.UpgradeOptions{Moves: true, DryRun: true, Dial: onNetwork}
	plan, _ := operator.Upgrade(within(t), c.Groups(), options) // it has a plan even if a replica blocks it
	require.Equal(t, operator.GroupFormat{Group: 1, Before: 10, Format: 10, EnablesMoves: !enabled}, plan.Groups[0])
}

// A group enables moves only with all its members, stays without them through every restart until then, and afterwards
// takes only new members whose directories have enabled them.
func TestUpgradeOfARunningCluster(t *testing.T) {
	onBackendsInFull(t, func(t *testing.T, backend string) {
		c := startOn(t, backend, cluster.Options{Coordinators: 1, Shards: 1, Tuning: cluster.Tuning{CheckpointEvery: 20}})
		connected := clustertest.Clerk(t, c)
		wrote := 0
		write := func(moves bool) {
			t.Helper()
			for range 30 {
				put(t, connected, fmt.Sprint("object/", wrote), fmt.Sprint(wrote))
				wrote++
			}
			requireMoves(t, c, moves)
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
		write(false)
		older, err := c.AddNode(within(t), 1)
		require.NoError(t, err)

		require.NoError(t, c.Kill(1, 3))
		require.ErrorIs(t, enableMoves(t, c), operator.ErrUpgradeBlocked)
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, askForMoves(t, c), "two have confirmed by now")
		write(false)
		require.NoError(t, c.Restart(1, 3))
		restart()
		write(false)

		for range 2 {
			require.NoError(t, enableMoves(t, c))
			write(true)
		}
		restart()
		write(true)
		require.ErrorContains(t, c.ChangeMembers(within(t), 1, []uint32{older}, nil), "before moves were enabled")
		newer, err := c.AddNode(within(t), 1)
		require.NoError(t, err)
		require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{newer}, []uint32{1}))
		require.NoError(t, c.Kill(1, 1))
		require.NoError(t, c.AwaitHealthy(within(t)))
		write(true)
		for n := range wrote {
			requireValue(t, connected, fmt.Sprint("object/", n), fmt.Sprint(n))
		}
		requireSameStates(t, c, 3)
	})
}

// A witness holds the log too, and has to confirm.
func TestUpgradeWithAWitness(t *testing.T) { inVirtualTime(t, testUpgradeWithAWitness) }

func testUpgradeWithAWitness(t *testing.T) {
	c := startOn(t, cluster.BackendVR, cluster.Options{Coordinators: 1, Shards: 1, Witnesses: true})
	require.NoError(t, c.Kill(1, 3))
	require.Equal(t, pb.Code_CODE_UNAVAILABLE, askForMoves(t, c))
	requireMoves(t, c, false)
	require.NoError(t, c.Restart(1, 3))
	require.NoError(t, c.AwaitHealthy(within(t)))
	require.NoError(t, enableMoves(t, c))
	requireMoves(t, c, true)
	witness, err := operator.FetchMembership(within(t), 1, c.Groups()[1].Members[2].Address, onNetwork...)
	require.NoError(t, err)
	require.True(t, witness.MovesEnabled)
}
