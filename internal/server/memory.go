package server

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/health/counters"
	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
	"github.com/viewline/viewline/shardserver"
)

// memoryShareInterval is how often the limits follow the process's memory and the shards' data.
const memoryShareInterval = time.Second

const (
	// The logs take a further 1/logShare of the budget, in equal parts of at least logBytesMin.
	logShare, logBytesMin = 4, 2 << 20
	// programBytes is the resident memory of the program's code, which Go's limit does not cover.
	programBytes = 32 << 20
	// workingBytesMin is the memory for the program, requests in flight, checkpoints in progress and garbage. Most of
	// that does not shrink with the machine.
	workingBytesMin = 128 << 20
)

// memory returns the process's memory, or 0 if that is unknown.
func (n *RunningNode) memory() int64 { return cmp.Or(2*n.options.memoryBudget, n.processMemory.Load()) }

// memoryBudget returns what the shards with MemoryAuto share, or 0 if the memory is unknown.
func (n *RunningNode) memoryBudget() int64 {
	return cmp.Or(n.options.memoryBudget, budgetOf(n.processMemory.Load()))
}

// budgetOf returns the shards' part of the memory: a half, or down to a quarter if that would leave less than
// workingBytesMin. The logs and the caches together take half as much as the shards.
func budgetOf(memory int64) int64 {
	return max(min(memory/2, (memory-workingBytesMin)*2/3), memory/4)
}

// measureMemory reads the process's memory, which may change while it runs.
func measureMemory(into *atomic.Int64) {
	if bytes := processMemoryLimit(os.DirFS("/")); bytes > 0 { // it is unknown while no file can be opened
		into.Store(bytes)
	}
}

// WithMemoryBudget replaces the budget of MemoryAuto, so that the tests of other packages can spill small shards.
// They would not spill on a machine whose disk is nearly full, so the free space is replaced too.
func WithMemoryBudget(options NodeOptions, bytes int64) NodeOptions {
	options.memoryBudget, options.diskSpace = bytes, roomyDisk{}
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

// shardCount returns the number of the node's replicas that have the state of a shard.
func (n *RunningNode) shardCount() (shards int64) {
	for _, r := range n.local() {
		if r.config.Group != config.CoordinatorGroup && !config.IsWitness(r.config) {
			shards++
		}
	}
	return shards
}

// equalMemoryShare returns an equal part of the budget for each of the node's shards.
func (n *RunningNode) equalMemoryShare() int64 { return n.memoryBudget() / max(n.shardCount(), 1) }

// logBytesMax returns the memory for the log of each shard, or 0 if the budget is unknown.
func (n *RunningNode) logBytesMax() int64 {
	if share := n.equalMemoryShare(); share > 0 {
		return max(share/logShare, logBytesMin)
	}
	return 0
}

// warnOfTooManyShards warns, once for each number of shards, if their logs cannot keep to the budget.
func (n *RunningNode) warnOfTooManyShards() {
	shards, memory := n.shardCount(), n.memory()
	needed := shards * 2 * logShare * logBytesMin
	if n.warnedShards.Swap(shards) != shards && memory > 0 && memory < needed {
		n.options.Logger.Warn("this node has too little memory for its shards, and may exceed it under load",
			"shards", shards, "memory", config.Size(memory>>20<<20), "needed", config.Size(needed))
	}
}

// loadShare records the live data of a replica that is loading a checkpoint, and returns what the others leave of the
// budget. They may be loading too. Like a spilled shard, each gets at least half of an equal part.
func (r *localReplica) loadShare(dataBytes int64) int64 {
	r.dataBytes.Store(dataBytes)
	free := r.node.memoryBudget()
	for _, other := range r.node.local() {
		if other != r {
			free -= other.dataBytes.Load()
		}
	}
	return max(free, r.node.equalMemoryShare()/2)
}

// shareMemory measures the memory, and sets every limit that depends on it.
func (n *RunningNode) shareMemory() {
	measureMemory(&n.processMemory)
	n.followGoMemoryLimit()
	if n.rpc != nil {
		n.rpc.SetMemory(n.limitedMemory())
	}
	n.warnOfTooManyShards()
	var (
		uses []memoryUse
		set  []func(share int64)
	)
	for _, r := range n.local() {
		hosted := r.hosted.Load()
		if hosted == nil {
			continue
		}
		if shard, ok := hosted.History.(*shardserver.Server); ok {
			use := memoryUseOf(r.config.Memory, counters.OfShard(r.describe().GetCounters()))
			r.dataBytes.Store(use.data)
			uses = append(uses, use)
			set = append(set, func(share int64) { shard.SetMemoryMax(r.memoryMax(share)) })
		}
	}
	for i, share := range divideMemory(n.memoryBudget(), uses) {
		set[i](share)
	}
	n.caches.Resize()
}

// followChanges follows the node's memory and the size of its cluster, until ctx ends.
func (n *RunningNode) followChanges(ctx context.Context) {
	for env.Pause(ctx, memoryShareInterval) {
		n.checkSingle()
		n.shareMemory()
	}
}

// WithGoMemoryLimit makes a node keep Go's soft memory limit at 80 % of the process's memory, instead of letting the
// heap double. It is for a process that runs only that node, and has no effect if GOMEMLIMIT is set.
func WithGoMemoryLimit(options NodeOptions) NodeOptions {
	if os.Getenv("GOMEMLIMIT") == "" {
		options.setGoMemoryLimit = debug.SetMemoryLimit
	}
	return options
}

// followGoMemoryLimit applies WithGoMemoryLimit.
func (n *RunningNode) followGoMemoryLimit() {
	if n.options.setGoMemoryLimit == nil {
		return
	}
	limit := int64(math.MaxInt64)
	if memory := n.limitedMemory(); memory > 0 {
		limit = max(memory/5*4-programBytes, memory/2)
	}
	if n.goMemoryLimit.Swap(limit) != limit { // a change stops the world
		n.options.setGoMemoryLimit(limit)
	}
}

// limitedMemory returns the memory to which the node keeps, or 0. A node whose replicas have no memory limit keeps to
// none: they may need more, and would only be slowed down. A store without a shard counts the one that it would get.
func (n *RunningNode) limitedMemory() int64 {
	limited := slices.ContainsFunc(n.local(), func(r *localReplica) bool { return r.config.Memory != 0 })
	if n.store != nil && n.shardCount() == 0 {
		shard := &config.NodeConfig{Group: 1, Memory: config.MemoryAuto}
		_ = config.ApplySettings(shard, n.store.options.Settings) // they have been validated
		limited = limited || shard.Memory != 0
	}
	if !limited {
		return 0
	}
	return n.memory()
}

const (
	// The heap may grow by at least gcHeadroom between two collections, within these percentages.
	gcHeadroom                 = 64 << 20
	gcPercentMin, gcPercentMax = 20, 100
	gcPaceInterval             = time.Second
)

// FollowMemory returns a function that returns the process's memory, or 0 if that is unknown. It follows changes until
// ctx ends.
func FollowMemory(ctx context.Context) func() int64 {
	var memory atomic.Int64
	measureMemory(&memory)
	go func() {
		for env.Pause(ctx, memoryShareInterval) {
			measureMemory(&memory)
		}
	}()
	return memory.Load
}

// PaceCollector lowers GOGC while the heap is large, until ctx ends. Most of a large heap is the shards' state, which the default
// would double. It is for a process that runs only a node, and does nothing if GOGC is set.
func PaceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	for current := gcPercentMax; env.Sleep(ctx, env.Machine(), gcPaceInterval) == nil; {
		metrics.Read(heap)
		percent := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64())
		if percent != current { // a change stops the world
			current = percent
			debug.SetGCPercent(percent)
		}
	}
}

// gcPercent returns the value of GOGC, in steps of 10. The cost of a collection depends on the memory with pointers, so
// the heap may grow by that much, up to a half. Values and old versions have none.
func gcPercent(liveBytes, pointerBytes uint64) int {
	headroom := max(gcHeadroom, min(pointerBytes, liveBytes/2))
	percent := 100 * headroom / max(liveBytes, gcHeadroom)
	return max(int(percent+5)/10*10, gcPercentMin)
}

// processMemoryLimit returns the machine's memory or the process's cgroup limit, whichever is smaller. It returns 0 if neither
// is known, as on systems other than Linux.
func processMemoryLimit(root fs.FS) int64 {
	var kib int64
	if text, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &kib) // otherwise it stays 0
	}
	minimum := kib << 10
	text, _ := fs.ReadFile(root, "proc/self/cgroup") // if it is missing, there is no cgroup limit
	for line := range strings.Lines(string(text)) {
		limit := int64(0)
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(fields) < 3:
		case fields[1] == "": // version 2
			// Above memory.high (MemoryHigh= of systemd) the kernel throttles the process.
			limit = minLimit(cgroupLimit(root, "sys/fs/cgroup", fields[2], "memory.max"), cgroupLimit(root, "sys/fs/cgroup", fields[2], "memory.high"))
		case fields[1] == "memory":
			limit = cgroupLimit(root, "sys/fs/cgroup/memory", fields[2], "memory.limit_in_bytes")
		}
		minimum = minLimit(minimum, limit)
	}
	return minimum
}

// cgroupLimit returns the smallest limit of a cgroup and its ancestors, or 0.
func cgroupLimit(root fs.FS, directory, group, file string) (minimum int64) {
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(directory, group, file)) // a container has only the root's files
		limit, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		minimum = minLimit(minimum, limit)
		if group == "/" {
			return minimum
		}
	}
}

// minLimit returns the smaller of two limits, where 0 means unlimited.
func minLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
