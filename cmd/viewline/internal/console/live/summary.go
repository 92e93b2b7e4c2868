package live

import (
	"cmp"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/parts/trace"
)

// Summary is the state of a cluster at one poll. It is immutable.
type Summary struct {
	Point
	Warnings []string `json:"warnings,omitempty"`
	Nodes    []Node   `json:"nodes"`  // by address
	Groups   []Group  `json:"groups"` // by id
	// Undecided are the oldest undecided transactions, one for each shard that has prepared it. UndecidedCount includes the others.
	Undecided      []UndecidedTxn `json:"undecided,omitempty"`
	UndecidedCount uint64         `json:"undecided_count"`
	HotKeys        []HotKey       `json:"hot_keys,omitempty"`
	Plan           Plan           `json:"plan,omitzero"`
	// Errors says why a panel is empty or incomplete.
	Errors map[string]PanelError `json:"errors,omitempty"`
}

// The keys of Summary.Errors.
const (
	PanelTrace     = "trace" // events and latency
	PanelUndecided = "undecided"
	PanelHotKeys   = "hot_keys"
	PanelPlan      = "plan"
)

// PanelError is why data is missing.
type PanelError struct {
	Text   string `json:"text"`
	Denied bool   `json:"denied,omitempty"` // the user lacks a grant, which Text names
}

// Point is one element of the time series.
type Point struct {
	Time int64 `json:"time"` // microseconds since the Unix epoch, on this machine's clock
	// Health and Sentence are the verdict. The series has it for the time before a page opened.
	Health   operator.Health `json:"health"`
	Sentence string          `json:"sentence"`
	// Commits and Aborts are per second, summed over the shards, so a transaction counts at each participant. Aborts include
	// rejections, and have the reasons of trace.Verdict.
	Commits        float64            `json:"commits"`
	Aborts         float64            `json:"aborts"`
	AbortsByReason map[string]float64 `json:"aborts_by_reason,omitempty"`
	// Latency is nil unless a commit was traced in the last 5 s.
	Latency     *Latency `json:"latency,omitempty"`
	MemoryBytes uint64   `json:"memory_bytes"` // of all replicas
	// LongestWait is the longest wait in a queue that was traced since the previous point, or nil.
	LongestWait *Wait `json:"longest_wait,omitempty"`
	// MeanWaitMicros is the mean of the waits that have ended since then, at the shard where it is highest. Waiting is
	// the number of requests in the queues. Neither needs the trace.
	MeanWaitMicros uint64 `json:"mean_wait_micros,omitempty"`
	Waiting        uint64 `json:"waiting,omitempty"`
	// Refused is the number of calls per second that failed early because of an overload.
	Refused float64 `json:"refused,omitempty"`
	// Disk is nil unless a replica has spilled.
	Disk *Disk `json:"disk,omitempty"`
}

// Wait is a transaction's wait at a shard.
type Wait struct {
	trace.Wait
	Shard uint32 `json:"shard"`
}

// Disk sums up the replicas that have spilled.
type Disk struct {
	Bytes uint64 `json:"bytes"`
	// The rates are per second.
	CacheHits    float64 `json:"cache_hits"`
	CacheMisses  float64 `json:"cache_misses"`
	WritesSlowed float64 `json:"writes_slowed"`
}

// Latency is the time that primaries took to commit or prepare a transaction, from a sample.
type Latency struct {
	P50Micros int64 `json:"p50_micros"`
	P99Micros int64 `json:"p99_micros"`
	Samples   int   `json:"samples"`
}

// Memory is the estimated memory of shard replicas, and their limit; 0 means none.
type Memory struct {
	MemoryBytes    uint64 `json:"memory_bytes"`
	MemoryMaxBytes uint64 `json:"memory_max_bytes"`
}

// Node is one process.
type Node struct {
	Address   string `json:"address"`
	Reachable bool   `json:"reachable"`
	Error     string `json:"error,omitempty"`
	// AgeSeconds is the age of its data, or nil if it has never responded.
	AgeSeconds *float64 `json:"age_seconds"`
	operator.Usage
	Memory
	Bytes      uint64 `json:"bytes,omitempty"`      // of the keys and values of its replicas
	DiskBytes  uint64 `json:"disk_bytes,omitempty"` // of its spilled replicas
	TraceError string `json:"trace_error,omitempty"`
}

// Group is the coordinator (0) or a shard.
type Group struct {
	Group     uint32          `json:"group"`
	Backend   string          `json:"backend,omitempty"`
	Bytes     uint64          `json:"bytes,omitempty"` // of its keys and values
	Health    operator.Health `json:"health"`
	Spare     int             `json:"spare"`   // the number of further replicas that may fail
	Primary   uint32          `json:"primary"` // 0: none serves
	Commits   float64         `json:"commits"`
	Aborts    float64         `json:"aborts"`
	Threshold uint64          `json:"threshold,omitempty,string"`
	Replicas  []Replica       `json:"replicas"`
	// Wanted is the number of replicas that the policy and the joined nodes call for; 0 if it is unknown.
	Wanted int `json:"wanted,omitempty"`
	// Note marks a shard that serves no keys, or is being removed.
	Note string `json:"note,omitempty"`
}

// Replica is a member of a group. If it is not reachable, it has its last known state.
type Replica struct {
	Replica    uint32 `json:"replica"`
	Address    string `json:"address"`
	Reachable  bool   `json:"reachable"`
	Role       string `json:"role,omitempty"`
	Status     string `json:"status,omitempty"`
	Reason     string `json:"reason,omitempty"` // why it has stopped, is sick, is recovering or accepts no operations
	Epoch      uint64 `json:"epoch"`
	View       uint64 `json:"view"`
	Op         uint64 `json:"op"`
	Commit     uint64 `json:"commit"`
	Applied    uint64 `json:"applied"`
	Checkpoint uint64 `json:"checkpoint"`
	Lag        uint64 `json:"lag"`
	Memory
}

// UndecidedTxn is a transaction that a shard has prepared. Txn and Keys are as in events.
type UndecidedTxn struct {
	Txn          string   `json:"txn"`
	ID           string   `json:"id"` // of the attempt, for viewline outcome
	Shard        uint32   `json:"shard"`
	AgeSeconds   float64  `json:"age_seconds"`
	Participants []uint32 `json:"participants"`
	Keys         []string `json:"keys,omitempty"`      // the first ones that it writes
	Writes       uint32   `json:"writes,omitempty"`    // the number of all
	WaitsFor     []uint32 `json:"waits_for,omitempty"` // empty: its client
}

// HotKey is a key with recent conflicts. The rates are per second.
type HotKey struct {
	Key            string  `json:"key"`
	Shard          uint32  `json:"shard"`
	Rejections     float64 `json:"rejections"`
	Waits          float64 `json:"waits"`
	MeanWaitMicros int64   `json:"mean_wait_micros,omitempty"`
}

type replicaID struct{ group, replica uint32 }

// observation is a replica's last response.
type observation struct {
	*operator.Replica
	at time.Time
}

// summarizer turns successive surveys into summaries.
type summarizer struct {
	last map[replicaID]observation
	at   time.Time // of the previous survey
}

func (sum *summarizer) summarize(replicas []operator.Replica, now time.Time) *Summary {
	assessment := operator.Assess(replicas)
	s := &Summary{
		Point:    Point{Time: now.UnixMicro(), Health: assessment.Health, Sentence: assessment.Sentence},
		Warnings: operator.Warnings(replicas, assessment, now),
	}
	known, nodes := make(map[replicaID]observation, len(replicas)), map[string]*Node{}
	for _, health := range assessment.Groups {
		members := replicas[:health.Members]
		replicas = replicas[health.Members:]
		g := Group{Group: health.Group, Backend: health.Backend, Health: health.Health, Spare: health.Spare, Primary: health.Primary}
		sum.addRates(&s.Point, &g, members, now)
		for i := range members {
			r := &members[i]
			id := replicaID{r.Group, r.Replica}
			known[id] = sum.last[id]
			if r.Error == "" {
				known[id] = observation{r, now}
			}
			described := describeReplica(r, known[id].Replica)
			g.Replicas = append(g.Replicas, described)
			if r.Replica == g.Primary {
				shard := counters.OfShard(r.Counters)
				g.Threshold, g.Bytes = shard.Threshold, shard.LogicalBytes
				s.UndecidedCount += shard.Prepared
				s.addWaits(r, sum.previous(r))
			}
			if nodes[r.Address] == nil {
				nodes[r.Address] = &Node{Address: r.Address, Error: r.Error}
			}
			nodes[r.Address].add(described, known[id], now)
			if before := sum.previous(r); before != nil {
				nodes[r.Address].Usage = operator.UsageOf(r, before, now.Sub(sum.at))
			}
			s.MemoryBytes += described.MemoryBytes
			if use := operator.DiskUseOf(known[id].Replica); use != nil {
				s.Disk = cmp.Or(s.Disk, &Disk{})
				s.Disk.add(use, operator.DiskUseOf(sum.previous(r)), now.Sub(sum.at))
				nodes[r.Address].DiskBytes += use.Bytes
			}
		}
		s.Groups = append(s.Groups, g)
	}
	for _, node := range nodes {
		s.Nodes = append(s.Nodes, *node)
	}
	slices.SortFunc(s.Nodes, func(a, b Node) int { return cmp.Compare(a.Address, b.Address) })
	sum.last, sum.at = known, now
	return s
}

// add adds a replica. before is from its previous response, or nil.
func (d *Disk) add(use, before *operator.DiskUse, elapsed time.Duration) {
	d.Bytes += use.Bytes
	if before == nil || elapsed <= 0 {
		return
	}
	rate := func(total, earlier uint64) float64 { return float64(total-min(total, earlier)) / elapsed.Seconds() }
	d.CacheHits += rate(use.CacheHits, before.CacheHits)
	d.CacheMisses += rate(use.CacheMisses, before.CacheMisses)
	d.WritesSlowed += rate(use.WritesSlowed, before.WritesSlowed)
}

// describeReplica describes a replica from its last response, which may be nil.
func describeReplica(r, last *operator.Replica) Replica {
	if last == nil {
		last = r
	}
	shard := counters.OfShard(last.Counters)
	return Replica{
		Replica: r.Replica, Address: r.Address, Reachable: r.Error == "", Role: last.Role, Status: last.Status,
		Reason: cmp.Or(last.Failure, operator.Sickness(last), last.Reason),
		Epoch:  last.Epoch, View: last.View, Op: last.Op, Commit: last.Commit, Applied: last.Applied, Checkpoint: last.Checkpoint, Lag: last.Lag,
		Memory: Memory{shard.MemoryBytes, shard.MemoryMaxBytes},
	}
}

func (n *Node) add(r Replica, last observation, now time.Time) {
	n.MemoryBytes, n.MemoryMaxBytes = n.MemoryBytes+r.MemoryBytes, n.MemoryMaxBytes+r.MemoryMaxBytes
	if last.Replica != nil {
		n.Bytes += counters.OfShard(last.Counters).LogicalBytes
	}
	if r.Reachable {
		n.Reachable, n.Error = true, ""
	}
	if age := now.Sub(last.at).Seconds(); last.Replica != nil && (n.AgeSeconds == nil || age < *n.AgeSeconds) {
		n.AgeSeconds, n.Usage = &age, operator.UsageOf(last.Replica, nil, 0)
	}
}
