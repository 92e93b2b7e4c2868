package shardserver

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// The defaults of Options.
const (
	defaultInDoubtAge          = 2 * time.Second
	defaultReadWait            = 50 * time.Millisecond
	defaultHandBackAfter       = 250 * time.Millisecond
	defaultTerminateEarlyAfter = 10 * time.Millisecond
	defaultThresholdLag        = 60 * time.Second
	DefaultVersionHorizonLag   = 2 * time.Minute
	defaultRecordHorizonLag    = 10 * time.Minute
	defaultAdvanceInterval     = time.Second
	defaultScanInterval        = 100 * time.Millisecond
	defaultReportInterval      = time.Second
	defaultRedriveAge          = 10 * time.Second
	defaultCallTimeout         = 2 * time.Second
	defaultUnderWayBytesMax    = 256 << 20
	defaultReplyBytesMax       = 16 << 20
	defaultPageBytesMax        = 1 << 20
	defaultTerminationsMax     = 256
	defaultEarlyTerminations   = 20
	defaultWaitsMax            = 1 << 16
	defaultInFlightMax         = 1 << 16
	defaultHashVersionsMax     = 1 << 20
)

// Options configure a Server. Shard, Replica and Router are required. For every other field, zero selects the default.
type Options struct {
	// Shard is the number of the shard and of its group, from 1.
	Shard txn.ShardID
	// Replica is this replica's number in the group.
	Replica replication.ReplicaID
	// MovesEnabled enables moves in a new group. All its replicas must use the same value. See Server.Upgrade for an
	// existing group.
	MovesEnabled bool
	// AddressOf returns the address of a group member, for redirects and for reports to the coordinator. It returns ""
	// if the replica is not a member or its address is unknown. It is called concurrently and must not block. By
	// default, no address is known.
	AddressOf func(replication.ReplicaID) string
	// Router connects to the coordinator and the other shards. The Server does not close it.
	Router Router
	// LocalCoordinator, if set, returns the coordinator's replica in this process, or nil. With one, a read that needs a
	// new timestamp waits for one round of messages instead of two. It must not block.
	LocalCoordinator func() Coordinator
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger
	// Leads, if set, is called whenever this replica starts to serve as primary.
	Leads func(replication.ViewNumber)
	// ObserveQueueWait, if set, receives the duration of each wait of a transaction in the wait queues, when it ends.
	// It must not block or call the Server.
	ObserveQueueWait func(time.Duration)
	// Trace, if set, receives the entries that this replica proposes and applies.
	Trace *trace.Probe
	// Backlog, if set, counts the unfinished work, by which a node notices that the replica has stalled.
	Backlog *diskwatch.Backlog
	// Env provides the clock and runs goroutines. By default, they are the real ones.
	Env env.Env

	// InDoubtAge is how long a transaction may stay prepared before the primary terminates it, measured from when this
	// process first saw it. Large and retried transactions get more time, up to a minute. Default: 2 s.
	InDoubtAge time.Duration
	// readWait limits how long a read of an update transaction waits for undecided writers of its keys. For the
	// replication of a decision, it waits as long as a read of the latest values. Default: 50 ms.
	readWait time.Duration
	// HandBackAfter limits how long any other read waits for writers. The read then fails and the clerk retries it.
	// Reads of the latest values wait eight times as long. Default: 250 ms.
	HandBackAfter time.Duration
	// terminateEarlyAfter is how long a prepared transaction may block a request before it is terminated early. Large
	// and retried transactions get more time. A negative value disables early termination. Default: 10 ms.
	terminateEarlyAfter time.Duration
	// earlyTerminationsPerSecond limits the rate of early terminations. Default: 20.
	earlyTerminationsPerSecond int
	// TerminationsMax limits the concurrent terminations. At most half of them resend commits (see RedriveAge).
	// Default: 256.
	TerminationsMax int
	// RedriveAge is how long a multi-shard commit may lack its EndTxn before the primary resends it to the other
	// participants, measured from when the primary first saw it. Default: 10 s.
	RedriveAge time.Duration

	// ThresholdLag, VersionHorizonLag and RecordHorizonLag are how far the threshold and the two horizons trail the
	// coordinator's timestamps. The horizons' lags must be at least ThresholdLag. Defaults: 60 s, 2 min, 10 min.
	// The default of ThresholdLag is at most half of VersionHorizonLag, so that a watch, which may be as far behind as
	// the threshold, stays above the horizon.
	ThresholdLag      time.Duration
	VersionHorizonLag time.Duration
	RecordHorizonLag  time.Duration
	// ExtraHistory keeps old versions beyond VersionHorizonLag, for up to a day, while they take little space. It may
	// differ between replicas; the primary's value applies.
	ExtraHistory bool
	// ExtraHistoryBytesMax returns a limit on the size of those versions. They also take at most an eighth of what is
	// free of MemoryMax, or 8 MiB without that. It must not block or call the Server. Default: 8 MiB.
	ExtraHistoryBytesMax func() int64
	// PeriodicMarks advances the resolved timestamp every second, to half a second behind the newest timestamp. Every
	// replica can then serve stale reads, even when it is cut off from its group. Otherwise the resolved timestamp is
	// kept recent only on demand. Nodes enable it.
	PeriodicMarks bool
	// MayRest reports whether an idle primary may stop advancing its limits, despite PeriodicMarks. By default it may
	// not. MayRest must not block or call the Server.
	MayRest func() bool

	// scanInterval is how often the terminator checks the prepared transactions. Default: 100 ms.
	scanInterval time.Duration
	// AdvanceInterval is how often the primary considers raising the threshold and the horizons. Default: 1 s.
	AdvanceInterval time.Duration
	// reportInterval is how often the primary reports itself to the coordinator. Default: 1 s.
	reportInterval time.Duration
	// CallTimeout limits one request to the coordinator or to another shard. Default: 2 s.
	CallTimeout time.Duration

	// underWayBytesMax limits the total size of the requests in progress. Requests that end transactions (CommitTxn,
	// AbortTxn, Fence, EndTxn) have a separate budget of the same size. Responses do not count: the caller of Handle
	// must bound those that it queues. Default: 256 MiB.
	underWayBytesMax int64
	// replyBytesMax limits the values in the response to one read. Default: 16 MiB.
	replyBytesMax int
	// PageBytesMax limits the keys and values in one page of a scan, except for its last entry. Default: 1 MiB.
	PageBytesMax int
	// waitsMax limits the requests that wait for transactions to be decided and, separately, each kind of request that
	// waits for the coordinator. InFlightMax limits the transactions that are admitted but not yet applied. Default:
	// 65,536 each.
	waitsMax    int
	InFlightMax int
	// PreparedBytesMax limits the total size of the prepared transactions; above it, the primary admits no more.
	// Default: 512 MiB.
	PreparedBytesMax int
	// WatchBytesMax limits the size of the waiting watch requests, and their number to one for each KiB. The default and
	// the maximum are 32 MiB and 16,384.
	WatchBytesMax int
	// heldBackBytesMax limits the old versions that are kept only because a transaction is undecided. While another
	// shard is unreachable, one such transaction can retain every old version of this shard. Above the limit, the shard
	// refuses writes. Default: 4 GiB.
	heldBackBytesMax int64
	// MemoryMax limits the memory for keys, versions and transactions, in bytes as history.Primary.Bytes estimates them.
	// Above it, the primary shortens the history. It refuses a transaction only if live data alone would grow beyond
	// the limit, and it cannot spill. Decision records do not count. Default: no limit.
	MemoryMax int64
	// DecisionBytesMax limits the memory for decision records. Above it, the primary raises the record horizon early.
	// ReadStampBytesMax limits that for the primary's read timestamps. By default, only their numbers are limited.
	DecisionBytesMax, ReadStampBytesMax int64
	// DropsBeforeRestore makes a replica drop its state before it loads a checkpoint, so that it never has two in
	// memory. It then serves no stale reads until the restore has ended.
	DropsBeforeRestore bool
	// Disk, if set, lets the replica keep its data on disk when they outgrow MemoryMax. Nodes set it.
	Disk *rowfiles.Disk
	// hashVersionsMax is the number of versions above which Describe omits the hash of the state. Default: 1,048,576.
	hashVersionsMax int
	// PreparedMax, DecisionsMax and ReadStampsMax limit the replicated state: prepared transactions, decision records
	// and read timestamps. They must be the same on every replica of the shard. The defaults are those of package
	// history. The transactions that involve any one other shard may use at most half of PreparedMax and of
	// PreparedBytesMax.
	PreparedMax   int
	DecisionsMax  int
	ReadStampsMax int
	// DecisionRunMax limits the decisions that are packed together, up to the default of 65,536. It may differ between
	// replicas; tests use small values.
	DecisionRunMax int
}

// errOptions matches every error of Validate.
var errOptions = errors.New("shardserver: bad options")

// Validate returns an error for the first invalid option, or nil.
func (o Options) Validate() error {
	o = o.withDefaults()
	invalid := func(format string, arguments ...any) error {
		return fmt.Errorf("%w: %s", errOptions, fmt.Sprintf(format, arguments...))
	}
	switch {
	case o.Shard == 0:
		return invalid("Shard is 0, which is the coordinator's group")
	case o.Replica == 0:
		return invalid("Replica is 0; replicas are numbered from 1")
	case o.Router == nil:
		return invalid("Router is nil")
	case o.VersionHorizonLag < o.ThresholdLag, o.RecordHorizonLag < o.ThresholdLag:
		return invalid("VersionHorizonLag %v and RecordHorizonLag %v may not be smaller than ThresholdLag %v",
			o.VersionHorizonLag, o.RecordHorizonLag, o.ThresholdLag)
	case o.underWayBytesMax < 1:
		return invalid("UnderWayBytesMax is %d; it must be positive", o.underWayBytesMax)
	}
	for _, field := range o.durations() {
		if *field.value <= 0 && field.value != &o.terminateEarlyAfter {
			return invalid("%s is %v; it must be positive", field.name, *field.value)
		}
	}
	for _, field := range o.numbers() {
		if *field.value < 1 {
			return invalid("%s is %d; it must be positive", field.name, *field.value)
		}
	}
	return nil
}

// withDefaults sets every zero field that has a default.
func (o Options) withDefaults() Options {
	o.Env = env.Or(o.Env)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Leads == nil {
		o.Leads = func(replication.ViewNumber) {}
	}
	if o.ExtraHistoryBytesMax == nil {
		o.ExtraHistoryBytesMax = func() int64 { return rows.ExtraBytesSmall }
	}
	if o.MayRest == nil {
		o.MayRest = func() bool { return false }
	}
	if o.AddressOf == nil {
		o.AddressOf = func(replication.ReplicaID) string { return "" }
	}
	for _, field := range o.durations() {
		*field.value = cmp.Or(*field.value, field.fallback)
	}
	for _, field := range o.numbers() {
		*field.value = cmp.Or(*field.value, field.fallback)
	}
	o.underWayBytesMax = cmp.Or(o.underWayBytesMax, defaultUnderWayBytesMax)
	return o
}

// optionField is an option with its default.
type optionField[T any] struct {
	name     string
	value    *T
	fallback T
}

func (o *Options) durations() []optionField[time.Duration] {
	thresholdLag := defaultThresholdLag
	if o.VersionHorizonLag > 0 {
		thresholdLag = min(thresholdLag, o.VersionHorizonLag/2)
	}
	return []optionField[time.Duration]{
		{"InDoubtAge", &o.InDoubtAge, defaultInDoubtAge},
		{"ReadWait", &o.readWait, defaultReadWait},
		{"HandBackAfter", &o.HandBackAfter, defaultHandBackAfter},
		{"TerminateEarlyAfter", &o.terminateEarlyAfter, defaultTerminateEarlyAfter},
		{"RedriveAge", &o.RedriveAge, defaultRedriveAge},
		{"ThresholdLag", &o.ThresholdLag, thresholdLag},
		{"VersionHorizonLag", &o.VersionHorizonLag, max(DefaultVersionHorizonLag, o.ThresholdLag)},
		{"RecordHorizonLag", &o.RecordHorizonLag, max(defaultRecordHorizonLag, o.ThresholdLag)},
		{"ScanInterval", &o.scanInterval, defaultScanInterval},
		{"AdvanceInterval", &o.AdvanceInterval, defaultAdvanceInterval},
		{"ReportInterval", &o.reportInterval, defaultReportInterval},
		{"CallTimeout", &o.CallTimeout, defaultCallTimeout},
	}
}

func (o *Options) numbers() []optionField[int] {
	return []optionField[int]{
		{"EarlyTerminationsPerSecond", &o.earlyTerminationsPerSecond, defaultEarlyTerminations},
		{"TerminationsMax", &o.TerminationsMax, defaultTerminationsMax},
		{"ReplyBytesMax", &o.replyBytesMax, defaultReplyBytesMax},
		{"PageBytesMax", &o.PageBytesMax, defaultPageBytesMax},
		{"WaitsMax", &o.waitsMax, defaultWaitsMax},
		{"InFlightMax", &o.InFlightMax, defaultInFlightMax},
		{"HashVersionsMax", &o.hashVersionsMax, defaultHashVersionsMax},
	}
}
