package budget

import (
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/health/counters"
)

// residence says where a shard keeps its data, and whether a smaller share can change that.
type residence int

const (
	// pinned data stay in memory, whatever the share.
	pinned residence = iota
	// loading is a replica that has no state yet, and may receive a checkpoint of any size.
	loading
	// spillable data move to disk when they reach 7/8 of the share.
	spillable
	// spilling data are being written to disk, and are still in memory.
	spilling
	spilled
)

// memoryUse is a shard's input to divideMemory.
type memoryUse struct {
	data      int64 // live data in memory
	residence residence
}

func memoryUseOf(setting config.Size, shard counters.Shard) memoryUse {
	use := memoryUse{data: int64(shard.DataBytes)}
	switch {
	case setting != config.MemoryAuto:
	case shard.Spilled:
		use.residence = spilled
	case shard.Spilling:
		use.residence = spilling
	case shard.Term == 0:
		use.residence = loading
	case shard.CanSpill && !shard.DiskFull:
		use.residence = spillable
	}
	return use
}

// divideMemory gives each shard what it needs, and an equal part of the rest of the budget. With equal parts of the
// whole, a new, empty shard would push a large one over its limit. A shard in memory needs its live data, and a spilled
// one half of an equal part. Data beyond the budget lower the shares in proportion.
//
// When the needs reach 7/8 of the budget, only the largest spillable shard gets a share at which it spills.
func divideMemory(budget int64, uses []memoryUse) (shares []int64) {
	count := max(int64(len(uses)), 1)
	spilledNeed := budget / count / 2
	var resident, needed, largest int64
	victim := -1
	for i, use := range uses {
		if use.residence != spilled {
			resident += use.data
		}
		if use.residence >= spilling {
			needed += spilledNeed
		} else {
			needed += use.data
		}
		if use.residence == spillable && use.data > largest {
			victim, largest = i, use.data
		}
	}
	part, untilSpill := max(budget-needed, 0)/count, max(budget-budget/8-needed, 0)
	for i, use := range uses {
		var share int64
		switch growth := max(untilSpill, budget/8) / count; {
		case use.residence == loading:
			share = budget
		case use.residence == spilled:
			share = spilledNeed + part
		case resident > budget && (use.residence != spillable || i == victim):
			share = int64(float64(use.data) / float64(resident) * float64(budget))
		case i == victim:
			share = shareThatSpillsAt(use.data + min(growth, untilSpill))
		case use.residence == spillable:
			share = shareThatSpillsAt(use.data + growth)
		default:
			share = use.data + min(part, (budget-resident)/count)
		}
		shares = append(shares, min(max(share, 1), budget)) // 0 is no limit
	}
	return shares
}

func shareThatSpillsAt(data int64) int64 { return data + data/7 }
