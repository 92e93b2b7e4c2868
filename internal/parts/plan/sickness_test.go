package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/health"
)

const hungDisk = "has a disk that does not respond: a write of the log has been pending for "

func (n *modelNode) hang() {
	for i := range n.Replicas {
		n.Replicas[i].Failed, n.Replicas[i].Problem = true, fmt.Sprintf("%s%d s", hungDisk, 12+i)
		n.Replicas[i].Cause = health.DiskStalled
	}
}

func (w *world) problemOf(n *modelNode) string {
	nodes, _ := w.primary.planner.Describe(w.cluster())
	return nodes[slices.IndexFunc(nodes, func(s Summary) bool { return s.ID == n.Node })].Problem
}

func (w *world) requireNoDrasticAdvice(t *testing.T) {
	t.Helper()
	require.NoError(t, w.violation)
	require.NotRegexp(t, "nodes remove|force|restore|delete", fmt.Sprint(w.primary.plan.Steps))
}

func TestThePlanTheNodesAndARefusalNameASickNode(t *testing.T) {
	for cause, fault := range map[string]func(*modelNode){
		hungDisk + "12 s": (*modelNode).hang,
		"has a slow disk: 500 ms": func(n *modelNode) {
			n.Replicas[0].Cause, n.Replicas[0].Problem = health.DiskSlow, "has a slow disk: 500 ms"
		},
		"cannot reach the coordinator": func(n *modelNode) { n.cut = true },
	} {
		t.Run(cause, func(t *testing.T) {
			w := grownWorld("", 1, "b", "c")
			n := w.backup()
			fault(n)
			w.run(6)
			w.checkBlocked(n.Address+" "+cause, "resumes by itself")
			w.requireNoDrasticAdvice(t)
			require.True(t, strings.HasPrefix(w.problemOf(n), cause), w.problemOf(n))
			require.NotContains(t, w.problemOf(n), "also", "equal problems are merged")
			require.ErrorContains(t, w.command(Command{Action: Stop, Node: w.nodes[0].Address}), n.Address+" "+cause)
			require.NoError(t, w.command(Command{Action: Stop, Node: n.Address, DryRun: true}))
		})
	}
}

func TestACrashedNodeIsNotCalledCutOff(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	n := w.backup()
	n.down = true
	for range 8 {
		w.step()
		require.Empty(t, w.problemOf(n))
	}
}

func TestAMajorityOfHungOrFailedDisksHasLostNoData(t *testing.T) {
	for cause, fault := range map[string]func(*modelNode){
		hungDisk:      (*modelNode).hang,
		"has stopped": func(n *modelNode) { n.Replicas[1].Failed = true },
	} {
		w := grownWorld("", 1, "b", "c")
		fault(w.nodes[1])
		fault(w.nodes[2])
		w.run(60)
		w.checkBlocked(w.nodes[2].Address+" "+cause, "repair the disks")
		w.requireNoDrasticAdvice(t)
	}
}

func TestAMajorityOfDamagedReplicasNeedsARestore(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	for _, n := range w.nodes[1:] {
		n.Replicas[1].Failed, n.Replicas[1].Damaged = true, true
	}
	w.run(10)
	w.checkBlocked("lost its majority", "viewline restore")
	require.NoError(t, w.violation)
}

func TestAReplicaWhoseDiskStaysHungIsRebuilt(t *testing.T) {
	w := spareWorld("")
	n := w.backup()
	n.hang()
	w.run(5)
	require.Empty(t, w.nodes[3].Replicas)
	w.run(40)
	require.False(t, w.groups[1].has(n.Replicas[1].Replica))
	require.NoError(t, w.violation)
}

func TestThePlanNamesBothEndsOfABrokenLink(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	n := w.backup()
	n.Replicas[1].Cause, n.Replicas[1].Problem = health.PrimaryUnheard, "has not heard from its primary for 6 s"
	w.run(2)
	w.checkBlocked(n.Address+" does not hear its primary on "+w.holder(1, w.groups[1].primary).Address, "network")
	w.requireNoDrasticAdvice(t)
}
