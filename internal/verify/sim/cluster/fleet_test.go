package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestJoins runs seeds in which nodes join and are lost while slots move.
func TestJoins(t *testing.T) {
	params, err := Profile("joins")
	require.NoError(t, err)
	totals := runSeeds(t, seedCount/6, params)
	n := totals.Nodes
	t.Logf("%d seeds of %d steps: %+v %+v", totals.Seeds, totals.Steps/totals.Seeds, n, totals.Moves)
	if search.Requested() {
		return
	}
	require.GreaterOrEqual(t, n.Repairs, totals.Seeds)
	require.Positive(t, min(n.Joins, totals.Moves.Done))
	if totals.Seeds >= 50 {
		require.Positive(t, min(n.Drains, n.ShardsAdded, n.ShardsRemoved, n.Crashes))
	}
}

// The coordinator itself replaces a shard that seems lost before it has slots.
func TestTheFleetFollowsAReplacedShard(t *testing.T) {
	c := &cluster{params: DrawParams(1), world: virtual.New(virtual.Options{StepsMax: stepsMax}), random: virtual.NewRandom(1, 1)}
	defer c.world.Close()
	c.params.Fleet = Fleet{}
	h := c.addHost()
	h.created = map[uint32]*node{}
	h.process = h.machine.Start()
	var err error
	h.process.Go(func() {
		err = h.Create(t.Context(), roster.Assignment{Group: 3, Replica: 1, Incarnation: 1})
		c.world.Stop()
	})
	require.NoError(t, c.world.Run(time.Second))
	require.NoError(t, err)
	require.EqualValues(t, 3, h.created[3].group.id)

	c.newNode(c.groups[2], 1, h.machine).checkDeletion()
	require.Equal(t, []*group{c.groups[0], c.groups[1], c.groups[3]}, c.keptGroups())
	moves := &pb.MovesResponse{NextShard: 4, Map: &pb.ShardMap{Removed: []uint32{2}}}
	require.EqualValues(t, 3, successor(moves, 1))
	require.EqualValues(t, 1, successor(moves, 3))
}
