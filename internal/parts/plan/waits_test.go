package plan

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/roster"
)

func (w *world) setPolicy(policy roster.Policy) {
	w.check(w.command(Command{Action: SetPolicy, Policy: policy}) == nil, "cannot set the policy %+v", policy)
}

func (w *world) drain(n *modelNode) error { return w.command(Command{Action: Drain, Node: n.Address}) }

func TestAWaitSaysThatThePlanIsOff(t *testing.T) {
	w := spareWorld("")
	n := w.backup()
	require.NoError(t, w.drain(n))
	w.setPolicy(roster.Policy{Mode: roster.Off})
	w.run(5)
	w.checkBlocked("must leave "+n.Address, "viewline plan on")
	require.NoError(t, w.command(Command{Action: CancelDrain, Node: n.Address}))
	n.down = true
	w.run(20)
	w.checkBlocked("is on a node that is dead", "viewline plan on")
	require.NoError(t, w.violation)
}

func TestALostReplicaLeavesItsMemoryToItsReplacement(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	n := w.backup()
	w.groups[1].DataBytes, n.MemoryBytes, n.Replicas[1].Present = 600<<20, 1<<30, false
	w.run(40)
	w.checkConverged()
	require.NoError(t, w.violation)
}

// Each shard has a learner on one node, and needs its second one on the node that the other shard's learner keeps busy.
func TestGrowingGroupsDoNotWaitForEachOther(t *testing.T) {
	w := grownWorld("", 2, "a", "a")
	w.setPolicy(roster.Policy{Mode: roster.Repair})
	w.groups[1].DataBytes, w.groups[2].DataBytes = copyBytesMax, copyBytesMax
	for range 6 {
		w.addNode("a").unreachable = true
	}
	w.run(5)
	w.setPolicy(roster.Policy{Replicas: 5})
	w.run(5)
	var kept []*modelNode
	for _, n := range w.nodes[3:] {
		n.down = true
	}
	for shard := uint32(1); shard <= 2; shard++ {
		kept = append(kept, w.holder(shard, 4))
	}
	w.run(5)
	for _, n := range kept {
		n.down, n.unreachable = false, false
	}
	w.run(60)
	require.Len(t, w.groups[1].Members, 5, "%+v", w.primary.plan.Steps)
	require.Len(t, w.groups[2].Members, 5)
	require.NoError(t, w.violation)
}

func TestALearnerOnAFullDiskNeedsARemoval(t *testing.T) {
	w := spareWorld("")
	source, target := w.backup(), w.nodes[3]
	target.unreachable = true
	require.NoError(t, w.drain(source))
	w.run(5)
	target.DiskBytes = 1 << 30
	require.NoError(t, w.command(Command{Action: CancelDrain, Node: source.Address}))
	w.run(5)
	w.checkBlocked("has a full disk", "viewline nodes remove "+target.Address)
	require.NoError(t, w.command(Command{Action: Remove, Node: target.Address}))
	w.run(5)
	w.checkConverged()
	require.NoError(t, w.violation)
}

// learnerWorld returns a world whose fourth node has learners that cannot become members, and that nothing needs.
func learnerWorld(t *testing.T) (w *world, target *modelNode) {
	w = spareWorld("")
	source, target := w.backup(), w.nodes[3]
	target.unreachable = true
	require.NoError(t, w.drain(source))
	w.run(5)
	require.NoError(t, w.command(Command{Action: CancelDrain, Node: source.Address}))
	require.Positive(t, w.replicasOn(target))
	return w, target
}

func (w *world) replicasOn(n *modelNode) int {
	nodes, _ := w.primary.planner.Describe(w.cluster())
	return nodes[slices.IndexFunc(nodes, func(s Summary) bool { return s.ID == n.Node })].Replicas
}

func TestADrainAbandonsStalledLearners(t *testing.T) {
	for name, purpose := range map[string]func(*world){
		"none":   func(*world) {},
		"repair": func(w *world) { w.backup().down = true },
		"growth": func(w *world) {
			w.addNode("e")
			w.setPolicy(roster.Policy{Replicas: 5})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, target := learnerWorld(t)
			require.NoError(t, w.drain(target))
			purpose(w)
			w.run(45)
			require.NotContains(t, fmt.Sprint(w.primary.plan.Steps), target.Address)
			require.Zero(t, w.replicasOn(target))

			target.unreachable = false
			require.NoError(t, w.command(Command{Action: CancelDrain, Node: target.Address}))
			w.run(60)
			w.checkConverged()
			require.NoError(t, w.violation)
		})
	}
}

func TestARepairPrefersANewReplicaToALearnerOnADrainingNode(t *testing.T) {
	w, target := learnerWorld(t)
	lost := w.backup()
	w.setPolicy(roster.Policy{Mode: roster.Off})
	lost.down = true
	w.addNode("e")
	w.run(20)
	w.setPolicy(roster.Policy{Mode: roster.Repair})
	require.NoError(t, w.drain(target))
	for range 25 {
		w.step()
		require.NotContains(t, fmt.Sprint(w.primary.plan.Steps), "add a replica on "+target.Address)
	}
	w.checkConverged()
	require.NoError(t, w.violation)
}

// The only node that could take the replicas keeps its former ones until the node to be drained is healthy.
func TestADrainDoesNotWaitForACopyThatIsKept(t *testing.T) {
	w := spareWorld("")
	source, target := w.backup(), w.nodes[3]
	require.NoError(t, w.drain(source))
	for w.groups[1].LargestReplica < 4 {
		w.step()
	}
	target.unreachable = true
	require.NoError(t, w.command(Command{Action: CancelDrain, Node: source.Address}))
	w.run(60)
	w.checkBlocked("keep replica", "viewline nodes drain "+target.Address)
	require.NoError(t, w.violation)
	require.ErrorContains(t, w.drain(target), addNode)
}

func TestADamagedLearnerIsRebuilt(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	n := w.wipe(w.backup())
	for len(n.Replicas) < 2 {
		w.step()
	}
	n.Replicas[1].Failed, n.Replicas[1].Damaged = true, true
	w.run(40)
	require.False(t, n.Replicas[1].Damaged, "%+v", w.primary.plan.Steps)
	w.checkConverged()
	require.NoError(t, w.violation)
}

func TestAGroupWithoutAPrimaryNamesAFullDisk(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	for _, n := range w.nodes {
		n.DiskBytes, n.unreachable = 1<<30, true
	}
	w.run(10)
	w.checkBlocked("has a full disk", "free disk space")
	require.NoError(t, w.violation)
}

func TestABlockedGrowthNamesOnlyTheNodeAtFault(t *testing.T) {
	for cause, fault := range map[string]func(*modelNode){
		"is not created":   func(n *modelNode) { n.Problem = "read-only file system" },
		"does not respond": func(n *modelNode) { n.unreachable = true },
	} {
		w := spareWorld("")
		sound, faulty := w.nodes[3], w.addNode("e")
		fault(faulty)
		w.run(5)
		w.setPolicy(roster.Policy{Replicas: 5})
		w.run(5)
		for id, g := range w.groups {
			if faulty.unreachable {
				g.ObstructingLearner = replicaOf(faulty.Replicas, id).Replica
				g.Obstacle = fmt.Sprintf("replica %d does not respond", g.ObstructingLearner)
			}
		}
		w.run(40)
		w.checkBlocked(cause, "viewline nodes remove "+faulty.Address)
		require.NoError(t, w.violation)
		require.NotContains(t, fmt.Sprint(w.primary.plan.Steps), "viewline nodes remove "+sound.Address)
	}
}

// Removing a node cannot restore a majority, and destroys a copy of the slots.
func TestAShardWithoutAPrimaryIsNotToldToRemoveNodes(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	w.groups[1].slow = true
	w.run(20)
	w.checkBlocked("no primary has reported", "start those")
	w.requireNoDrasticAdvice(t)
}
