package server

import (
	"context"
	"math"
	"os"
	"runtime/debug"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/budget"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/shardserver"
)

// WithMemoryBudget replaces the budget of MemoryAuto, so that the tests of other packages can spill small shards.
// They would not spill on a machine whose disk is nearly full, so the free space is replaced too.
func WithMemoryBudget(options NodeOptions, bytes int64) NodeOptions {
	options.test.memoryBudget = bytes
	options.test.diskSpace = roomyDisk{}
	return options
}

// roomyDisk is an empty disk of 1 TiB.
type roomyDisk struct{}

// Measure implements replication.DiskMeter.
func (roomyDisk) Measure(string) (free, total uint64, known bool) { return 1 << 40, 1 << 40, true }

// memoryMax returns the shard's memory limit, or 0 for none, given its share of the budget. During a restore it has a margin,
// because the shard that was backed up may have exceeded its limit by the reserve for transactions that delete a key.
func (r *localReplica) memoryMax(share int64) int64 {
	limit := int64(r.config.Memory)
	if r.config.Memory == config.MemoryAuto {
		limit = share
	}
	if limit > 0 && datadir.IsRestoring(r.data.Probable()) {
		return max(limit, limit+limit/16+8<<20) // without overflow
	}
	return limit
}

// backendMemory returns the backend's part of the replica's bounds.
func (r *localReplica) backendMemory() backend.Memory {
	bounds := r.memory.Bounds()
	return backend.Memory{LogBytes: int(min(bounds.Log, math.MaxInt)), QueueBytes: int(min(bounds.Queue, math.MaxInt))}
}

// memoryForClients returns the memory from which the limits on clients follow, or 0. The tiny budgets with which tests
// spill small shards would admit hardly any client, so those nodes count as a small machine.
func (n *RunningNode) memoryForClients() int64 {
	const tinyBudget, smallMachine = 4 << 20, 128 << 20
	if bytes := n.options.test.memoryBudget; bytes > 0 && bytes <= tinyBudget {
		return smallMachine
	}
	return n.memory.Limit()
}

// shareMemory measures the memory, and sets every limit that depends on it.
func (n *RunningNode) shareMemory() {
	n.memory.Measure()
	n.rpc.SetMemory(n.memoryForClients())
	n.memory.WarnOfTooManyShards(n.options.Logger)
	var shards []budget.OpenShard
	for _, r := range n.local() {
		hosted := r.hosted.Load()
		if hosted == nil {
			continue
		}
		if shard, ok := hosted.History.(*shardserver.Server); ok {
			shards = append(shards, budget.OpenShard{
				Account: r.memory, Counters: counters.OfShard(r.describe().GetCounters()),
				SetShare: func(share int64) { shard.SetMemoryMax(r.memoryMax(share)) },
			})
		}
	}
	n.memory.Divide(shards)
	n.caches.Resize()
}

// keepMemoryShared calls shareMemory until ctx ends.
func (n *RunningNode) keepMemoryShared(ctx context.Context) {
	for env.Pause(ctx, budget.MemoryInterval) {
		n.shareMemory()
	}
}

// WithGoMemoryLimit makes a node keep Go's soft memory limit at 80 % of its own limit, instead of letting the heap
// double. It is for a process that runs only that node, and has no effect if GOMEMLIMIT is set.
func WithGoMemoryLimit(options NodeOptions) NodeOptions {
	if os.Getenv("GOMEMLIMIT") == "" {
		options.setGoMemoryLimit = debug.SetMemoryLimit
	}
	return options
}
