package raft

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/nonnegative"
	"github.com/viewline/viewline/replication"
)

// Defaults for fields of Options that are 0.
const (
	ViewChangeTimeoutDefault  = 300 * time.Millisecond
	commitIntervalDefault     = 50 * time.Millisecond
	requestTimeoutDefault     = time.Second
	fetchTimeoutDefault       = 5 * time.Second
	checkpointEveryDefault    = 1 << 16
	checkpointBytesDefault    = 64 << 20
	operationBytesMaxDefault  = 20 << 20
	queueMaxDefault           = 1 << 16
	queueBytesMaxDefault      = 64 << 20
	readsMaxDefault           = 1 << 16
	messagesMaxDefault        = 1 << 10
	messagesBytesMaxDefault   = 64 << 20
	batchEntriesMaxDefault    = 512
	batchBytesMaxDefault      = 1 << 20
	inFlightMaxDefault        = 4
	entryCacheBytesMaxDefault = 16 << 20
	retainedBytesMaxDefault   = 1 << 30
)

const (
	// batchEntriesMax is the limit of hashicorp/raft.
	batchEntriesMax = 1024
)

// Options describes one replica of one group.
type Options struct {
	// Group is used in log messages, and to identify the owner of the storage; the transport knows its group.
	Group replication.GroupID
	// Cluster keeps a storage from being opened in another cluster. All zero: clusters are not distinguished.
	Cluster [16]byte
	// Incarnation is 0 at first. A replica that has lost its storage, or has only an old copy of it, has lost its votes
	// and acknowledgements. Open it on a new storage with a larger Incarnation than its group knows; it participates
	// once the group has committed a membership with this Incarnation.
	Incarnation uint64
	// Self is this replica, one of Members. All initial replicas of a group have the same Members, 1 to 63. Leave
	// them as they are when the members change: a replica uses the members in its log.
	Self    replication.ReplicaID
	Members []replication.ReplicaID
	// Joining means that the group exists, and Reconfigure will add this replica. Self must be larger than the id of
	// any current or former member. Members are the replicas to contact: members of the current epoch, or reachable
	// members of an older one. Leave Joining set after the replica has become a member.
	Joining bool

	// FirstPrimary is the preferred first leader of a new group. It must be one of Members, and the same on all of
	// them. The others triple their timeout for the first election. Give groups on the same machines different values
	// to spread the leaders. 0 means no preference.
	FirstPrimary replication.ReplicaID

	// Transport carries messages to the other members. It may be nil in a group of one.
	Transport Transport
	// Storage is owned by this replica. Close closes it; if Open fails, the caller must close it.
	Storage *Storage
	// Durability must match the storage's; zero: DurabilitySync.
	Durability Durability
	// Journal, if set, shares the fsyncs of this log with those of other replicas. It may change between runs.
	Journal *Journal
	// DiskSpace, if set, measures the free space of the storage in place of the file system.
	DiskSpace replication.DiskMeter
	// StateMachine is the program that the group replicates, in its state before operation 1. Open restores it from
	// the newest snapshot.
	StateMachine replication.StateMachine
	// Logger logs elections, snapshots and failures. Messages of hashicorp/raft itself are logged at level Debug, and
	// each of its warnings at most once a minute. nil: nothing is logged.
	Logger *slog.Logger
	// Trace, if set, is called with every message and after changes of the replica's view, status or members. It is called
	// concurrently, and must return quickly.
	Trace func(TraceEvent)

	// ViewChangeTimeout is the election timeout. A follower that hears nothing for a random time between one and two
	// timeouts starts an election, and retries at the same interval. A leader that does not hear from a majority for
	// one timeout steps down. Four heartbeats are sent per timeout. An election needs two disk writes by the candidate,
	// and then two by the voters: if these take longer than the timeout, no election succeeds. It should also cover
	// several round trips: unlike in replication/vr, it does not adapt to slow links and disks. The minimum is 10 ms.
	ViewChangeTimeout time.Duration
	// Leases makes this replica request and grant leases, under which ReadBarrier needs no messages. They depend on
	// clocks; see the package documentation. The value may differ between replicas, and change at any restart. A
	// replica that ran with leases must stay down for its previous ViewChangeTimeout before it starts with a shorter
	// one, or with a release that has no leases.
	Leases bool
	// CommitInterval is how soon an idle leader sends its commit index to the followers. The default is 50 ms.
	CommitInterval time.Duration
	// RequestTimeout is how long a call to another replica may take. Entries may take longer on a slow link: after
	// this time, the leader checks whether they were lost. The default is 1 s.
	RequestTimeout time.Duration
	// FetchTimeout is how long the fetch of a snapshot may make no progress. The default is 5 s.
	FetchTimeout time.Duration

	// A snapshot is written after CheckpointEvery operations or CheckpointBytes bytes of operations, whichever comes
	// first. The log is kept back to the snapshot before the newest. The defaults are 65,536 and 64 MiB.
	CheckpointEvery uint64
	CheckpointBytes int
	// CheckpointEveryMax replaces CheckpointEvery while the operations since the last snapshot are smaller than that
	// snapshot, so that a large state is not rewritten for a few changes. Of a snapshot of files only the head counts,
	// since files are written once. With 0, CheckpointEvery always applies.
	CheckpointEveryMax uint64
	// RetainedBytesMax bounds the extra log that a leader retains, on disk or in memory, so that a follower that
	// restores a snapshot does not need another snapshot afterwards. If the group writes more than this during a
	// restore, the follower never catches up under that load. The counter log_retained_bytes in Status has the current
	// amount. The default is 1 GiB.
	RetainedBytesMax int

	// OperationBytesMax is the largest operation; larger ones are refused with replication.ErrTooLarge.
	// The default is 20 MiB.
	OperationBytesMax int
	// QueueMax and QueueBytesMax bound the pending operations; more are rejected with replication.ErrOverloaded.
	// QueueBytesMax is at least OperationBytesMax. The defaults are 65,536 and 64 MiB.
	QueueMax, QueueBytesMax int
	// ReadsMax bounds the waiting read barriers. The default is 65,536.
	ReadsMax int
	// MessagesMax and MessagesBytesMax bound the queue of incoming messages; more are dropped.
	// The last one may exceed MessagesBytesMax. The defaults are 1,024 and 64 MiB.
	MessagesMax, MessagesBytesMax int
	// BacklogBytesMax is the size of the committed entries that may wait for a follower's state machine. Above it, the
	// follower delays new entries. By default, up to 128 batches wait.
	BacklogBytesMax int
	// BatchEntriesMax and BatchBytesMax bound the entries of one message, except that a single entry may be larger.
	// InFlightMax, at least 2, bounds the AppendEntries requests in flight to one follower. BatchEntriesMax is at most
	// 1,024. A leader writes up to BatchEntriesMax + 1 operations to its log at once; only QueueBytesMax bounds their
	// size. The defaults are 512, 1 MiB and 4.
	BatchEntriesMax, BatchBytesMax, InFlightMax int
	// EntryCacheBytesMax bounds the newest entries that are also kept in memory, for sending and applying them.
	// The default is 16 MiB.
	EntryCacheBytesMax int
}

// Validate returns an ErrOptions that names the invalid field, or nil.
func (o Options) Validate() error {
	members := slices.Sorted(slices.Values(o.Members))
	switch {
	case o.Storage == nil:
		return fmt.Errorf("%w: no Storage", ErrOptions)
	case o.StateMachine == nil:
		return fmt.Errorf("%w: no StateMachine", ErrOptions)
	case len(members) < 1 || len(members) > membersMax:
		return fmt.Errorf("%w: %d members, must be 1 to %d", ErrOptions, len(members), membersMax)
	case members[0] == 0 || len(slices.Compact(slices.Clone(members))) < len(members):
		return fmt.Errorf("%w: members %v: ids must be unique and at least 1", ErrOptions, members)
	case o.Self == 0 || !o.joins() && !slices.Contains(members, o.Self):
		return fmt.Errorf("%w: %d is not among the members %v", ErrOptions, o.Self, members)
	case o.Transport == nil && (len(members) > 1 || o.joins()):
		return fmt.Errorf("%w: no Transport in a group of %d", ErrOptions, len(members))
	case o.Durability >= durabilities:
		return fmt.Errorf("%w: unknown %v", ErrOptions, o.Durability)
	}
	if err := nonnegative.Fields(o); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if err := o.validateFirstPrimary(); err != nil {
		return err
	}
	o = o.withDefaults()
	switch {
	case o.QueueBytesMax < o.OperationBytesMax:
		return fmt.Errorf("%w: QueueBytesMax %d is less than OperationBytesMax %d", ErrOptions, o.QueueBytesMax, o.OperationBytesMax)
	case o.BatchEntriesMax > batchEntriesMax:
		return fmt.Errorf("%w: BatchEntriesMax %d is more than %d", ErrOptions, o.BatchEntriesMax, batchEntriesMax)
	case o.InFlightMax < 2:
		return fmt.Errorf("%w: InFlightMax %d is less than 2", ErrOptions, o.InFlightMax)
	}
	if err := hraft.ValidateConfig(o.config()); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return nil
}

// joins reports whether the group existed before this incarnation of the replica.
func (o Options) joins() bool { return o.Joining || o.Incarnation > 0 }

// inFlightEntriesMax is how many entries may be in flight to a follower that is up to date.
func (o Options) inFlightEntriesMax() uint64 {
	return uint64(o.BatchEntriesMax) * uint64(o.InFlightMax)
}

func (o Options) self() peer { return peer{o.Self, o.Incarnation} }

func (o Options) withDefaults() Options {
	o.ViewChangeTimeout = cmp.Or(o.ViewChangeTimeout, ViewChangeTimeoutDefault)
	o.CommitInterval = cmp.Or(o.CommitInterval, commitIntervalDefault)
	o.RequestTimeout = cmp.Or(o.RequestTimeout, requestTimeoutDefault)
	o.FetchTimeout = cmp.Or(o.FetchTimeout, fetchTimeoutDefault)
	o.CheckpointEvery = cmp.Or(o.CheckpointEvery, checkpointEveryDefault)
	o.CheckpointBytes = cmp.Or(o.CheckpointBytes, checkpointBytesDefault)
	o.RetainedBytesMax = cmp.Or(o.RetainedBytesMax, retainedBytesMaxDefault)
	o.OperationBytesMax = cmp.Or(o.OperationBytesMax, operationBytesMaxDefault)
	o.QueueMax = cmp.Or(o.QueueMax, queueMaxDefault)
	o.QueueBytesMax = cmp.Or(o.QueueBytesMax, max(queueBytesMaxDefault, o.OperationBytesMax))
	o.ReadsMax = cmp.Or(o.ReadsMax, readsMaxDefault)
	o.MessagesMax = cmp.Or(o.MessagesMax, messagesMaxDefault)
	o.MessagesBytesMax = cmp.Or(o.MessagesBytesMax, messagesBytesMaxDefault)
	o.BatchEntriesMax = cmp.Or(o.BatchEntriesMax, batchEntriesMaxDefault)
	o.BatchBytesMax = cmp.Or(o.BatchBytesMax, batchBytesMaxDefault)
	o.InFlightMax = cmp.Or(o.InFlightMax, inFlightMaxDefault)
	o.EntryCacheBytesMax = cmp.Or(o.EntryCacheBytesMax, entryCacheBytesMaxDefault)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Transport == nil {
		o.Transport = noTransport{}
	}
	return o
}

// never is longer than any process runs.
const never = 100 * 365 * 24 * time.Hour

// config converts the options, after defaults have been filled in, to those of hashicorp/raft. The library writes no
// snapshots by itself: this package decides when.
func (o Options) config() *hraft.Config {
	config := hraft.DefaultConfig()
	config.LocalID = o.self().server()
	config.HeartbeatTimeout = o.ViewChangeTimeout
	config.ElectionTimeout = o.ViewChangeTimeout
	config.LeaderLeaseTimeout = o.ViewChangeTimeout
	config.CommitTimeout = o.CommitInterval
	config.MaxAppendEntries = o.BatchEntriesMax
	config.BatchApplyCh = true
	config.ShutdownOnRemove = false
	config.SnapshotInterval = never
	config.SnapshotThreshold = math.MaxUint64
	config.TrailingLogs = 0 // the guard decides what is kept
	config.NoLegacyTelemetry = true
	return config
}
