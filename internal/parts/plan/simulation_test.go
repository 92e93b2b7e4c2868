package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestSimulation(t *testing.T) {
	count := testutil.Size[uint64](10, 40)
	var assigned atomic.Uint64
	search.Run(t, search.Sample(1, count), func(t *testing.T, seed uint64) {
		w := simulate("", seed)
		require.NoError(t, w.violation)
		assigned.Add(uint64(w.assigned))
	})
	if !search.Requested() {
		require.Greater(t, assigned.Load(), 10*count, "the faults cause repairs")
	}
}

// simulate injects faults and commands for a while, then heals the cluster, and checks that it converges.
func simulate(omitted omit.Set, seed uint64) *world {
	zones := []string{"a", "b", "c"}
	w := newWorld(omitted, seed, 1+int(seed%4))
	for i := range 2 + w.random.IntN(4) {
		w.addNode(zones[(i+1)%3])
	}
	if seed%3 == 0 {
		w.spill()
	}
	w.lossy = true
	for range 250 {
		if w.step(); w.random.IntN(4) == 0 {
			w.injectFault(w.nodes[w.random.IntN(len(w.nodes))])
		}
	}
	w.lossy = false
	for _, n := range w.nodes {
		n.cut, n.down = false, n.wiped
	}
	for _, zone := range slices.Concat(zones, zones) { // enough for five replicas, whatever was drained
		w.addNode(zone)
	}
	w.run(10)
	err := ErrNotReady // also after a delayed heartbeat has registered a node
	for tries := 0; errors.Is(err, ErrNotReady) && tries < 10; tries++ {
		w.step()
		err = w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.On}})
	}
	w.check(err == nil, "cannot turn the plan on: %v", err)
	w.run(30)
	for _, step := range w.primary.plan.Steps { // the operator gives up a new shard whose founder was wiped before it could start
		if w.groups[step.Group] == nil && strings.Contains(step.Detail, "viewline shard remove") {
			w.check(w.removeShard(step.Group) == nil, "cannot remove shard %d", step.Group)
		}
	}
	w.run(100)
	assigned := w.assigned
	w.run(10)
	w.check(w.assigned == assigned, "replicas keep moving")
	for extra := 0; extra < 200 && len(w.primary.plan.Orders) > 0; extra++ { // a transfer for load
		w.step()
	}
	w.checkConverged()
	return w
}

// spill makes shard 1 larger than the memory of any node, and adds a node whose disk is too small for it.
func (w *world) spill() {
	g := w.groups[1]
	g.CanSpill, g.DataBytes, g.TableBytes, w.nodeMemory = true, 1<<20, 8<<20, 2<<20
	for _, n := range w.nodes {
		n.MemoryBytes = w.nodeMemory
	}
	small := w.addNode("b")
	small.DiskBytes, small.DiskFreeBytes = 1<<30, copyBytesMin+4<<20
}

// expendable reports whether every group keeps a majority of its directories without those of a node.
func (w *world) expendable(n *modelNode) bool {
	return !slices.ContainsFunc(n.Replicas, func(r Replica) bool {
		g := w.groups[r.Group]
		// The loss of a member that an order in flight keeps would not be the planner's doing.
		return r.Present && g.has(r.Replica) && (w.survives(r.Group, g.Members, n) < 0 || len(g.Members) > int(w.state.Roster().Policy.Replicas))
	})
}

func (w *world) injectFault(n *modelNode) {
	if n.wiped {
		return
	}
	name := n.Node.String()
	switch w.random.IntN(16) {
	case 0, 1:
		n.down = true
	case 2, 3, 4:
		n.down, n.cut, n.Process = false, false, w.random.Uint64()
	case 5:
		n.cut = true
	case 6:
		if w.expendable(n) {
			w.wipe(n)
		}
	case 7:
		if len(n.Replicas) > 0 && w.expendable(n) {
			n.Replicas[w.random.IntN(len(n.Replicas))].Present = false
		}
	case 8:
		w.newTerm()
	case 9:
		w.addNode(n.Zone)
	case 10:
		_ = w.command(Command{Action: Drain, Node: name})
	case 11:
		_ = w.command(Command{Action: CancelDrain, Node: name})
	case 12:
		if n.down && w.expendable(n) && w.command(Command{Action: Remove, Node: name}) == nil {
			n.wiped, n.Replicas = true, nil
		}
	case 13: // the size only rises, so that every loss of fault tolerance is a violation
		_ = w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.Mode(1 + w.random.IntN(3)), Replicas: uint32(5 * w.random.IntN(2))}})
	case 14:
		w.move(n, fmt.Sprintf("moved%d:1", w.now))
	case 15:
		if last := w.state.NextShard() - 1; w.removeShard(last) != nil {
			_ = w.state.Apply(state.SetGoal{Seen: w.state.Moves().Version, Adding: []uint32{last + 1}})
		}
	}
}

// removeShard fails if the shard has slots.
func (w *world) removeShard(id uint32) error {
	if err := w.state.Apply(state.SetGoal{Seen: w.state.Moves().Version, Removing: []uint32{id}}); err != nil {
		return err
	}
	return w.state.Apply(state.RemoveUnusedShard{Seen: w.state.Moves().Version, ID: id})
}

// Commands and clients find the members in the map, which learns of a change after the planner may have.
func TestAGroupIsIncompleteUntilTheMapHasItsMembers(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	c := w.cluster()
	_, incomplete := w.primary.planner.Describe(c)
	require.Empty(t, incomplete)

	stale := *c.Map
	stale.Shards = slices.Clone(stale.Shards)
	stale.Shards[0].Epoch--
	c.Map = &stale
	_, incomplete = w.primary.planner.Describe(c)
	require.Equal(t, []uint32{1}, incomplete)
}
