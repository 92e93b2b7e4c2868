package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// growTo adds nodes, which take the zones in turn.
func (w *world) growTo(nodes, zones int) {
	for len(w.nodes) < nodes {
		w.addNode(string(rune('a' + len(w.nodes)%zones)))
	}
}

func (w *world) addShards(t *testing.T, count int) {
	t.Helper()
	goal := state.SetGoal{Seen: w.state.Moves().Version}
	for i := range uint32(count) {
		goal.Adding = append(goal.Adding, w.state.NextShard()+i)
	}
	require.NoError(t, w.state.Apply(goal))
}

// settle runs until the plan stays empty, and returns how many replicas of shards were created. Shards are so large
// that a node receives one at a time.
func (w *world) settle(t *testing.T, failovers bool) (copies int) {
	t.Helper()
	created := func() (count int) {
		for replica := range w.created {
			count += rank(replica[0] != coordinatorGroup)
		}
		return count
	}
	before, deadline := created(), w.now+1000*tickMillis
	for calm := 0; calm < 12; calm++ {
		for id, g := range w.groups {
			g.DataBytes = uint64(min(id, 1)) * copyBytesMax
		}
		w.step()
		if w.primary.plan.Count(Running) > 0 {
			calm = 0
		}
		if failovers && calm == 0 && w.random.IntN(5) == 0 {
			w.newTerm()
		}
		require.Less(t, w.now, deadline, "the plan does not end")
	}
	require.NoError(t, w.violation)
	return created() - before
}

// shardCounts returns the number of shards on each node.
func (w *world) shardCounts() []int {
	counts := make([]int, len(w.nodes))
	for i, n := range w.nodes {
		for _, r := range n.Replicas {
			counts[i] += rank(r.Present && r.Group != coordinatorGroup)
		}
	}
	return counts
}

func (w *world) requireEven(t *testing.T, zones int) {
	t.Helper()
	counts := w.shardCounts()
	for i := range counts {
		for j := i % zones; j < i; j += zones {
			require.InDelta(t, counts[i], counts[j], 1, "shards on each node: %v", counts)
		}
	}
}

// settleEvenly returns the copies that were made, and how many of them the resulting placement did not need.
func (w *world) settleEvenly(t *testing.T, zones int, failovers bool) (copies, wasted int) {
	t.Helper()
	before := w.shardCounts()
	copies = w.settle(t, failovers)
	w.requireEven(t, zones)
	wasted = copies
	for i, count := range w.shardCounts() {
		wasted -= max(0, count-before[i])
	}
	return copies, wasted
}

func TestEveryNodeGetsItsShareOfShards(t *testing.T) {
	for _, size := range []struct{ nodes, shards int }{{6, 2}, {9, 3}, {9, 9}} {
		for seed := range uint64(4) {
			w, zones := newWorld("", seed, 1), 1+2*int(seed%2)
			w.growTo(3, zones)
			w.settle(t, false)
			w.growTo(size.nodes, zones)
			require.Zero(t, w.settle(t, seed >= 2), "moving the only shard gains nothing")
			w.addShards(t, size.shards-1)
			w.settle(t, seed >= 2)
			require.Equal(t, slices.Repeat([]int{3 * size.shards / size.nodes}, size.nodes), w.shardCounts())
		}
	}
}

func TestGrowthEndsEvenAndWastesFewCopies(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	var copies, wasted int
	for seed := range testutil.Size[uint64](22, 66) {
		w, zones := newWorld("", seed, 1+int(seed%11)), 1+2*int(seed%2)
		w.growTo(3+w.random.IntN(3), zones)
		w.settle(t, false)
		for phase := range 3 {
			if phase == 1 {
				w.addShards(t, 1+w.random.IntN(8))
			} else {
				w.growTo(len(w.nodes)+1+w.random.IntN(5), zones)
			}
			made, needless := w.settleEvenly(t, zones, seed%3 == 0)
			copies, wasted = copies+made, wasted+needless
		}
	}
	t.Logf("%d of %d copies were wasted", wasted, copies)
	require.LessOrEqual(t, wasted, copies/100)
}

// inheritedWorld returns a cluster with the given nodes for each group, in the roster that release 1.1.0 would have.
func inheritedWorld(t *testing.T, nodes int, holders ...[]int) *world {
	t.Helper()
	w := newWorld("", 1, len(holders)-1)
	w.nodes[0].InitialPolicy.Mode = roster.Off
	w.growTo(nodes, 1)
	w.run(5)
	change := roster.Change{Seen: w.state.Roster().Version}
	for id, indexes := range holders {
		g := w.groups[uint32(id)]
		g.Epoch, g.Members = 1, g.Members[:rank(indexes[0] == 0)]
		for _, i := range indexes[len(g.Members):] {
			g.LargestReplica++
			n := w.nodes[i]
			a := roster.Assignment{Group: uint32(id), Replica: g.LargestReplica, Node: n.Node}
			a.Incarnation = 2 + uint64(n.Node>>3)
			w.create(n, a)
			change.Assign = append(change.Assign, a)
			g.Members = append(g.Members, Member{Replica: a.Replica, Incarnation: a.Incarnation, Address: n.Address})
		}
	}
	w.propose(change)
	w.run(5)
	require.NoError(t, w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.On}}))
	return w
}

func TestAnInheritedPlacementStaysUntilTheClusterChanges(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a node":  func(w *world) { w.addNode("a") },
		"a shard": func(w *world) { w.addShards(t, 1) },
	} {
		w := inheritedWorld(t, 6, []int{3, 4, 5}, []int{0, 1, 2}, []int{0, 1, 2})
		require.Zero(t, w.settle(t, false), name)
		for _, n := range w.nodes { // a rolling restart
			n.down = true
			w.run(5)
			n.down, n.Process = false, n.Process+1
			w.newTerm()
			require.Zero(t, w.settle(t, false), name)
		}
		change(w)
		w.settleEvenly(t, 1, true)
	}
}

func TestANodeThatCannotGiveDoesNotStopBalancing(t *testing.T) {
	stuck, free := []int{0, 1, 2}, []int{3, 4, 5}
	w := inheritedWorld(t, 6, free, stuck, stuck, stuck, free, free)
	for id := range uint32(3) {
		w.groups[1+id].TableBytes = 1 << 40
	}
	w.addShards(t, 1)
	require.NoError(t, w.removeShard(6), "it never reports")
	w.run(2)
	small := w.addNode("a")
	small.DiskBytes, small.DiskFreeBytes = 1<<34, 1<<34
	w.settle(t, false)
	require.Equal(t, 1, w.shardCounts()[6])
}

func TestOnlyARepairTakesAFullerNodeToAvoidAWait(t *testing.T) {
	g := &group{Group: roster.Group{ID: 1}, report: &GroupReport{}, primary: &host{}}
	busy, fuller := &seat{host: &host{replicas: 1, copyBytes: copyBytesMax}}, &seat{host: &host{replicas: 2}}
	for _, lost := range []bool{false, true} {
		leaving := &seat{host: &host{}, lost: lost}
		waiting := option{joining: busy, leaving: leaving}.cost(g, 0)
		starting := option{joining: fuller, leaving: leaving}.cost(g, 0)
		require.Equal(t, lost, slices.Compare(starting[:], waiting[:]) < 0)
	}
}
