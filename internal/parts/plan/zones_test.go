package plan

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestZonesThatGroupsDependOn(t *testing.T) {
	w := grownWorld("", 1, "b", "c", "a")
	dependents := func() map[string]int { return w.primary.planner.ZoneDependents(w.cluster()) }
	require.Equal(t, map[string]int{"a": 0, "b": 0, "c": 0}, dependents())

	w.nodes[2].down = true
	w.run(5)
	require.Equal(t, map[string]int{"a": 2, "b": 2, "c": 0}, dependents())

	w.nodes[2].down = false
	w.run(5)
	require.NoError(t, w.command(Command{Action: Drain, Node: w.nodes[2].Address}))
	w.run(60)
	w.newTerm()
	require.Equal(t, map[string]int{"a": 2, "b": 0, "c": 0}, dependents())
}

func TestDefaultZonesAreNotReported(t *testing.T) {
	w := newWorld("", 1, 1)
	w.nodes[0].Zone = "n0"
	w.addNode("::1").Address = "[::1]:7001"
	w.run(5)
	require.Len(t, w.state.Roster().Nodes, 2)
	require.Nil(t, w.primary.planner.ZoneDependents(w.cluster()))
}

func TestANodeWithoutAZoneCountsInEveryZone(t *testing.T) {
	w := grownWorld("", 1, "b", "n2")
	require.False(t, IsExplicitZone(w.nodes[2].Address, w.nodes[2].Zone))
	require.Equal(t, map[string]int{"a": 2, "b": 2}, w.primary.planner.ZoneDependents(w.cluster()))
}
