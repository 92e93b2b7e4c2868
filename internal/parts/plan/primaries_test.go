package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
)

func (w *world) primariesOn(n *modelNode) (count int) {
	for id := range w.groups {
		count += rank(w.primaryNode(id) == n)
	}
	return count
}

// fillDisk leaves a node less than the margin of its clients.
func fillDisk(_ *world, n *modelNode) {
	n.DiskBytes = 1 << 30
	n.DiskFreeBytes = 1 << 20
}

// spareNode puts all primaries on one node, and impairs another. That must get none from balancing or from a drain.
func spareNode(omitted omit.Set, impair func(*world, *modelNode)) *world {
	w := grownWorld(omitted, 5, "b", "c")
	spared := w.backup()
	impair(w, spared)
	w.newTerm()
	w.runTerms(200)
	w.check(w.primariesOn(w.nodes[0]) == 3, "the other nodes have not shared the primaries")
	w.check(w.primariesOn(spared) == 0, "balancing has used the node")

	w.addNode("d").unreachable = true // no change of members causes an election
	w.run(3)
	w.check(w.command(Command{Action: Drain, Node: w.nodes[0].Address}) == nil, "drain")
	w.run(10)
	w.check(w.primariesOn(w.nodes[0]) == 0, "the drain has left a primary")
	w.check(w.primariesOn(spared) == 0, "the drain has used the node")
	return w
}

func TestThePrimaryOfASpilledShardNeedsTheHeadroom(t *testing.T) {
	w := spareNode("", func(w *world, n *modelNode) {
		n.DiskBytes = 100 << 30
		n.DiskFreeBytes = 9 << 30
		for _, g := range w.groups {
			g.TableBytes = 1 << 20
		}
	})
	require.NoError(t, w.violation)
}

func TestEquallySlowNodesShareThePrimaries(t *testing.T) {
	w := grownWorld("", 5, "b", "c")
	idle := w.backup()
	for _, n := range w.nodes {
		n.ReadsSlowly = true
	}
	w.runTerms(500)
	require.Equal(t, 2, w.primariesOn(idle))
}

func TestChosenPrimariesMoveOnlyForADrain(t *testing.T) {
	w := grownWorld("", 5, "b", "c")
	w.backup()
	chosen := w.nodes[0]
	for i := range chosen.Replicas {
		chosen.Replicas[i].PrimaryChosen = true
	}
	w.newTerm()
	w.run(400)
	require.Equal(t, 6, w.primariesOn(chosen))

	w.addNode("d").unreachable = true
	w.run(3)
	require.NoError(t, w.command(Command{Action: Drain, Node: chosen.Address}))
	w.run(10)
	require.Zero(t, w.primariesOn(chosen))
}
