package shardserver

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// The defaults of Options.
const (
	DefaultInDoubtAge          = 2 * time.Second
	DefaultReadWait            = 50 * time.Millisecond
	DefaultHandBackAfter       = 250 * time.Millisecond
	DefaultTerminateEarlyAfter = 10 * time.Millisecond
	DefaultThresholdLag        = 60 * time.Second
	DefaultVersionHorizonLag   = 2 * time.Minute
	DefaultRecordHorizonLag    = 10 * time.Minute
	DefaultAdvanceInterval     = time.Second
	DefaultScanInterval        = 100 * time.Millisecond
	DefaultReportInterval      = time.Second
	DefaultRedriveAge          = 10 * time.Second
	DefaultCallTimeout         = 2 * time.Second
	DefaultUnderWayBytesMax    = 256 << 20
	DefaultReplyBytesMax       = 16 << 20
	DefaultPageBytesMax        = 1 << 20
	DefaultTerminationsMax     = 256
	DefaultEarlyTerminations   = 20
	DefaultWaitsMax            = 1 << 16
	DefaultInFlightMax         = 1 << 16
	DefaultHashVersionsMax     = 1 << 20
)

// Options configure a Server. Shard, Replica and Router are required. For every other field, zero means the default
// named in its comment.
type Options struct {
	// Shard is the number of the shard and of its group, from 1.
	Shard txn.ShardID
	// Replica is this replica's number in the group.
	Replica replication.ReplicaID
	// Format is the format of a new group's log, 1 to 3, which every release that may read the log must know. All
	// replicas of a new group have the same; an existing group has its own. 0: 1.
	Format uint32
	// AddressOf returns the address of a member of the group, for redirects and for the coordinator, or "" if the
	// replica is not a member or its address is unknown. It is called concurrently and must not block. nil: no
	// address is known.
	AddressOf func(replication.ReplicaID) string
	// Router connects to the coordinator and the other shards. The Server does not close it.
	Router Router
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger
	// Leads is called whenever this replica has begun to serve as primary. By default nothing is.
	Leads func(replication.ViewNumber)
	// Env is the clock, and what runs work beside the turns. nil: those of the machine.
	Env env.Env

	// InDoubtAge is how long a transaction may be prepared before the primary terminates it, measured by this
	// process since it first saw the transaction. A large transaction, or one that needed several attempts, has
	// longer, up to a minute. 2 s.
	InDoubtAge time.Duration
	// ReadWait limits how long a read of an update transaction waits for writers of its keys. 50 ms.
	ReadWait time.Duration
	// HandBackAfter is how long any other read waits for writers. Then the server refuses it and the clerk tries
	// again, so that reads waiting for one transaction do not take the capacity that others need. Reads of the latest
	// values wait eight times as long. 250 ms.
	HandBackAfter time.Duration
	// TerminateEarlyAfter is how long a request waits for a prepared transaction before the transaction is
	// terminated early. It is longer for large transactions and for those that needed several attempts. 10 ms;
	// negative: never.
	TerminateEarlyAfter time.Duration
	// EarlyTerminationsPerSecond limits the early terminations. 20.
	EarlyTerminationsPerSecond int
	// TerminationsMax limits the concurrent terminations. At most half of them may be for commits without an END.
	// 256.
	TerminationsMax int
	// RedriveAge is how long a commit of several shards may be without an END before the primary sends the commit to
	// the other shards again, measured since the primary first saw it. 10 s.
	RedriveAge time.Duration

	// ThresholdLag, VersionHorizonLag and RecordHorizonLag are how far the primary keeps these three behind the
	// coordinator's timestamps. The lags of the horizons must not be smaller than that of the threshold, which must
	// be much more than the few seconds by which the coordinator's bound runs ahead. 60 s, 2 min, 10 min.
	ThresholdLag      time.Duration
	VersionHorizonLag time.Duration
	RecordHorizonLag  time.Duration
	// PeriodicMarks raises the threshold every second to half a second behind the newest timestamp, so that every replica can
	// answer reads of a stated age, also after it has lost its group. Otherwise that happens only while there are watches. Nodes
	// set it.
	PeriodicMarks bool

	// ScanInterval is how often the prepared transactions are checked. 100 ms.
	ScanInterval time.Duration
	// AdvanceInterval is how often the primary considers raising threshold and horizons. 1 s.
	AdvanceInterval time.Duration
	// ReportInterval is how often the primary reports itself to the coordinator. 1 s.
	ReportInterval time.Duration
	// CallTimeout limits one call to the coordinator or to another shard. 2 s.
	CallTimeout time.Duration

	// UnderWayBytesMax limits the total size of all waiting requests. Requests that end transactions (CommitTxn,
	// AbortTxn, Fence, EndTxn) have a separate limit of the same size. 256 MiB. Answers are passed on as soon as
	// they are complete; the receiver must limit those that wait to be read.
	UnderWayBytesMax int64
	// ReplyBytesMax limits the values in one reply. 16 MiB.
	ReplyBytesMax int
	// PageBytesMax limits the names and values in a page of a scan, but for its last object. 1 MiB.
	PageBytesMax int
	// WaitsMax limits the requests that wait for transactions to be decided. InFlightMax limits the transactions
	// between pre-validation and their log entry. 65,536 each.
	WaitsMax    int
	InFlightMax int
	// PreparedBytesMax limits the size of all prepared transactions; above it, the primary admits no more. 512 MiB.
	PreparedBytesMax int
	// HeldBackBytesMax limits the old versions that are kept only because a transaction is undecided. While another
	// shard is unreachable, one such transaction may keep all old versions of this shard. Above the limit the shard
	// refuses writes. 4 GiB.
	HeldBackBytesMax int64
	// MemoryMax limits the memory for objects, transactions and decisions, in bytes as history.Front.Bytes estimates
	// them. Above it the shard refuses writes that make an object larger. 0: no limit.
	MemoryMax int64
	// HashVersionsMax is the number of versions above which Describe omits the hash of the state. 1,048,576.
	HashVersionsMax int
	// PreparedMax, DecisionsMax and ReadStampsMax limit the replicated state: prepared transactions, decision
	// records and read stamps. They must be the same on every replica of the shard. The defaults are those of
	// package history. The transactions that need one particular other shard may use at most half of PreparedMax and
	// PreparedBytesMax.
	PreparedMax   int
	DecisionsMax  int
	ReadStampsMax int

	// Omit disables rules of this package (rules.go), OmitHistory those of package history, and OmitTerminator those
	// of package terminate; in tests and the simulator only.
	Omit, OmitHistory, OmitTerminator omit.Set
}

// ErrOptions matches every error of Validate.
var ErrOptions = errors.New("shardserver: bad options")

// Validate returns an error for the first invalid option, or nil.
func (o Options) Validate() error {
	o = o.withDefaults()
	bad := func(format string, arguments ...any) error {
		return fmt.Errorf("%w: %s", ErrOptions, fmt.Sprintf(format, arguments...))
	}
	switch {
	case o.Shard == 0:
		return bad("Shard is 0, which is the coordinator's group")
	case o.Replica == 0:
		return bad("Replica is 0")
	case o.Router == nil:
		return bad("no Router")
	case o.Format > history.FormatNewest:
		return bad("Format is %d, at most %d", o.Format, history.FormatNewest)
	case o.VersionHorizonLag < o.ThresholdLag, o.RecordHorizonLag < o.ThresholdLag:
		return bad("VersionHorizonLag %v and RecordHorizonLag %v may not be smaller than ThresholdLag %v",
			o.VersionHorizonLag, o.RecordHorizonLag, o.ThresholdLag)
	case o.UnderWayBytesMax < 1:
		return bad("UnderWayBytesMax is %d", o.UnderWayBytesMax)
	}
	for _, field := range o.durations() {
		if *field.value <= 0 && field.value != &o.TerminateEarlyAfter {
			return bad("%s is %v", field.name, *field.value)
		}
	}
	for _, field := range o.numbers() {
		if *field.value < 1 {
			return bad("%s is %d", field.name, *field.value)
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
	if o.AddressOf == nil {
		o.AddressOf = func(replication.ReplicaID) string { return "" }
	}
	for _, field := range o.durations() {
		*field.value = cmp.Or(*field.value, field.fallback)
	}
	for _, field := range o.numbers() {
		*field.value = cmp.Or(*field.value, field.fallback)
	}
	o.UnderWayBytesMax = cmp.Or(o.UnderWayBytesMax, DefaultUnderWayBytesMax)
	return o
}

// optionField is an option with its default.
type optionField[T any] struct {
	name     string
	value    *T
	fallback T
}

func (o *Options) durations() []optionField[time.Duration] {
	return []optionField[time.Duration]{
		{"InDoubtAge", &o.InDoubtAge, DefaultInDoubtAge},
		{"ReadWait", &o.ReadWait, DefaultReadWait},
		{"HandBackAfter", &o.HandBackAfter, DefaultHandBackAfter},
		{"TerminateEarlyAfter", &o.TerminateEarlyAfter, DefaultTerminateEarlyAfter},
		{"RedriveAge", &o.RedriveAge, DefaultRedriveAge},
		{"ThresholdLag", &o.ThresholdLag, DefaultThresholdLag},
		{"VersionHorizonLag", &o.VersionHorizonLag, max(DefaultVersionHorizonLag, o.ThresholdLag)},
		{"RecordHorizonLag", &o.RecordHorizonLag, max(DefaultRecordHorizonLag, o.ThresholdLag)},
		{"ScanInterval", &o.ScanInterval, DefaultScanInterval},
		{"AdvanceInterval", &o.AdvanceInterval, DefaultAdvanceInterval},
		{"ReportInterval", &o.ReportInterval, DefaultReportInterval},
		{"CallTimeout", &o.CallTimeout, DefaultCallTimeout},
	}
}

func (o *Options) numbers() []optionField[int] {
	return []optionField[int]{
		{"EarlyTerminationsPerSecond", &o.EarlyTerminationsPerSecond, DefaultEarlyTerminations},
		{"TerminationsMax", &o.TerminationsMax, DefaultTerminationsMax},
		{"ReplyBytesMax", &o.ReplyBytesMax, DefaultReplyBytesMax},
		{"PageBytesMax", &o.PageBytesMax, DefaultPageBytesMax},
		{"WaitsMax", &o.WaitsMax, DefaultWaitsMax},
		{"InFlightMax", &o.InFlightMax, DefaultInFlightMax},
		{"HashVersionsMax", &o.HashVersionsMax, DefaultHashVersionsMax},
	}
}
