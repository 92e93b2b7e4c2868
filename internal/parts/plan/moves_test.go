package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// move restarts a node at an address, and returns the report of the directory that stays behind.
func (w *world) move(n *modelNode, address string) (left Report) {
	left = n.Report
	left.Replicas, left.Process = slices.Clone(left.Replicas), n.Process+1
	n.Address, n.Process, n.History = address, w.random.Uint64(), n.History.Start(address)
	return left
}

// checkRefused starts a directory that a move has left behind, and checks that the coordinator ends it for good.
func (w *world) checkRefused(left Report) {
	response := w.primary.planner.Heartbeat(w.cluster(), w.primary.plan, &left)
	w.check(response.Copy && response.Change.Empty(), "the directory left at %s, with %+v, gets %+v",
		left.Address, left.History, response)
}

// simulateMoves moves one node among a few addresses. Moves are interrupted at any point, while messages are delayed
// and replaced primaries answer. The world checks that the current directory is never refused.
func simulateMoves(omitted omit.Set, seed uint64) *world {
	w := newWorld(omitted, seed, 1)
	w.addNode("b")
	n := w.addNode("c")
	w.run(20)
	w.setPolicy(roster.Policy{Mode: roster.Off})
	elsewhere := func() string {
		addresses := slices.DeleteFunc([]string{"n2:1", "x:1", "y:1"}, func(a string) bool { return a == n.Address })
		return addresses[w.random.IntN(len(addresses))]
	}
	var leftovers []Report
	w.lossy = true
	for range 150 {
		switch w.step(); w.random.IntN(12) {
		case 0, 1:
			leftovers = append(leftovers, w.move(n, elsewhere()))
		case 2:
			n.cut = !n.cut
		case 3:
			w.newTerm()
		}
	}
	w.lossy, n.cut = false, false
	w.run(60) // longer than any delay
	// Each of these moves completes. All but the first return to a former address.
	for _, address := range []string{"z:1", elsewhere(), "z:1", elsewhere()} {
		left := w.move(n, address)
		w.run(30)
		node, _ := w.state.Roster().Node(n.Node)
		w.check(node.Address == address, "the node is still at %s", node.Address)
		n.down = true
		w.run(30)
		for _, earlier := range append(leftovers, left) {
			w.checkRefused(earlier)
		}
		leftovers, n.down = nil, false
	}
	return w
}

func TestSimulatedMoves(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	search.Run(t, search.Sample(0, testutil.Size[uint64](50, 500)), func(t *testing.T, seed uint64) {
		require.NoError(t, simulateMoves("", seed).violation)
	})
}
