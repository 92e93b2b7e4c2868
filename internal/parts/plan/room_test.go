package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/plan/balance"
)

const modelDiskBytes = 100 << 30

// filledWorld returns three nodes whose shards have some GiB in memory together. At 47, the disks are nearly full.
func filledWorld(omitted omit.Set, shards int, gib uint64) *world {
	w := grownWorld(omitted, shards, "b", "c")
	for id := 1; id <= shards; id++ {
		g := w.groups[uint32(id)]
		g.DataBytes = gib << 30 / uint64(shards)
		g.LogicalBytes = g.DataBytes
	}
	w.join(0)
	return w
}

// join adds nodes, and lets the replicas spread while the free space follows them.
func (w *world) join(count int) {
	for range count {
		w.addNode(fmt.Sprint(len(w.nodes)))
	}
	for range 100 {
		for _, n := range w.nodes {
			var bytes uint64
			for _, r := range n.Replicas {
				bytes += uint64(rank(r.Present)) * w.groups[r.Group].DataBytes
			}
			claims := diskspace.Claims{CheckpointBytes: bytes}
			needed := bytes + diskspace.ThresholdsOf(modelDiskBytes, claims, false).Full
			n.DiskBytes = modelDiskBytes
			n.DiskFreeBytes = modelDiskBytes - min(needed, modelDiskBytes)
		}
		w.step()
	}
}

func (w *world) nextAutoStep() balance.Decision {
	c := w.primary.planner.ForBalancing(w.cluster(), w.primary.plan)
	c.NextShard = w.state.NextShard()
	return balance.NewAuto(balance.Tuning{}, time.Unix(0, 0)).Next(c, time.Unix(3600, 0))
}

func growByOneNode(omitted omit.Set) *world {
	w := filledWorld(omitted, 1, 40)
	w.join(1)
	step := w.nextAutoStep()
	w.check(step.Blocked && strings.Contains(step.Detail, "add 2 more nodes"), "the step is %q", step.Detail)
	return w
}

// fitParts moves slots of 1 GiB, each of which needs 2.25 of the 14.7 GiB that the nodes have to spare.
func fitParts(omitted omit.Set) *world {
	w := filledWorld(omitted, 2, 40)
	small := slices.Repeat([]float64{0.05}, 8)
	for name, c := range map[string]struct {
		shares  []float64
		waited  uint64
		slots   int
		refused bool
	}{
		"ample room":           {small[:1], 0, 1, false},
		"outdated reports":     {small, 0, 0, false},
		"half of the room":     {small, reportMillis, 3, false},
		"a large range":        {[]float64{0.3, 0.01}, reportMillis, 1, false},
		"room may yet be made": {[]float64{0.4}, reportMillis, 0, false},
		"it was not":           {[]float64{0.4}, roomMillis, 0, true},
	} {
		slots, err := w.primary.planner.FitPart(w.cluster(), Part{1, 2, c.shares, c.waited})
		w.check(slots == c.slots && (err != nil) == c.refused, "%s: %d slots, and the error %v", name, slots, err)
	}
	return w
}

// balanceOntoASmallDisk adds a node that has room for two checkpoints of a shard, but not for any write after that.
func balanceOntoASmallDisk(omitted omit.Set) *world {
	w := filledWorld(omitted, 2, 20)
	n := w.addNode("d")
	n.DiskBytes = 21 << 30
	n.DiskFreeBytes = n.DiskBytes
	w.run(20)
	w.check(!n.replicaOf(1).Present && !n.replicaOf(2).Present, "the node has got a shard")
	return w
}

func TestOneNodeHelpsWhileTheDisksHaveRoom(t *testing.T) {
	w := filledWorld("", 1, 33)
	w.join(1)
	step := w.nextAutoStep()
	require.NotNil(t, step.Problem, step.Detail)
	require.Len(t, step.Adding, 3)
}

func TestTheNodesThatARefusalAsksForAreEnough(t *testing.T) {
	refusals := 0
	for shards := 1; shards <= 3; shards++ {
		for added := 1; added <= 2; added++ {
			w := filledWorld("", shards, 47)
			w.join(added)
			if _, advice, refused := strings.Cut(w.nextAutoStep().Detail, "or add "); refused {
				refusals++
				w.join(int(advice[0] - '0'))
			}
			step := w.nextAutoStep()
			require.False(t, step.Blocked, "%d shards, %d nodes: %s", shards, len(w.nodes), step.Detail)
		}
	}
	require.GreaterOrEqual(t, refusals, 2)
}
