// Package budget divides the memory and the free disk space of a node among its replicas. Each replica opens an account
// with Memory, and each durable shard one with Disk. All types are safe for concurrent use, and call no other code while
// they hold a lock.
package budget

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/health/counters"
)

// MemoryInterval is how often the limits follow the process's memory and the shards' data.
const MemoryInterval = time.Second

const (
	// The logs take a further 1/logShare of the budget, in equal parts of at least logBytesMin.
	logShare, logBytesMin = 4, 2 << 20
	// programBytes is the resident memory of the program's code, which Go's limit does not cover.
	programBytes = 32 << 20
	// workingBytesMin is the memory for the program, requests in flight, checkpoints in progress and garbage. Most of
	// that does not shrink with the machine.
	workingBytesMin = 128 << 20
)

// MemoryOptions are the arguments of NewMemory. The zero value is valid.
type MemoryOptions struct {
	// Budget replaces the shards' part of the process's memory, in tests.
	Budget int64
	// SetGoLimit, if set, receives Go's soft memory limit whenever that should change.
	SetGoLimit func(int64) int64
	// NewShards is the setting of the shards that the node may get later, or 0.
	NewShards config.Size
}

// Memory is the memory of a node.
type Memory struct {
	options MemoryOptions
	// process and goLimit are as of the last Measure, and warnedShards as of the last WarnOfTooManyShards.
	process, goLimit, warnedShards atomic.Int64

	mu       sync.Mutex
	accounts []*MemoryAccount // replaced, but never modified
}

// MemoryAccount is the part of one replica, whether or not that is open.
type MemoryAccount struct {
	memory  *Memory
	setting config.Size
	// isShard is false for the coordinator and for a witness.
	isShard, isCoordinator bool
	// dataBytes is the live data in memory, as last seen by Divide or LoadShare.
	dataBytes atomic.Int64
}

// NewMemory returns a Memory without accounts. Its size is unknown until Measure.
func NewMemory(options MemoryOptions) *Memory { return &Memory{options: options} }

// Open adds a replica.
func (m *Memory) Open(cfg *config.NodeConfig) *MemoryAccount {
	a := &MemoryAccount{memory: m, setting: cfg.Memory, isCoordinator: cfg.Group == config.CoordinatorGroup}
	a.isShard = !a.isCoordinator && !config.IsWitness(cfg)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.accounts = append(slices.Clone(m.accounts), a)
	return a
}

// Close removes the replica.
func (a *MemoryAccount) Close() {
	m := a.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.accounts = slices.DeleteFunc(slices.Clone(m.accounts), func(other *MemoryAccount) bool { return other == a })
}

func (m *Memory) all() []*MemoryAccount {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.accounts
}

// Measure reads the process's memory, and adjusts Go's limit.
func (m *Memory) Measure() {
	measureMemory(&m.process)
	if m.options.SetGoLimit == nil {
		return
	}
	limit := int64(math.MaxInt64)
	if memory := m.Limit(); memory > 0 {
		limit = max(memory/5*4-programBytes, memory/2)
	}
	if m.goLimit.Swap(limit) != limit { // a change stops the world
		m.options.SetGoLimit(limit)
	}
}

// total returns the process's memory, or 0 if that is unknown.
func (m *Memory) total() int64 { return cmp.Or(2*m.options.Budget, m.process.Load()) }

// Limit returns the memory to which the node keeps, or 0. A node whose replicas have no memory limit keeps to none:
// they may need more, and would only be slowed down. A node without a shard counts the one that it would get.
func (m *Memory) Limit() int64 {
	hasLimit := func(a *MemoryAccount) bool { return a.setting != 0 }
	if slices.ContainsFunc(m.all(), hasLimit) || (m.options.NewShards != 0 && m.Shards() == 0) {
		return minLimit(m.total(), m.bounds().Process)
	}
	return 0
}

// bounds returns the Bounds of all replicas of shards. A node without any has them if its next one would.
func (m *Memory) bounds() Bounds {
	var settings []config.Size
	for _, a := range m.all() {
		if !a.isCoordinator {
			settings = append(settings, a.setting)
		}
	}
	if len(settings) == 0 && m.options.NewShards <= 0 {
		return Bounds{}
	}
	return BoundsOf(settings...)
}

// Bounds returns the Bounds of the replica alone.
func (a *MemoryAccount) Bounds() Bounds {
	if a.isCoordinator {
		return Bounds{}
	}
	return BoundsOf(a.setting)
}

// Budget returns what the shards with config.MemoryAuto share, or 0 if the memory is unknown.
func (m *Memory) Budget() int64 { return cmp.Or(m.options.Budget, budgetOf(m.process.Load())) }

// budgetOf returns the shards' part of the memory: a half, or down to a quarter if that would leave less than
// workingBytesMin. The logs and the caches together take half as much as the shards.
func budgetOf(memory int64) int64 {
	return max(min(memory/2, (memory-workingBytesMin)*2/3), memory/4)
}

// Shards returns the number of replicas that have the state of a shard.
func (m *Memory) Shards() (shards int64) {
	for _, a := range m.all() {
		if a.isShard {
			shards++
		}
	}
	return shards
}

// EqualShare returns an equal part of the budget for each shard.
func (m *Memory) EqualShare() int64 { return m.Budget() / max(m.Shards(), 1) }

// LogBytesMax returns the memory for the log of the replica, or 0 if that is unknown.
func (a *MemoryAccount) LogBytesMax() int64 {
	limit := a.Bounds().Log
	if share := a.memory.EqualShare(); share > 0 {
		return minLimit(limit, max(share/logShare, logBytesMin))
	}
	return limit
}

// PreparedBytesMax returns the memory for the replica's prepared transactions, or 0 if it has no limit. The largest
// transaction fits beside some others.
func (a *MemoryAccount) PreparedBytesMax() int { return a.partOfLimit(2, 32<<20, 512<<20) }

// WatchBytesMax is PreparedBytesMax for the waiting watches. Those of one clerk fit.
func (a *MemoryAccount) WatchBytesMax() int { return a.partOfLimit(4, 8<<20, 32<<20) }

// partOfLimit returns a fraction of the replica's limit within some bounds, or 0 if it has none.
func (a *MemoryAccount) partOfLimit(divisor, least, most int64) int {
	limit := int64(a.setting)
	if a.setting == config.MemoryAuto {
		limit = a.memory.EqualShare()
	}
	if limit <= 0 {
		return 0
	}
	return int(min(max(limit/divisor, least), most))
}

// OfShards returns the sum of the shards' memory limits, from which the caches of spilled shards are sized.
func (m *Memory) OfShards() int64 {
	var fixed, shared int64
	for _, a := range m.all() {
		switch {
		case !a.isShard:
		case a.setting > 0:
			fixed += int64(a.setting)
		default:
			shared = m.Budget()
		}
	}
	return minLimit(fixed+shared, m.Budget())
}

// WarnOfTooManyShards warns, once for each number of shards, if their logs cannot keep to the budget.
func (m *Memory) WarnOfTooManyShards(logger *slog.Logger) {
	shards := m.Shards()
	memory := m.total()
	needed := shards * 2 * logShare * logBytesMin
	if m.warnedShards.Swap(shards) != shards && memory > 0 && memory < needed {
		logger.Warn("this node has too little memory for its shards, and may exceed it under load",
			"shards", shards, "memory", config.Size(memory>>20<<20), "needed", config.Size(needed))
	}
}

// LoadShare records the live data of a replica that is loading a checkpoint, and returns what the others leave of the
// budget. They may be loading too. Like a spilled shard, each gets at least half of an equal part.
func (a *MemoryAccount) LoadShare(dataBytes int64) int64 {
	a.dataBytes.Store(dataBytes)
	free := a.memory.Budget()
	for _, other := range a.memory.all() {
		if other != a {
			free -= other.dataBytes.Load()
		}
	}
	return max(free, a.memory.EqualShare()/2)
}

// OpenShard is a shard's input to Divide.
type OpenShard struct {
	Account  *MemoryAccount
	Counters counters.Shard
	// SetShare receives the result.
	SetShare func(bytes int64)
}

// Divide gives each open shard its share of the budget; see divideMemory.
func (m *Memory) Divide(shards []OpenShard) {
	uses := make([]memoryUse, len(shards))
	for i := range shards {
		account := shards[i].Account
		uses[i] = memoryUseOf(account.setting, shards[i].Counters)
		account.dataBytes.Store(uses[i].data)
	}
	for i, share := range divideMemory(m.Budget(), uses) {
		shards[i].SetShare(share)
	}
}
