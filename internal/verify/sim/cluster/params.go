package cluster

import (
	"time"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
)

// Params are the workload and the fault profile of one seed. Rates are per thousand.
type Params struct {
	// Objects is the number of keys. Replicas holds the group sizes of the coordinator and of each shard.
	Shards, Objects int
	Replicas        [4]int
	// Each of the Clerks has Callers concurrent callers, and each caller makes Calls calls.
	Clerks, Callers, Calls int
	PauseMax               time.Duration // between two calls

	// The rates of View, GetLatest and Outcome calls. The remaining calls are updates.
	Views, Latest, Outcomes int
	Inquiries               int // Outcome calls for transactions that another client may still be committing
	ReadsMax, WritesMax     int
	Deletes, Blind          int
	Scans                   int // Views and updates that scan a range
	Watchers                int // machines that watch some ranges
	Ago                     int // ViewAgo calls, which any replica may serve
	ReadOnly                int // updates that write nothing
	// Changes is the rate of writes that are atomic operations or have a TTL, and of updates that write numbers.
	// Smaller shares of updates have conditions, delete ranges, or read their own writes.
	Changes int
	// Within is the rate of additions that use AddWithin.
	Within int
	// bounded is the rate of numeric writes that use AddBounded.
	bounded int
	// consistent is the rate of clerks with consistent reads, and speculative that of clerks with clerk.Speculative.
	consistent, speculative int
	// judgesAll requires every run to see one state, even if its clerk does not promise that.
	judgesAll bool
	// successive is the rate of updates that begin with several reads and pauses. A third as many calls do that in a
	// transaction from Begin, and abort it.
	successive int
	// shared is the rate of updates and views that goroutines share, and stamped that of updates with stamped writes.
	shared, stamped int
	// Limits is the rate of numeric writes that approach the 64-bit range or the size limit of a value.
	Limits int
	// Patience is the timeout of a call. Impatient is the rate of calls with a much shorter one.
	Patience  time.Duration
	Impatient int
	// CacheBytes is the size of each clerk's cache.
	CacheBytes int
	// Pondering is the longest time that a caller holds a snapshot before it reads.
	Pondering time.Duration

	// Future is the rate of faults that are followed by a read at a timestamp that has not been issued.
	Future int

	// Others configures the raw clients.
	Others Others

	// Steady exempts the coordinator from faults that target one group.
	Steady bool
	// Trouble is the duration of the fault phase, FaultEvery the mean interval between faults, and AwayMax the longest
	// duration of a fault.
	Trouble, FaultEvery, AwayMax time.Duration
	Faults                       [faultCount]int // the weight of each kind

	Network     virtual.Network
	Delays      Delays
	Stutter     int // steps of a machine that are followed by a pause
	ClockOffset time.Duration
	ClockPPM    int64

	SlowDisk, CrashInWrite, FailingWrite int
	// DamagedFile is the rate of restarts of a group's first replica that find a file of its checkpoint damaged.
	DamagedFile int

	// ByRange selects range placement.
	ByRange bool
	// MoveEvery is the mean interval between changes of the slots, which need two shards; 0 means
	// never. CrashInMove is the rate of the steps of a move during which a primary crashes.
	MoveEvery   time.Duration
	CrashInMove int
	// MovePartBytes is as in coordinator.Options.
	MovePartBytes int64
	Fleet         Fleet
	// QueueMax limits the proposals in flight at a shard; default 1,024.
	QueueMax int

	// The services' options.
	CheckpointEvery              uint64
	Leases                       bool
	InDoubtAge, RedriveAge       time.Duration
	Threshold, Versions, Records time.Duration // lags
	ReadStampsMax, PreparedMax   int
	DecisionsMax, InFlightMax    int
	PageBytesMax                 int
	PeriodicMarks                bool

	// Omit disables safety rules. It has an effect only in the mutant build; see docs/internals/MUTATIONS.md.
	Omit omit.Set

	spills bool       // the shards have disks, and little memory
	sink   *eventSink // nil: the run is not traced
}

// boundAhead is a little more than the coordinator's high-water mark usually runs ahead of its timestamps. With a much
// smaller threshold lag, the shards would reject every transaction as too old.
const boundAhead = time.Second

// DrawBaseParams draws the base parameters of a seed, with the log formats of a new cluster. Each kind of fault is
// enabled in about half of the seeds.
func DrawBaseParams(seed uint64) Params {
	r := virtual.NewRandom(seed, 100)
	sometimes := func(most int) int {
		if r.Below(2) == 0 {
			return 0
		}
		return r.Between(most/4, most)
	}
	const ms = time.Millisecond
	p := Params{
		Shards: r.Between(1, 3), Clerks: r.Between(1, 2), Callers: r.Between(1, 3), Calls: r.Between(2, 4),
		PauseMax: r.Span(ms, 60*ms), Views: sometimes(400), Latest: sometimes(200), Outcomes: sometimes(100),
		ReadsMax: r.Between(1, 3), WritesMax: r.Between(1, 3), Deletes: sometimes(400), Blind: sometimes(400),
		Patience: r.Span(500*ms, 3000*ms), Impatient: sometimes(300),
		Trouble: r.Span(200*ms, 700*ms), FaultEvery: r.Span(10*ms, 100*ms), AwayMax: r.Span(100*ms, 500*ms),
		Network: virtual.Network{
			LatencyMin: r.Span(50*time.Microsecond, 200*time.Microsecond), LatencyMax: r.Span(300*time.Microsecond, 3*ms),
			Tail: sometimes(100), TailMax: r.Span(5*ms, 100*ms), Loss: sometimes(100), Repeat: sometimes(100),
		},
		Stutter: sometimes(3), ClockOffset: time.Duration(sometimes(3000)) * ms, ClockPPM: int64(sometimes(20_000)),
		SlowDisk: sometimes(100), CrashInWrite: sometimes(4), FailingWrite: sometimes(2),
		CheckpointEvery: uint64(r.Between(5, 200)), Leases: r.Below(4) == 0,
		InDoubtAge: r.Span(50*ms, 300*ms), RedriveAge: r.Span(100*ms, 300*ms),
	}
	for i := range p.Replicas {
		p.Replicas[i] = 3
		if r.Below(2) == 0 {
			p.Replicas[i] = 1
		}
	}
	for i := range faultSuspend { // faultWeights adds that one
		p.Faults[i] = sometimes(100)
	}
	p.Objects = r.Between(p.Shards, p.Shards+3)
	if r.Below(4) == 0 {
		p.Threshold = r.Span(boundAhead, boundAhead+1500*ms)
		p.Versions, p.Records = p.Threshold+r.Span(0, 200*ms), p.Threshold+r.Span(0, 500*ms)
	}
	if r.Below(8) == 0 {
		p.ReadStampsMax = r.Between(1, 2)
	}
	if r.Below(4) < 3 { // the other seeds only read and write single keys
		p.ByRange = r.Below(2) == 0
		p.Scans, p.Ago, p.Changes = sometimes(500), sometimes(400), sometimes(500)
		p.Watchers = r.Below(16) / 15 // DrawParams adds more; they would slow the search for mutants
	}
	p.ReadOnly, p.PageBytesMax = sometimes(300), r.Below(2)*r.Between(1, 30)
	return p
}
