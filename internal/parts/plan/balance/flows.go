package balance

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
)

// Flow is the part of a goal that moves from one shard to another. Share is a fraction of the source's data.
type Flow struct {
	Source, Target uint32
	Share          float64
}

// SlotShares returns the fraction of its shard's data that each slot has, given the walks of some shards. Without a
// walk, only the slots of plain hashing are known to be equal, and others count as empty.
func (l *Layout) SlotShares(walks map[uint32]*Walk) (shares [placement.SlotCount]float64) {
	sums := map[uint32]float64{}
	for slot, owner := range l.Slots {
		if walk := walks[owner]; walk != nil {
			shares[slot] = float64(walk.SlotBytes[slot])
		} else if l.Plan.ByHash() {
			shares[slot] = 1
		}
		sums[owner] += shares[slot]
	}
	for slot, owner := range l.Slots {
		shares[slot] /= max(sums[owner], 1)
	}
	return shares
}

// FlowsTo returns the flows of a goal, with the sizes of SlotShares.
func (l *Layout) FlowsTo(goal *[placement.SlotCount]uint32, walks map[uint32]*Walk) (flows []Flow) {
	for slot, share := range l.SlotShares(walks) {
		if l.Slots[slot] != goal[slot] {
			flows = append(flows, Flow{Source: l.Slots[slot], Target: goal[slot], Share: share})
		}
	}
	return flows
}

// evenFlows estimates, without a walk, the flows that give all shards the mean bytes. As in Solve, a shard near the
// mean takes nothing.
func evenFlows(shards []Shard) (flows []Flow) {
	var mean float64
	for _, shard := range shards {
		mean += shard.Total[Bytes] / float64(len(shards))
	}
	sources := slices.DeleteFunc(slices.Clone(shards), func(s Shard) bool { return s.Total[Bytes] <= mean })
	var given float64 // by the first source
	for _, target := range shards {
		lacking := mean - target.Total[Bytes]
		if lacking < rangeMin*mean {
			continue
		}
		for lacking > 0 && len(sources) > 0 {
			size := sources[0].Total[Bytes]
			excess := size - mean - given
			moved := min(lacking, excess)
			flows = append(flows, Flow{Source: sources[0].ID, Target: target.ID, Share: moved / size})
			lacking -= moved
			given += moved
			if moved == excess {
				sources = sources[1:]
				given = 0
			}
		}
	}
	return flows
}
