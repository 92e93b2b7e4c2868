package server

import (
	"cmp"
	"math"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/rows"
)

// WithSmallHistory keeps the extra history small. It is for a node inside another program, which needs the free memory.
func WithSmallHistory(options NodeOptions) NodeOptions {
	options.smallHistory = true
	return options
}

func (r *localReplica) keepsExtraHistory() bool {
	isTuned := r.options.Tuning.VersionHorizonLag != 0 && !r.options.test.extraHistory
	return r.config.History == config.HistoryAuto && !isTuned
}

// extraHistoryBytesMax implements shardserver.Options.ExtraHistoryBytesMax.
func (r *localReplica) extraHistoryBytesMax() int64 {
	if r.node.options.smallHistory {
		return rows.ExtraBytesSmall
	}
	return cmp.Or(r.othersHistoryRoom.Load(), math.MaxInt64)
}

// leastHistoryRoom returns the extra history for which all other members have memory. They must keep what the primary
// keeps, and cannot spill it.
func (r *watchedReplica) leastHistoryRoom() int64 {
	least := int64(math.MaxInt64)
	for _, report := range r.reports {
		if used, limit := counters.ShardMemory(report.status.GetCounters()); limit > 0 {
			least = min(least, (int64(limit)-int64(used))/rows.ExtraMemoryShare)
		}
	}
	return max(least, rows.ExtraBytesSmall) // a member that is briefly full must not erase a small history
}
