package plan

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// rivalOf returns a function that sends the heartbeat of another process with a node's identity.
func rivalOf(w *world, n *modelNode) func() Response {
	report := n.Report
	report.Process, report.Address = report.Process+1, "elsewhere:1"
	return func() Response { return w.primary.planner.Heartbeat(w.cluster(), w.primary.plan, &report) }
}

func TestACopyIsRefusedOnceItsOriginalIsHeardBesideIt(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	heartbeat := rivalOf(w, w.nodes[2])
	w.newTerm()
	require.Zero(t, heartbeat().Change.Nodes, "the new primary has not heard the original yet")
	w.run(2)
	for range 3 {
		require.NotEmpty(t, heartbeat().Pending, "the original's heartbeats may have been delayed")
		w.run(1)
	}
	w.run(2)
	require.True(t, heartbeat().Copy)
}

func TestAStoppedNodeIsRegisteredAtItsNewAddress(t *testing.T) {
	w := grownWorld("", 1, "b", "c")
	heartbeat := rivalOf(w, w.nodes[2])
	w.nodes[2].down = true
	require.Zero(t, heartbeat().Change.Nodes)
	w.run(5)
	require.Equal(t, "elsewhere:1", heartbeat().Change.Nodes[0].Address)
}
