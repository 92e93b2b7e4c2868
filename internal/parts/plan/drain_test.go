package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/roster"
)

func TestSeveralNodesDrainTogetherOrNotAtAll(t *testing.T) {
	const six = "n0:1,n1:1,n2:1,n3:1,n4:1,n5:1"
	w := newWorld("", 1, 9)
	w.growTo(9, 1)
	w.settle(t, false)
	anyDraining := func() bool {
		return slices.ContainsFunc(w.state.Roster().Nodes, func(n roster.Node) bool { return n.Draining })
	}
	require.ErrorContains(t, w.command(Command{Action: Drain, Node: six + ",n6:1"}), "needs 3 nodes")
	require.ErrorContains(t, w.command(Command{Action: Drain, Node: six + ",typo"}), `address "typo"`)
	require.False(t, anyDraining())

	require.NoError(t, w.command(Command{Action: Drain, Node: six + ",n0:1"}))
	require.Equal(t, 18, w.settle(t, false))
	require.Equal(t, []int{0, 0, 0, 0, 0, 0, 9, 9, 9}, w.shardCounts())
	require.NoError(t, w.command(Command{Action: CancelDrain, Node: six}))
	require.False(t, anyDraining())
}
