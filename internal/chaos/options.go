package chaos

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
	"github.com/viewline/viewline/internal/testkit/registers"
)

// The minimum that a run must do to be valid.
const (
	commitsMin           = 2000
	conflictsMin         = 100
	commitsAfterFaultMin = 100
	registersMin         = 200
	varietyMin           = 200
	probesMin            = 1000
)

// witnessedMax is the largest number of replicas in a group with a witness.
const witnessedMax = 4

// The ways to disturb links.
const (
	// PartitionsNamespaces: each node and half of the clerks have their own network namespaces. Packets between them
	// can be dropped, and every link has a proxy that can delay, stall, corrupt and break connections. If namespaces
	// are not available, the run reports that and uses PartitionsProxy.
	PartitionsNamespaces = "namespaces"
	// PartitionsProxy: the proxies discard data instead of dropping packets. Links between two groups have no
	// proxies, because nodes cannot be configured to use them. New replicas have none either, so membership changes
	// come at the end.
	PartitionsProxy = "proxy"
	// PartitionsOff: links are not disturbed.
	PartitionsOff = "off"
)

// Options configure a run.
type Options struct {
	// Binary is the program that the nodes run.
	Binary string
	// Rounds is the number of times that all faults are injected; default 1.
	Rounds int
	// Duration adds further rounds until this time has passed; 0 means only Rounds counts.
	Duration time.Duration
	// Shards is the number of shards, at least 2; the default is 2, or 3 if Kinds names shard-away, which needs 3.
	Shards int
	// Away is how long shard-away makes a shard unavailable, each time; default 2 minutes.
	Away time.Duration
	// Replicas is the number of replicas of each group, at least 3; default 3. Durability is sync (default), async
	// or memory. With the last two, a group survives a stop of all its processes only if they shut down gracefully,
	// so whole groups are not killed.
	Replicas   int
	Durability string
	// Backend is the replication backend of every group: vr (the default) or raft, which does not support async,
	// witnesses and wal.
	Backend string
	// Witness makes the last replica of every group a witness; see vr.Options. Replicas must be 3 or 4 then.
	Witness bool
	// Log is the format of the replicas' logs: bbolt (default) or wal.
	Log string
	// Placement is how the cluster places objects on its shards: cluster.PlacementHash (default) or PlacementRange, which needs
	// as many accounts as shards.
	Placement string
	// Partitions are PartitionsNamespaces (default), PartitionsProxy or PartitionsOff.
	Partitions string
	// Kinds are the requested kinds or families of faults; see the function Kinds. Empty means all. If a requested
	// kind does not happen, the run is void.
	Kinds []string
	// Clerks and Accounts determine the load; defaults 16 and 1,000.
	Clerks, Accounts int
	// Seed determines the transfers and the faults of links.
	Seed uint64
	// Say is called for each event with one line of text without a newline; may be nil.
	Say func(line string)
}

// Errors of Run, in addition to bank.ErrBooks, registers.ErrNotLinearizable, registers.ErrUndecided and mixed.ErrWrong.
var (
	// ErrOptions: the options are invalid.
	ErrOptions = errors.New("chaos: bad options")
	// ErrVoid: the run did too little to prove anything.
	ErrVoid = errors.New("chaos: the run is void")
	// ErrStale: a replica answered with an overwritten value, or with an old timestamp.
	ErrStale = errors.New("chaos: stale answer")
	// ErrDiverged: two replicas have different states after the same operations.
	ErrDiverged = errors.New("chaos: replicas diverged")
	// ErrMembers: the members of a group were not changed in time, or are not the expected ones, or a removed
	// replica answered.
	ErrMembers = errors.New("chaos: members")
	// ErrStuck: no transaction committed within 40 s after a fault.
	ErrStuck = errors.New("chaos: no commit after a fault")
	// ErrHeldUp: while one shard was unavailable, the rate of transactions on other shards fell by more than a
	// fifth.
	ErrHeldUp = errors.New("chaos: a shard that was away held the others up")
)

// Validate returns an error for the first invalid option, or nil.
func (o *Options) Validate() error {
	if o.Binary == "" {
		return fmt.Errorf("%w: no Binary", ErrOptions)
	}
	if o.Replicas < 0 || o.Replicas == 1 || o.Replicas == 2 {
		return fmt.Errorf("%w: %d replicas survive nothing, need 3 or more", ErrOptions, o.Replicas)
	}
	if o.Shards < 0 || o.Shards == 1 {
		return fmt.Errorf("%w: %d shards, need 2 or more", ErrOptions, o.Shards)
	}
	if o.Shards == 2 && slices.Contains(o.Kinds, awayKind) {
		return fmt.Errorf("%w: 2 shards, and faults of kind %s need %d or more", ErrOptions, awayKind, awayShardsMin)
	}
	if o.Witness && o.Replicas > witnessedMax {
		return fmt.Errorf("%w: a group of %d has no witness, at most %d have one", ErrOptions, o.Replicas, witnessedMax)
	}
	if !slices.Contains([]string{"", "sync", "async", "memory"}, o.Durability) {
		return fmt.Errorf("%w: Durability %q, there are sync, async and memory", ErrOptions, o.Durability)
	}
	if !slices.Contains([]string{"", "bbolt", "wal"}, o.Log) {
		return fmt.Errorf("%w: Log %q, there are bbolt and wal", ErrOptions, o.Log)
	}
	if err := o.validateBackend(); err != nil {
		return err
	}
	if !slices.Contains([]string{"", cluster.PlacementHash, cluster.PlacementRange}, o.Placement) {
		return fmt.Errorf("%w: Placement %q, there are hash and range", ErrOptions, o.Placement)
	}
	if o.Placement == cluster.PlacementRange && o.Accounts > 0 && o.Accounts < o.Shards {
		return fmt.Errorf("%w: %d accounts for %d shards, which are divided by range", ErrOptions, o.Accounts, o.Shards)
	}
	if !slices.Contains([]string{"", PartitionsNamespaces, PartitionsProxy, PartitionsOff}, o.Partitions) {
		return fmt.Errorf("%w: Partitions %q, there are namespaces, proxy and off", ErrOptions, o.Partitions)
	}
	if o.Rounds < 0 || o.Duration < 0 || o.Away < 0 || o.Clerks < 0 || o.Accounts < 0 || o.Accounts == 1 {
		return fmt.Errorf("%w: Rounds %d, Duration %v, Away %v, Clerks %d, Accounts %d", ErrOptions, o.Rounds, o.Duration, o.Away, o.Clerks, o.Accounts)
	}
	return o.validateKinds()
}

func (o *Options) validateBackend() error {
	switch {
	case !slices.Contains([]string{"", cluster.BackendVR, cluster.BackendRaft}, o.Backend):
		return fmt.Errorf("%w: Backend %q, there are vr and raft", ErrOptions, o.Backend)
	case o.Backend == cluster.BackendRaft && (o.Durability == "async" || o.Witness || o.Log == "wal"):
		return fmt.Errorf("%w: backend raft has neither durability async, nor witnesses, nor log wal", ErrOptions)
	default:
		return nil
	}
}

// growth is the number of replicas by which a group grows, if its size allows it.
const growth = 2

// largestGroup returns the size to which a group grows.
func (o *Options) largestGroup() int {
	most := cluster.ReplicasMax
	if o.Witness {
		most = witnessedMax
	}
	return max(o.Replicas, min(o.Replicas+growth, most))
}

func (o *Options) setDefaults() {
	for _, field := range []struct {
		value    *int
		standard int
	}{{&o.Rounds, 1}, {&o.Replicas, 3}, {&o.Clerks, 16}, {&o.Accounts, 1000}} {
		if *field.value == 0 {
			*field.value = field.standard
		}
	}
	if o.Shards == 0 {
		o.Shards = 2
		if slices.Contains(o.Kinds, awayKind) {
			o.Shards = awayShardsMin
		}
	}
	if o.Away == 0 {
		o.Away = 2 * time.Minute
	}
	if o.Durability == "" {
		o.Durability = "sync"
	}
	if o.Backend == "" {
		o.Backend = cluster.BackendVR
	}
	if o.Log == "" {
		o.Log = "wal"
		if o.Backend == cluster.BackendRaft {
			o.Log = "bbolt"
		}
	}
	if o.Placement == "" {
		o.Placement = cluster.PlacementHash
	}
	if o.Partitions == "" {
		o.Partitions = PartitionsNamespaces
	}
}

// Fault is one injected fault.
type Fault struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Nodes are the affected nodes.
	Nodes []string `json:"nodes"`
	// NextCommit is the time until a transaction that began after the fault committed on that group.
	NextCommit time.Duration `json:"next_commit_ns"`
	// Probed: the primary was stopped or cut off, replaced, and then asked directly.
	Probed bool `json:"probed,omitempty"`
	// Harm counts the effects of faulty links, such as dropped packets.
	Harm   uint64 `json:"harm,omitempty"`
	HarmOf string `json:"harm_of,omitempty"`
	// Repeated is how often the command to change the members was repeated. Changed is how long the change took,
	// including the time in which new replicas caught up; if there were several changes, the longest.
	Repeated int           `json:"repeated,omitempty"`
	Changed  time.Duration `json:"changed_ns,omitempty"`
	// Kept is the fraction of their rate that transactions of the other shards kept while one shard was unavailable.
	Kept float64 `json:"kept,omitempty"`
	// Commits is the number of commits until the next fault.
	Commits int `json:"commits"`
	// Answered and Refused count the direct requests to a former primary by result, and Gets the reads through
	// clerks meanwhile. All answers were up to date.
	Answered int `json:"answered,omitempty"`
	Refused  int `json:"refused,omitempty"`
	Gets     int `json:"gets,omitempty"`
}

// Asked returns the number of direct requests to a former primary.
func (f *Fault) Asked() int { return f.Answered + f.Refused }

// Result is the result of a run.
type Result struct {
	Placement string `json:"placement"`
	// Partitions is the way in which links were disturbed.
	Partitions string  `json:"partitions"`
	Faults     []Fault `json:"faults"`
	// Kinds counts the faults by kind.
	Kinds     map[string]int `json:"kinds"`
	Median    time.Duration  `json:"median_next_commit_ns"`
	Commits   uint64         `json:"commits"`
	Conflicts uint64         `json:"conflicts"`
	// Gets is the number of reads through clerks that were checked for staleness.
	Gets int `json:"gets"`
	// Registers counts the reads and writes of single objects, which were found linearizable.
	Registers registers.Counts `json:"registers"`
	// Variety counts the transactions of all kinds, which were found strictly serializable, and what watchers were told.
	Variety mixed.Counts   `json:"variety"`
	Audit   bank.Audit     `json:"audit"`
	Took    time.Duration  `json:"took_ns"`
	Fails   map[string]int `json:"failures,omitempty"` // transfers that did not happen, by error
}
