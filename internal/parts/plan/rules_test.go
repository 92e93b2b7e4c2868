package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/rulefile"
)

// checkNoTask checks that a node with one replica ignores outdated assignments.
func checkNoTask(omitted omit.Set, replica Replica, assignments ...roster.Assignment) *world {
	w := newWorld(omitted, 1, 1)
	tasks := omit.In(omitted, NewInventory()).Tasks([]Replica{replica}, assignments)
	w.check(len(tasks) == 0, "the node has the tasks %+v", tasks)
	return w
}

// checkNotRetired checks that replica 4 keeps its assignment, although its group does not report it as a member.
func checkNotRetired(omitted omit.Set, report GroupReport) *world {
	w := newWorld(omitted, 1, 1)
	r := &round{planner: w.primary.planner, hosts: []*host{{health: Dead}}}
	r.cleanUp(&group{report: &report, assignments: []roster.Assignment{{Group: 1, Replica: 4}}})
	w.check(len(r.plan.Change.Retire) == 0, "the replica is retired")
	return w
}

// backup returns a node that has a replica of every group, and no primary.
func (w *world) backup() *modelNode {
	for _, g := range w.groups {
		g.primary = g.Members[0].Replica
	}
	w.step()
	return w.nodes[slices.IndexFunc(w.nodes, func(n *modelNode) bool {
		return len(n.Replicas) == len(w.groups) && !slices.ContainsFunc(n.Replicas, func(r Replica) bool { return !r.Present || w.groups[r.Group].primary == r.Replica })
	})]
}

// noRepair checks that a fault, in a cluster of three nodes and a spare one, causes no assignment.
func noRepair(omitted omit.Set, fault func(w *world, n *modelNode)) *world {
	w := spareWorld(omitted)
	before := w.assigned
	fault(w, w.backup())
	w.run(5)
	w.check(w.assigned == before, "%d replicas were rebuilt", w.assigned-before)
	return w
}

// spareWorld returns three nodes with all replicas, and a fourth that gets some only for a repair or a drain.
func spareWorld(omitted omit.Set) *world {
	w := grownWorld(omitted, 1, "b", "c")
	w.check(w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.Repair}}) == nil, "policy")
	w.addNode("d")
	w.run(5)
	return w
}

// checkBlocked checks that a step is blocked, and names a cause and a remedy.
func (w *world) checkBlocked(cause, remedy string) {
	w.check(slices.ContainsFunc(w.primary.plan.Steps, func(step Step) bool {
		return step.State == Blocked && strings.Contains(step.Detail, cause) && strings.Contains(step.Detail, remedy)
	}), "no step is blocked by %q: %+v", cause, w.primary.plan.Steps)
}

var scenarios = map[omit.Rule]func(omit.Set) *world{
	"plan.RuleCreateOnce": func(omitted omit.Set) *world {
		return checkNoTask(omitted, Replica{Group: 1, Replica: 2}, roster.Assignment{Group: 1, Replica: 2})
	},
	"plan.RuleDeleteOnlyRetired": func(omitted omit.Set) *world {
		return checkNoTask(omitted, Replica{Group: 1, Replica: 2, Present: true})
	},
	"plan.RuleRetireSpentID": func(omitted omit.Set) *world {
		return checkNotRetired(omitted, GroupReport{LargestReplica: 3, Settled: true})
	},
	"plan.RuleRetireSettled": func(omitted omit.Set) *world { return checkNotRetired(omitted, GroupReport{LargestReplica: 5}) },
	"plan.RuleOneReplicaPerNode": func(omitted omit.Set) *world {
		// Two members are lost. A new node has the zone of one, but must replace the other, whose address it has.
		w := grownWorld(omitted, 1, "b", "c", "d", "e")
		w.setPolicy(roster.Policy{Replicas: 5})
		w.run(50)
		w.nodes[3].down = true
		w.wipe(w.nodes[4]).Zone = w.nodes[3].Zone
		w.run(100)
		return w
	},
	"plan.RuleLeftBehindIsRefused": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		n := w.backup()
		left := w.move(n, "x:1")
		w.run(30)
		n.down = true
		w.run(30)
		w.checkRefused(left)
		return w
	},
	"plan.RuleOrderNamesEpoch": func(omitted omit.Set) *world {
		w := newWorld(omitted, 1, 1)
		for _, zone := range []string{"b", "c", "d", "e"} {
			w.addNode(zone)
		}
		for len(w.primary.plan.Orders) == 0 {
			w.step()
		}
		late := w.primary.plan.Orders[0]
		w.check(w.command(Command{Action: SetPolicy, Policy: roster.Policy{Replicas: 5}}) == nil, "policy")
		w.run(50)
		w.execute(w.holder(late.Group, w.groups[late.Group].primary), late)
		return w
	},
	"plan.RuleShrinkToHealthy": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c", "d", "e")
		w.check(w.command(Command{Action: SetPolicy, Policy: roster.Policy{Replicas: 5}}) == nil, "policy")
		w.run(50)
		n := w.backup()
		for _, other := range w.nodes[1:] { // the primary hears them, but only one reaches the coordinator
			other.cut = other != n
		}
		w.run(5)
		w.check(w.command(Command{Action: SetPolicy, Policy: roster.Policy{Replicas: 3}}) == nil, "policy")
		w.run(5)
		w.check(len(w.groups[1].Members) == 5, "the group has kept a suspect member, and dropped others")
		for _, other := range w.nodes {
			other.cut = false
		}
		w.run(50)
		w.checkConverged()
		return w
	},
	"plan.RuleRemovedForGood": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		n := w.backup()
		n.down = true
		w.run(5)
		w.check(w.command(Command{Action: Remove, Node: n.Address}) == nil, "remove")
		n.down = false
		w.run(5)
		w.check(n.down, "a removed node goes on")
		return w
	},
	"plan.RuleDisplaceSilent": func(omitted omit.Set) *world {
		return noRepair(omitted, func(w *world, n *modelNode) {
			w.addNode("d").Address = n.Address
			w.run(30)
		})
	},
	"plan.RuleTimeoutGrows": func(omitted omit.Set) *world {
		return noRepair(omitted, func(w *world, n *modelNode) {
			for range 20 { // a slow node
				n.down = true
				w.run(8)
				n.down = false
				w.run(2)
			}
			w.check(w.suspicions > 0 && w.suspicions <= 2, "%d suspicions", w.suspicions)
		})
	},
	"plan.RuleHeardIsAlive": func(omitted omit.Set) *world {
		return noRepair(omitted, func(w *world, n *modelNode) {
			n.cut = true
			w.run(60)
		})
	},
	"plan.RuleHeldIsAlive": func(omitted omit.Set) *world {
		return noRepair(omitted, func(w *world, n *modelNode) {
			w.check(w.command(Command{Action: Hold, Node: n.Address, HoldMillis: 100_000}) == nil, "hold")
			n.down = true
			w.run(60)
		})
	},
	"plan.RulePauseIsNotSilence": func(omitted omit.Set) *world {
		return noRepair(omitted, func(w *world, n *modelNode) {
			n.down = true // it resumes a little after the others
			w.tick(w.primary, 3600_000)
			w.run(5)
			n.down = false
		})
	},
	"plan.RuleFreeMemory": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		w.groups[1].DataBytes = 1000
		small := w.addNode("d")
		small.MemoryBytes, w.backup().down = 999, true
		w.run(60)
		w.check(replicaOf(small.Replicas, 0).Present && !replicaOf(small.Replicas, 1).Present, "a node that is too small has %+v", small.Replicas)
		return w
	},
	"plan.RuleFreeDisk": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		w.groups[1].DataBytes = 30 << 20
		small := w.addNode("d")
		small.DiskBytes, small.DiskFreeBytes, w.backup().down = 24<<20, 22<<20, true
		w.run(60)
		w.check(replicaOf(small.Replicas, 0).Present && !replicaOf(small.Replicas, 1).Present,
			"a small disk has %+v", small.Replicas)
		return w
	},
	"plan.RuleRetireReplaced": func(omitted omit.Set) *world {
		w := spareWorld(omitted)
		drained, spare := w.backup(), w.nodes[3]
		w.check(w.command(Command{Action: Drain, Node: drained.Address}) == nil, "drain")
		for replicaOf(spare.Replicas, 1).Replica == 0 || !w.groups[1].has(replicaOf(spare.Replicas, 1).Replica) {
			w.step()
		}
		spare.unreachable = true
		w.run(40)
		w.check(replicaOf(drained.Replicas, 1).Present, "the drained node has lost its replica")
		w.checkBlocked("keep replica", "viewline nodes drain "+spare.Address)
		spare.unreachable = false
		w.run(40)
		w.checkConverged()
		return w
	},
	"plan.RuleOwnProblemCounts": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		w.backup().Replicas[1].Problem = "is rejecting operations: the disk is full"
		w.run(40)
		w.check(w.command(Command{Action: Stop, Node: w.nodes[0].Address}) != nil, "the group needs both other nodes")
		w.checkBlocked("the disk is full", "viewline nodes drain")
		return w
	},
	"plan.RuleFailedIsLost": func(omitted omit.Set) *world {
		w := spareWorld(omitted)
		damaged := w.backup()
		damaged.Replicas[1].Failed = true
		w.run(5)
		w.check(len(w.nodes[3].Replicas) == 0, "a failure may be transient")
		for range 5 { // /healthz fails, so its supervisor restarts it
			damaged.down = true
			w.run(5)
			damaged.down, damaged.Process = false, w.random.Uint64()
			w.run(3)
		}
		w.check(len(w.nodes[3].Replicas) > 0, "restarts keep the repair from starting")
		w.run(20)
		w.check(!replicaOf(damaged.Replicas, 1).Present, "the failed replica is not replaced")
		w.checkConverged()
		return w
	},
	"plan.RuleLearnerStalls": func(omitted omit.Set) *world {
		w := spareWorld(omitted)
		w.nodes[3].unreachable, w.backup().down = true, true
		w.run(60)
		w.checkBlocked("add a replica on "+w.nodes[3].Address, "viewline nodes remove "+w.nodes[3].Address)
		w.addNode("e")
		w.run(30)
		w.checkConverged()
		return w
	},
	"plan.RuleTargetHasCopies": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 1, "b", "c")
		lost := w.backup()
		lost.down = true
		w.run(5)
		w.check(w.command(Command{Action: Remove, Node: lost.Address}) == nil, "remove")
		w.check(w.state.Apply(state.SetGoal{Seen: w.state.Moves().Version, Adding: []uint32{2}}) == nil, "add a shard")
		w.run(20)
		w.check(w.primary.planner.Shards(w.cluster())[2].Missing != "", "a single replica may get slots")
		w.addNode("d")
		w.run(40)
		w.check(len(w.primary.planner.Shards(w.cluster())) == 0, "three replicas may not")
		return w
	},
	"plan.RuleDrainHasTargets": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 3, "b", "c", "d")
		w.check(w.command(Command{Action: Drain, Node: w.nodes[0].Address}) == nil, "the first drain is refused")
		w.check(w.command(Command{Action: Drain, Node: w.nodes[1].Address}) != nil, "the second drain has no target")
		w.run(60)
		w.checkConverged()
		return w
	},
	"plan.RulePairIsHeld":         func(omitted omit.Set) *world { return hoverAboveHalf(omitted, 1) },
	"plan.RulePairNeedsMostLoad":  func(omitted omit.Set) *world { return alternate(omitted, 1, 50, 62, 200) },
	"plan.RulePairWaits":          func(omitted omit.Set) *world { return alternate(omitted, 1, 70, 100, 50) },
	"plan.RuleChosenPrimaryStays": transferCoordinator,
	"plan.RulePrimaryNeedsRoom":   func(omitted omit.Set) *world { return spareNode(omitted, fillDisk) },
	"plan.RulePrimaryReadsFast": func(omitted omit.Set) *world {
		return spareNode(omitted, func(_ *world, n *modelNode) { n.ReadsSlowly = true })
	},
	"plan.RuleVacatedNodeStays": func(omitted omit.Set) *world {
		return spareNode(omitted, func(_ *world, n *modelNode) { n.Replicas[1].PrimaryChosen = true })
	},
	"plan.RuleGoalFitsRoom":        growByOneNode,
	"plan.RulePartFitsRoom":        fitParts,
	"plan.RuleBalanceLeavesMargin": balanceOntoASmallDisk,
	"plan.RuleTransferGains": func(omitted omit.Set) *world {
		w := grownWorld(omitted, 5, "b", "c")
		w.groups[1].Load, w.groups[2].Load = 10_000, 10_000 // a single hot shard would be paired, and never move
		w.run(400)
		before := w.transfers
		w.run(700)
		w.check(w.transfers == before, "a hot shard has moved %d more times", w.transfers-before)
		return w
	},
}

func TestEachRuleIsNeeded(t *testing.T) {
	require.Len(t, scenarios, len(rulefile.Names(t, ".")))
	for _, rule := range rulefile.Names(t, ".") {
		t.Run(fmt.Sprint(rule), func(t *testing.T) {
			require.NoError(t, scenarios[rule]("").violation)
			if omit.Enabled {
				require.Error(t, scenarios[rule](omit.Of(rule)).violation, "the scenario passes without the rule")
			}
		})
	}
}

func TestAPowerCutOfAllNodesStartsNoRepair(t *testing.T) {
	require.NoError(t, noRepair("", func(w *world, late *modelNode) {
		w.now += 3600_000
		w.newTerm()
		late.down = true
		w.run(10)
		late.down = false
	}).violation)
}

func TestADeadNodeStaysDeadInTheNextTerm(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	n := w.backup()
	health := func() Health {
		node, _ := w.state.Roster().Node(n.Node)
		return w.primary.planner.health(node, w.state.Roster().Policy)
	}
	n.down = true
	w.run(20)
	w.newTerm()
	require.Equal(t, Dead, health())
	n.down = false
	w.run(3)
	require.Equal(t, Up, health())
	w.newTerm()
	require.Equal(t, Unknown, health())
}

func TestASecondNodeGetsNothing(t *testing.T) {
	require.Empty(t, grownWorld("", 4, "b").nodes[1].Replicas)
}

func TestReplicasAndPrimariesAreSpreadEvenly(t *testing.T) {
	w := grownWorld("", 29, "b", "c", "a", "b", "c")
	w.checkConverged()
	require.NoError(t, w.violation)
	nodes, _ := w.primary.planner.Describe(w.cluster())
	for _, n := range nodes {
		require.Equal(t, 15, n.Replicas, n.Address)
		require.LessOrEqual(t, n.Primaries, 6, "at most 25 %% above the mean of 5")
	}
}

func TestADrainMovesPrimariesFirstAndTheCoordinatorLast(t *testing.T) {
	w := newWorld("", 1, 2)
	w.addNode("b")
	w.addNode("c")
	w.run(20)
	first := w.nodes[0]
	w.addNode("a").MemoryBytes = 1
	require.NoError(t, w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.Repair}}))
	w.groups[2].DataBytes = 2
	w.run(5)
	require.ErrorContains(t, w.command(Command{Action: Drain, Node: first.Address}), "shard 2 needs 3 nodes")
	w.groups[2].DataBytes = 1
	w.run(1)
	require.NoError(t, w.command(Command{Action: Drain, Node: first.Address}))
	for range 40 {
		w.step()
		require.True(t, w.groups[0].has(1) || !w.groups[1].has(1) && !w.groups[2].has(1))
		require.True(t, w.groups[1].has(1) || w.transfers == 3)
		nodes, _ := w.primary.planner.Describe(w.cluster())
		require.True(t, nodes[0].Replicas > 0 || !w.groups[0].has(1) && len(w.groups[0].voters) == 0, "it is drained only when it no longer votes")
	}
	w.checkConverged()
	require.NoError(t, w.violation)
}

func TestCommandsThatAreRefused(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	down := w.backup()
	down.down = true
	w.run(5)
	up := w.nodes[0].Address
	for want, command := range map[string]Command{
		"no node has":         {Action: Drain, Node: "nowhere:1"},
		"drain it first":      {Action: Remove, Node: up},
		"no healthy majority": {Action: Stop, Node: up},
		"at most 30 days":     {Action: Hold, Node: up, HoldMillis: 1 << 63},
		"1, 3, 5 or 7":        {Action: SetPolicy, Policy: roster.Policy{Replicas: 2}},
		"unknown mode":        {Action: SetPolicy, Policy: roster.Policy{Mode: 9}},
		"unknown action":      {Action: 99, Node: up},
	} {
		require.ErrorContains(t, w.command(command), want)
	}
	w.newTerm()
	require.ErrorIs(t, w.command(Command{Action: Hold, Node: up}), ErrNotReady)
}

func TestAnOlderReleaseAndACopiedDirectoryAreRefused(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	w.groups[1].Format = 9
	w.run(2)
	older, copied := w.addNode("d").Report, w.nodes[0].Report
	copied.Node++
	require.Contains(t, w.primary.planner.Heartbeat(w.cluster(), &Plan{}, &older).Refusal, "does not support format 9 of shard 1")
	require.Contains(t, w.primary.planner.Heartbeat(w.cluster(), &Plan{}, &copied).Refusal, "is a copy")
}

func TestARepairPassesOverANodeThatCannotCreateReplicas(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	w.addNode("d").Problem = "read-only file system"
	w.backup().down = true
	w.run(60)
	_, incomplete := w.primary.planner.Describe(w.cluster())
	require.NotEmpty(t, incomplete)
	require.Equal(t, Blocked, w.primary.plan.Steps[0].State)
	w.addNode("e")
	w.run(60)
	_, incomplete = w.primary.planner.Describe(w.cluster())
	require.Empty(t, incomplete)
	require.NoError(t, w.violation)
}

func TestAHealthyDrainBlocksNoStep(t *testing.T) {
	w := spareWorld("")
	require.NoError(t, w.command(Command{Action: Drain, Node: w.nodes[0].Address}))
	for range 40 {
		w.step()
		require.Zero(t, w.primary.plan.Count(Blocked), "%+v", w.primary.plan.Steps)
	}
	w.checkConverged()
	require.NoError(t, w.violation)
}

func TestANodeIsNotDrainedWhileANewTermAwaitsItsReport(t *testing.T) {
	w := spareWorld("")
	n := w.backup()
	n.Problem = "slow"
	require.NoError(t, w.command(Command{Action: Drain, Node: n.Address}))
	w.run(40)
	w.newTerm()
	nodes, _ := w.primary.planner.Describe(w.cluster())
	require.Equal(t, 2, nodes[slices.IndexFunc(nodes, func(s Summary) bool { return s.ID == n.Node })].Replicas)
}

func TestALearnerOnASuspectNodeHasAStep(t *testing.T) {
	w := grownWorld("", 3, "b", "c")
	n := w.addNode("d")
	n.unreachable = true
	w.run(5)
	n.down = true
	w.run(5)
	require.NotEmpty(t, n.Replicas)
	require.Len(t, w.primary.plan.Steps, len(n.Replicas), "a wait for the plan would end")
}

func TestANodeThatCannotDeleteItsFailedReplicasCanBeRemoved(t *testing.T) {
	w := spareWorld("")
	n := w.backup()
	n.Problem, n.Replicas[0].Failed, n.Replicas[1].Failed = "file too large", true, true
	w.run(80)
	w.checkBlocked("file too large", "viewline nodes remove "+n.Address)
	require.NoError(t, w.command(Command{Action: Remove, Node: n.Address}))
	w.run(5)
	w.checkConverged()
	require.NoError(t, w.violation)
}

func TestProblemsAndMissingReportsDoNotReleaseTheThrottle(t *testing.T) {
	w := newWorld("", 1, 64)
	for _, zone := range []string{"b", "c"} { // a group needs both, so the throttle of either would hold it back
		w.addNode(zone).Problem = "timeout"
	}
	for range 20 {
		w.step()
		for id, g := range w.groups {
			g.slow = len(w.state.Roster().AssignmentsOf(id)) > 1 && w.now > 10_000
		}
	}
	require.Equal(t, 65+2*copyBytesMax/copyBytesMin, w.assigned)
}

func TestALargeCopyGetsMoreTime(t *testing.T) {
	w := spareWorld("")
	w.groups[1].DataBytes = 1 << 30
	source := w.backup()
	w.nodes[3].unreachable = true
	require.NoError(t, w.command(Command{Action: Drain, Node: source.Address}))
	blocked := func() bool {
		return slices.ContainsFunc(w.primary.plan.Steps, func(step Step) bool {
			return step.Group == 1 && step.State == Blocked
		})
	}
	w.run(300)
	require.False(t, blocked())
	w.run(300)
	require.True(t, blocked())
}

// BenchmarkNext measures a plan, which the coordinator's primary makes within its event loop.
func BenchmarkNext(b *testing.B) {
	zones := make([]string, 47)
	for i := range zones {
		zones[i] = fmt.Sprint(i % 3)
	}
	w := grownWorld("", 256, zones...)
	for b.Loop() {
		w.primary.planner.Next(w.cluster())
	}
}
