package chaos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/registers"
)

// The minimum activity of a valid run.
const (
	commitsMin           = 2000
	conflictsMin         = 100
	commitsAfterFaultMin = 100
	registersMin         = 200
	mixedMin             = 200
	probesMin            = 1000
	movesMin             = 5
)

// witnessedMax is the largest number of replicas in a group with a witness.
const witnessedMax = 4

// The mechanisms that inject link faults.
const (
	// PartitionsNamespaces: each node and half of the clerks have their own network namespaces. Packets between them
	// can be dropped, and every link has a proxy that can delay, stall, corrupt and break connections. If namespaces
	// are not available, the run reports that and uses PartitionsProxy.
	PartitionsNamespaces = "namespaces"
	// PartitionsProxy: the proxies discard data instead of dropping packets. Links between two groups have no
	// proxies, because nodes cannot be configured to use them. New replicas have none either, so membership changes
	// come at the end.
	PartitionsProxy = "proxy"
	// PartitionsOff: there are no link faults.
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
	// Away is the duration of each outage of shard-away; default 2 minutes.
	Away time.Duration
	// Replicas is the number of replicas of each group, at least 3; default 3. Durability is sync (default), async
	// or memory. With the last two, a group survives a stop of all its processes only if they shut down gracefully,
	// so whole groups are not killed.
	Replicas   int
	Durability string
	// Backend is the replication backend of every group: vr (the default) or raft, which does not support async
	// and witnesses.
	Backend string
	// Witness makes the last replica of every group a witness; see vr.Options. Replicas must be 3 or 4 then.
	Witness bool
	// Log is the format of the replicas' logs: wal (default) or bbolt.
	Log string
	// Placement assigns keys to shards: cluster.PlacementHash (default) or PlacementRange, which needs at least as many
	// accounts as shards.
	Placement string
	// Moves keeps moving slots between the shards during the faults, except for shard-away. It does not support durability
	// async, and needs ten accounts for each shard.
	Moves bool
	// Spill gives the shards more data than memory. It does not support range placement and durability memory.
	Spill bool
	// Joined runs nodes of `viewline start --join`, and mixes the faults with an operator's commands; see JoinedKinds.
	// It supports only the defaults of Replicas, Durability, Witness, Log, Placement and Moves.
	Joined bool
	// Partitions are PartitionsNamespaces (default), PartitionsProxy or PartitionsOff.
	Partitions string
	// Kinds are the requested kinds or families of faults; see the function Kinds. Empty means all. If a requested
	// kind does not happen, the run is void.
	Kinds []string
	// Clerks and Accounts determine the load; defaults 16 and 1,000.
	Clerks, Accounts int
	// Seed determines the operations of the workloads, the link faults, and all steps with Joined.
	Seed uint64
	// Say receives each progress message, one line without a newline; may be nil.
	Say func(line string)
}

// Errors of Run, in addition to those of the workloads.
var (
	// ErrOptions: the options are invalid.
	ErrOptions = errors.New("chaos: bad options")
	// ErrVoid: the run did too little to prove anything.
	ErrVoid = errors.New("chaos: the run is void")
	// ErrStale: a replica returned an overwritten value or an old timestamp.
	ErrStale = errors.New("chaos: stale response")
	// ErrDiverged: two replicas have different states after the same operations.
	ErrDiverged = operator.ErrDiverged
	// ErrMembers: a membership change timed out or had the wrong result, or a removed replica served a request.
	ErrMembers = errors.New("chaos: membership change failed")
	// ErrMoves: a move was refused, or did not finish after the faults were healed.
	ErrMoves = errors.New("chaos: moves failed")
	// ErrRule: a joined cluster lost copies, misreported its health, kept a clone, or did not finish a command or a
	// repair.
	ErrRule = errors.New("chaos: the joined cluster broke a rule")
	// ErrStuck: no transaction committed within 40 s after a fault.
	ErrStuck = errors.New("chaos: no commit after a fault")
	// ErrSlowdown: while one shard was unavailable, the throughput of the other shards fell by more than a fifth.
	ErrSlowdown = errors.New("chaos: an unavailable shard slowed down the others")
)

// Validate returns an error for the first invalid option, or nil.
func (o *Options) Validate() error {
	if o.Binary == "" {
		return fmt.Errorf("%w: Binary is required", ErrOptions)
	}
	if o.Replicas < 0 || o.Replicas == 1 || o.Replicas == 2 {
		return fmt.Errorf("%w: a group of %d replicas tolerates no fault, need 3 or more", ErrOptions, o.Replicas)
	}
	if o.Shards < 0 || o.Shards == 1 {
		return fmt.Errorf("%w: %d shards, need 2 or more", ErrOptions, o.Shards)
	}
	if o.Shards > cluster.ShardsMax || o.Replicas > cluster.ReplicasMax {
		return fmt.Errorf("%w: a cluster has at most %d shards, each with at most %d replicas",
			ErrOptions, cluster.ShardsMax, cluster.ReplicasMax)
	}
	if o.Shards == 2 && slices.Contains(o.Kinds, outageKind) {
		return fmt.Errorf("%w: faults of kind %s need %d or more shards, not 2", ErrOptions, outageKind, outageShardsMin)
	}
	if o.Witness && o.Replicas > witnessedMax {
		return fmt.Errorf("%w: a witness is not supported in a group of %d replicas; the limit is %d", ErrOptions, o.Replicas, witnessedMax)
	}
	if !slices.Contains([]string{"", "sync", "async", "memory"}, o.Durability) {
		return fmt.Errorf("%w: Durability is %q, need sync, async or memory", ErrOptions, o.Durability)
	}
	if !slices.Contains([]string{"", "bbolt", "wal"}, o.Log) {
		return fmt.Errorf("%w: Log is %q, need bbolt or wal", ErrOptions, o.Log)
	}
	if err := o.validateBackend(); err != nil {
		return err
	}
	if !slices.Contains([]string{"", cluster.PlacementHash, cluster.PlacementRange}, o.Placement) {
		return fmt.Errorf("%w: Placement is %q, need hash or range", ErrOptions, o.Placement)
	}
	if o.Placement == cluster.PlacementRange && o.Accounts > 0 && o.Accounts < o.Shards {
		return fmt.Errorf("%w: %d accounts are too few for %d shards with range placement", ErrOptions, o.Accounts, o.Shards)
	}
	if !slices.Contains([]string{"", PartitionsNamespaces, PartitionsProxy, PartitionsOff}, o.Partitions) {
		return fmt.Errorf("%w: Partitions is %q, need namespaces, proxy or off", ErrOptions, o.Partitions)
	}
	if o.Rounds < 0 || o.Duration < 0 || o.Away < 0 || o.Clerks < 0 || o.Accounts < 0 || o.Accounts == 1 {
		return fmt.Errorf("%w: Rounds %d, Duration %v, Away %v, Clerks %d, Accounts %d", ErrOptions, o.Rounds, o.Duration, o.Away, o.Clerks, o.Accounts)
	}
	if o.Spill && (o.Placement == cluster.PlacementRange || o.Durability == "memory") {
		return fmt.Errorf("%w: --spill excludes --placement range and --durability memory", ErrOptions)
	}
	return cmp.Or(o.validateJoined(), o.validateMoves(), o.validateKinds())
}

func (o *Options) validateJoined() error {
	given, defaults := *o, Options{Backend: o.Backend}
	given.setDefaults()
	defaults.setDefaults()
	if o.Joined && (given.Replicas != defaults.Replicas || given.Durability != defaults.Durability ||
		given.Log != defaults.Log ||
		given.Placement != defaults.Placement || o.Witness || o.Moves) {
		return fmt.Errorf("%w: --joined excludes --replicas, --durability, --log, --placement, --witness and --moves",
			ErrOptions)
	}
	return nil
}

// movesAccountsMin is the number of accounts for each shard with which no shard runs out of them.
const movesAccountsMin = 10

func (o *Options) validateMoves() error {
	all := *o
	all.setDefaults()
	switch {
	case o.Moves && o.Durability == "async":
		return fmt.Errorf("%w: slots cannot move with durability async", ErrOptions)
	case o.Moves && all.Accounts < movesAccountsMin*all.Shards:
		return fmt.Errorf("%w: %d accounts are too few for moves, need %d for each shard", ErrOptions, all.Accounts, movesAccountsMin)
	default:
		return nil
	}
}

func (o *Options) validateBackend() error {
	switch {
	case !slices.Contains([]string{"", cluster.BackendVR, cluster.BackendRaft}, o.Backend):
		return fmt.Errorf("%w: Backend is %q, need vr or raft", ErrOptions, o.Backend)
	case o.Backend == cluster.BackendRaft && (o.Durability == "async" || o.Witness):
		return fmt.Errorf("%w: backend raft does not support durability async or witnesses", ErrOptions)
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
	o.Rounds = cmp.Or(o.Rounds, 1)
	o.Replicas = cmp.Or(o.Replicas, 3)
	o.Clerks = cmp.Or(o.Clerks, 16)
	o.Accounts = cmp.Or(o.Accounts, 1000)
	if o.Shards == 0 {
		o.Shards = 2
		if slices.Contains(o.Kinds, outageKind) {
			o.Shards = outageShardsMin
		}
	}
	o.Away = cmp.Or(o.Away, 2*time.Minute)
	o.Durability = cmp.Or(o.Durability, "sync")
	o.Backend = cmp.Or(o.Backend, cluster.BackendVR)
	o.Log = cmp.Or(o.Log, "wal")
	o.Placement = cmp.Or(o.Placement, cluster.PlacementHash)
	o.Partitions = cmp.Or(o.Partitions, PartitionsNamespaces)
}

// Fault is one injected fault.
type Fault struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Nodes are the affected nodes.
	Nodes []string `json:"nodes"`
	// NextCommit is the time until a transaction that began after the fault committed on that group.
	NextCommit time.Duration `json:"next_commit_ns"`
	// Probed means that the primary was stopped or partitioned, was replaced, and then received direct requests.
	Probed bool `json:"probed,omitempty"`
	// Effects counts the effects of a link fault, such as dropped packets. EffectsUnit describes them.
	Effects     uint64 `json:"harm,omitempty"`
	EffectsUnit string `json:"harm_of,omitempty"`
	// Repeated is the number of retries of the membership command. Changed is the duration of the change, including the
	// time that new replicas needed to catch up; of several changes, the longest.
	Repeated int           `json:"repeated,omitempty"`
	Changed  time.Duration `json:"changed_ns,omitempty"`
	// Kept is the fraction of their throughput that the other shards kept while one shard was unavailable.
	Kept float64 `json:"kept,omitempty"`
	// Commits is the number of commits until the next fault.
	Commits int `json:"commits"`
	// Answered and Refused count the direct requests to a deposed primary by result, and Gets the concurrent reads
	// through clerks. No response was stale.
	Answered int `json:"answered,omitempty"`
	Refused  int `json:"refused,omitempty"`
	Gets     int `json:"gets,omitempty"`
}

// Probes returns the number of direct requests to a deposed primary.
func (f *Fault) Probes() int { return f.Answered + f.Refused }

// Result is the result of a run.
type Result struct {
	Placement string `json:"placement"`
	// Partitions is the mechanism that injected the link faults.
	Partitions string  `json:"partitions"`
	Faults     []Fault `json:"faults"`
	// Kinds counts the faults by kind.
	Kinds     map[string]int `json:"kinds"`
	Median    time.Duration  `json:"median_next_commit_ns"`
	Commits   uint64         `json:"commits"`
	Conflicts uint64         `json:"conflicts"`
	// Moves is the number of moves of slots; see Options.Moves.
	Moves int `json:"moves,omitempty"`
	// Gets is the number of reads through clerks that were checked for staleness.
	Gets int `json:"gets"`
	// Registers counts the reads and writes of single keys, which were checked for linearizability.
	Registers registers.Counts `json:"registers"`
	// Mixed counts the transactions of the mixed workload, which were checked for strict serializability, and the watch
	// events.
	Mixed model.Counts   `json:"variety"`
	Audit bank.Audit     `json:"audit"`
	Took  time.Duration  `json:"took_ns"`
	Fails map[string]int `json:"failures,omitempty"` // transfers that did not happen, by error
}
