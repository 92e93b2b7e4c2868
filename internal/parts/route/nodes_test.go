package route

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// unconnected returns a Router that connects to nothing.
func unconnected(t *testing.T) *Router {
	r := &Router{
		groups: map[uint32]*group{CoordinatorGroup: {}}, nodes: map[string]*node{}, opened: make(chan struct{}), start: time.Now(),
		env: env.Machine(), timerDue: never,
	}
	r.ctx, r.cancel = context.WithCancel(t.Context())
	r.cancel()
	return r
}

// mapOf returns a map with shard 1 at these addresses in an epoch, and the coordinator at c.
func mapOf(t *testing.T, version, epoch uint64, addresses ...string) *Map {
	wire := &pb.Group{Id: 1, Epoch: epoch}
	for i, address := range addresses {
		wire.Members = append(wire.Members, &pb.Member{Replica: uint32(epoch) + uint32(i) + 1, Address: address})
	}
	message := goodMap()
	message.Version, message.Shards = version, []*pb.Group{wire}
	for i := range message.Slots {
		message.Slots[i] = 1
	}
	m, err := newMap([16]byte{7}, message)
	require.NoError(t, err)
	return m
}

func (r *Router) known() []string { return slices.Sorted(maps.Keys(r.nodes)) }

// TestUnusedNodesAreClosed: if no group chooses a node any more, its connection is closed as soon as no request waits
// for a response and it has been idle for a while.
func TestUnusedNodesAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := unconnected(t)
		r.updateMap(mapOf(t, 1, 0, "x", "y", "z"))
		for _, address := range []string{"c", "x", "y", "z"} {
			r.nodeAt(address)
		}
		y, closed := r.nodes["y"], false
		y.sent[1] = &request{}
		y.end = func(error) { closed = true }
		r.updatePrimaries(nil)
		require.Equal(t, []string{"c", "x", "y", "z"}, r.known(), "they may soon be used again")
		time.Sleep(idleMax)
		r.updatePrimaries(nil)
		require.Equal(t, []string{"c", "x", "y"}, r.known(), "a response from y is pending")
		delete(y.sent, 1)
		r.updatePrimaries([]*pb.Primary{{Group: 1, Epoch: 2, View: 9, Address: "z"}})
		require.Equal(t, []string{"c"}, r.known())
		require.True(t, closed)
	})
}

// TestMembersOfALaterEpochCount: members of a later epoch are used with any version of their map; everything
// else in the map depends on the version.
func TestMembersOfALaterEpochCount(t *testing.T) {
	r := unconnected(t)
	newest := mapOf(t, 9, 2, "x", "y")
	r.updateMap(newest)
	r.updateMap(mapOf(t, 7, 1, "a", "b"))
	r.updateMap(mapOf(t, 9, 2, "a", "b"))
	require.Equal(t, []string{"x", "y"}, r.groups[1].members)
	r.updateMap(mapOf(t, 8, 3, "z"))
	require.Equal(t, []string{"z"}, r.groups[1].members)
	require.Same(t, newest, r.Map())
}

// TestNodesAreBounded: there may be more addresses than a Router should know at once, because they come from servers.
func TestNodesAreBounded(t *testing.T) {
	r := unconnected(t)
	for i := range 3 * nodesMax {
		r.nodeAt(fmt.Sprint("n", i))
		require.LessOrEqual(t, len(r.nodes), nodesMax)
	}
}
