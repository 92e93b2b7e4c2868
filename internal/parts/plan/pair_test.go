package plan

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func (w *world) primaryNode(group uint32) *modelNode { return w.holder(group, w.groups[group].primary) }

func (w *world) isPaired(shard uint32) bool { return w.primaryNode(0) == w.primaryNode(shard) }

// runTerms is run with a new planner, which remembers nothing, whenever the coordinator's primary has changed.
func (w *world) runTerms(seconds int) {
	for range seconds {
		view := w.groups[0].View
		if w.step(); w.groups[0].View != view {
			w.newTerm()
		}
	}
}

// share gives a shard a percentage of a load, and divides the rest among the others. The coordinator has a tenth more.
func (w *world) share(shard uint32, percent int) {
	const total = 100_000
	for _, g := range w.groups {
		g.Load = uint64(total * (100 - percent) / 100 / max(len(w.groups)-2, 1))
	}
	w.groups[shard].Load, w.groups[0].Load = uint64(total*percent/100), total/10
}

// separate hands the coordinator's primary to a node other than that of shard 1. It returns the former node's replica.
func (w *world) separate() *Replica {
	g, former := w.groups[0], w.primaryNode(0)
	for _, m := range g.Members {
		if n := w.holder(0, m.Replica); n != former && n != w.primaryNode(1) {
			g.primary = m.Replica
		}
	}
	g.View++
	w.newTerm()
	return &former.Replicas[0]
}

// drawWorld returns a cluster of three nodes and two to five shards.
func drawWorld(omitted omit.Set, seed uint64) (*world, *rand.Rand) {
	random := rand.New(rand.NewPCG(seed, 2))
	return grownWorld(omitted, 2+random.IntN(4), "b", "c"), random
}

// hoverAboveHalf checks that a pair stays where it is while its shard's load hovers around two thirds.
func hoverAboveHalf(omitted omit.Set, seed uint64) *world {
	w, random := drawWorld(omitted, seed)
	w.share(1, 70)
	w.runTerms(400)
	w.check(w.isPaired(1), "the primaries are apart")
	views := w.groups[0].View + w.groups[1].View
	for range 12 {
		w.share(1, 57+random.IntN(20))
		w.runTerms(1 + random.IntN(150))
	}
	w.check(w.groups[0].View+w.groups[1].View == views, "the pair has moved")
	return w
}

// alternate lets two shards on different nodes take turns at a share of the load, and checks that no primary moves.
func alternate(omitted omit.Set, seed uint64, percentMin, percentMax, secondsMax int) *world {
	w, random := grownWorld(omitted, 2, "b", "c"), rand.New(rand.NewPCG(seed, 2))
	w.share(1, 50)
	w.runTerms(400)
	before := w.transfers
	for turn := range uint32(12) {
		w.share(1+turn%2, percentMin+random.IntN(percentMax-percentMin))
		w.runTerms(1 + random.IntN(secondsMax))
	}
	w.check(w.transfers == before, "%d primaries have moved", w.transfers-before)
	return w
}

func transferCoordinator(omitted omit.Set) *world {
	w := grownWorld(omitted, 1, "b", "c")
	w.check(w.isPaired(1), "the only shard is not beside the coordinator")
	former := w.separate()
	former.PrimaryChosen = true
	w.runTerms(400)
	w.check(!w.isPaired(1), "the planner has undone the operator's transfer")
	former.PrimaryChosen = false
	w.runTerms(70)
	w.check(w.isPaired(1), "the primaries are still apart")
	return w
}

func TestAVaryingLoadMovesNoPair(t *testing.T) {
	for seed := range testutil.Size[uint64](2, 12) {
		require.NoError(t, hoverAboveHalf("", seed).violation, "seed %d", seed)
		require.NoError(t, alternate("", seed, 50, 62, 200).violation, "small shifts, seed %d", seed)
		require.NoError(t, alternate("", seed, 70, 100, 50).violation, "short bursts, seed %d", seed)
	}
}

// After each lasting shift of the load, the two primaries meet if their groups share a node, and all come to rest.
func TestThePairFollowsTheLoad(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for seed := range testutil.Size[uint64](2, 12) {
		random := rand.New(rand.NewPCG(seed, 3))
		shards := 1 + random.IntN(5)
		w := grownWorld("", shards, []string{"b", "c", "d", "e"}[:2+random.IntN(3)]...)
		for range 3 {
			shard, before := uint32(1+random.IntN(shards)), w.groups[0].View
			w.share(shard, 70+random.IntN(30))
			w.runTerms(800)
			require.True(t, w.isPaired(shard), "seed %d", seed)
			require.LessOrEqual(t, w.groups[0].View-before, uint64(1), "seed %d", seed)
			transfers := w.transfers
			w.runTerms(400)
			require.Equal(t, transfers, w.transfers, "seed %d", seed)
		}
		require.NoError(t, w.violation)
	}
}

func TestHealthAndOperatorsComeBeforeThePair(t *testing.T) {
	for name, obstruct := range map[string]func(*world, *modelNode){
		"a sick replica": func(_ *world, n *modelNode) {
			n.Replicas[0].Cause, n.Replicas[0].Problem = health.DiskSlow, "has a slow disk: 500 ms"
		},
		"a full disk": func(_ *world, n *modelNode) { n.DiskBytes = 1 << 30 },
		"no balancing": func(w *world, _ *modelNode) {
			w.check(w.command(Command{Action: SetPolicy, Policy: roster.Policy{Mode: roster.Repair}}) == nil, "policy")
		},
	} {
		w := grownWorld("", 1, "b", "c")
		obstruct(w, w.primaryNode(1))
		w.separate()
		view := w.groups[0].View
		w.runTerms(400)
		require.Equal(t, view, w.groups[0].View, name)
		require.NoError(t, w.violation, name)
	}
}
