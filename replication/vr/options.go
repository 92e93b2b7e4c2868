package vr

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/nonnegative"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// Defaults for fields of Options that are 0.
const (
	TickIntervalDefault         = 10 * time.Millisecond
	HeartbeatIntervalDefault    = 50 * time.Millisecond
	ViewChangeTimeoutMinDefault = 300 * time.Millisecond
	ViewChangeTimeoutMaxDefault = 600 * time.Millisecond
	leaseMarginPercentDefault   = 10
	resendIntervalDefault       = 100 * time.Millisecond
	FetchTimeoutDefault         = 5 * time.Second
	HoldTimeoutDefault          = 30 * time.Second
	fetchDutyPercentDefault     = 20
	CheckpointEveryDefault      = 1 << 16
	checkpointBytesDefault      = 64 << 20
	operationBytesMaxDefault    = 20 << 20
	queueMaxDefault             = 1 << 16
	queueBytesMaxDefault        = 64 << 20
	readsMaxDefault             = 1 << 16
	messagesMaxDefault          = 1 << 14
	messagesBytesMaxDefault     = 64 << 20
)

// holdCheckpointsMax is the default of Options.HoldCheckpointsMax.
const holdCheckpointsMax = 16

// ServeBytesPerSecondMin is the lowest limit for serving checkpoints: one chunk per second.
const ServeBytesPerSecondMin = 256 << 10

// Options describes one replica of one group.
type Options struct {
	// Group is used in log messages only; the transport knows its group.
	Group replication.GroupID
	// Cluster distinguishes the storages of different clusters. All zero disables that check.
	Cluster [16]byte
	// Incarnation is 0 at first. A replica that has lost its storage, or has only an old copy, has forgotten its
	// promises. Open it with a larger Incarnation than its group knows. It participates once the group has committed a
	// membership that names this Incarnation.
	Incarnation uint64
	// Witness is the member that has no state machine, or 0. It stores log entries, counts in every quorum, and needs
	// one to three other members. All initial replicas of a group name the same witness; a replica that joins as a
	// witness names itself.
	Witness replication.ReplicaID
	// Self is this replica, one of Members. All initial replicas of a group have the same Members, 1 to 63. If the
	// storage has a later epoch, its members take precedence; leave the options unchanged.
	Self    replication.ReplicaID
	Members []replication.ReplicaID
	// Joining starts the replica as a learner of an existing group, to be added by Reconfigure. Self must be larger
	// than any id that the group has used. Members are the replicas to fetch from: reachable members of the current or
	// an earlier epoch. Leave Joining set after the replica has become a member.
	Joining bool

	// Transport carries messages to the other members. It may be nil in a group of one.
	Transport Transport
	// Storage belongs to this replica. Close closes it; if Open fails, the caller must.
	Storage Storage
	// Durability must match the storage's. The default is DurabilitySync.
	Durability Durability
	// RefuseDamage makes Open fail with an ErrDamaged if part of the log or checkpoint is corrupt. The storage stays
	// unchanged, so that an operator can inspect it. By default the replica recovers from the other members, and counts
	// as one of the f failures meanwhile.
	RefuseDamage bool
	// StateMachine is the program that the group replicates, in its state before operation 1. Open restores it from
	// the newest checkpoint. It is nil for a witness.
	StateMachine replication.StateMachine
	// Logger logs view changes, checkpoints and failures. If it is nil, nothing is logged.
	Logger *slog.Logger
	// Trace is called with every message and every change of the replica's state, in order. It runs on the event loop,
	// so it must return quickly and must not call the replica. It is meant for the visualizer, tests and debugging. The
	// default, nil, costs nothing.
	Trace func(TraceEvent)

	// TickInterval is the unit of the intervals below; each is rounded up to a multiple of it.
	TickInterval time.Duration
	// HeartbeatInterval is how often an idle primary sends a heartbeat.
	HeartbeatInterval time.Duration
	// A backup suspects the primary after a random timeout between these two. The first must be longer than
	// HeartbeatInterval.
	ViewChangeTimeoutMin, ViewChangeTimeoutMax time.Duration
	// LeaseDuration enables leases, which depend on clocks, if it is positive. By default every read takes a round of
	// messages. A backup then stays out of view changes for this long after responding to the primary. For that time,
	// less a margin, the primary serves reads alone. It must be less than ViewChangeTimeoutMin, so that leases do not
	// delay a failover, and is useful only above HeartbeatInterval; two thirds of the timeout are a good value. It may
	// differ between replicas; with leases enabled, ViewChangeTimeoutMin may not.
	LeaseDuration time.Duration
	// LeaseMarginPercent is the largest clock drift between replicas. The primary shortens each lease by this margin,
	// and the ages of stale reads include it, with or without leases. The default is 10, the maximum 90.
	LeaseMarginPercent int
	// ResendInterval is how long to wait for a response before resending a message. The default is 100 ms.
	ResendInterval time.Duration
	// FetchTimeout is how long a checkpoint fetch may stall before it is retried from where it stopped.
	FetchTimeout time.Duration
	// FetchDutyPercent is the share of time in which a checkpoint fetch may keep this replica's disk busy. The rest is
	// left for fsyncs of the log and of other replicas on the same disk, and a fast disk still gives a fast fetch. The
	// default is 20; 100 disables the throttle.
	FetchDutyPercent int
	// A checkpoint that another replica is fetching is kept, with the log above it, even when newer ones exist: until
	// it has not been read for HoldTimeout, or HoldCheckpointsMax newer ones have been written. With the defaults
	// that is at most a gigabyte of log, in memory and on disk. With CheckpointEveryMax, one checkpoint counts for each
	// CheckpointEveryMax operations or CheckpointBytes bytes. A checkpoint of files is kept for another second per 16 MiB,
	// while its receiver unpacks it. If the storage archives its log, counting begins only once the log has grown by a
	// quarter of the checkpoint's size.
	HoldTimeout        time.Duration
	HoldCheckpointsMax int
	// ServeBytesPerSecond bounds the total rate at which this replica serves checkpoints, to leave disk time for the
	// log on both sides. It must be at least ServeBytesPerSecondMin, or 0 for no limit.
	ServeBytesPerSecond int

	// A checkpoint is written after CheckpointEvery operations or CheckpointBytes bytes of operations, whichever comes
	// first. The log is kept back to the second newest checkpoint. The default of CheckpointBytes is 64 MiB.
	CheckpointEvery uint64
	CheckpointBytes int
	// CheckpointEveryMax replaces CheckpointEvery while the operations since the last checkpoint are smaller than that
	// checkpoint, so that a large state is not rewritten for a few changes. Of a checkpoint of files only the head counts,
	// since files are written once. With 0, CheckpointEvery always applies.
	CheckpointEveryMax uint64

	// OperationBytesMax is the largest operation; larger ones are refused with replication.ErrTooLarge.
	// The default is 20 MiB.
	OperationBytesMax int
	// QueueMax and QueueBytesMax bound the pending operations; more are refused with replication.ErrOverloaded.
	// QueueBytesMax is at least OperationBytesMax. The defaults are 65,536 and 64 MiB.
	QueueMax, QueueBytesMax int
	// ReadsMax bounds the waiting read barriers, and also the waiting stale reads. The default is 65,536.
	ReadsMax int
	// MessagesMax and MessagesBytesMax bound the received messages that are not handled yet; more are dropped.
	// The last one may exceed MessagesBytesMax. A primary also stops sending to a backup that has not acknowledged
	// that many bytes. The defaults are 16,384 and 64 MiB.
	MessagesMax, MessagesBytesMax int
	// BacklogBytesMax lowers the bound on the committed operations that wait for a backup's state machine. At the bound,
	// the backup accepts no entries. The default is 32 MiB if the storage archives its log, and otherwise 1 GiB.
	BacklogBytesMax int
	// BatchEntriesMax and BatchBytesMax bound the entries of one message, InFlightMax the PREPAREs that a backup has
	// not acknowledged. 0: the core's defaults.
	BatchEntriesMax, BatchBytesMax, InFlightMax int

	// FirstView is the first view of a new group, at most 63 and the same for all its replicas. Its primary is the
	// active member at index FirstView mod n, in ascending order of id. Give groups on the same machines different
	// values, so that one machine does not lead them all. The default is 1.
	FirstView replication.ViewNumber

	// Seed makes the random timeouts repeatable. With 0, a random seed is used.
	Seed uint64
}

// Validate returns an ErrOptions that says what is wrong, or nil.
func (o Options) Validate() error {
	switch {
	case o.Storage == nil:
		return fmt.Errorf("%w: no Storage", ErrOptions)
	case o.Transport == nil && (len(o.Members) > 1 || o.Joining):
		return fmt.Errorf("%w: no Transport in a group of %d", ErrOptions, len(o.Members))
	}
	if err := o.validateState(); err != nil {
		return err
	}
	if err := nonnegative.Fields(o, "LeaseDuration"); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if o = o.withDefaults(); o.QueueBytesMax < o.OperationBytesMax {
		return fmt.Errorf("%w: QueueBytesMax %d is less than OperationBytesMax %d", ErrOptions, o.QueueBytesMax, o.OperationBytesMax)
	}
	if rate := o.ServeBytesPerSecond; rate != 0 && rate < ServeBytesPerSecondMin {
		return fmt.Errorf("%w: ServeBytesPerSecond %d is less than %d", ErrOptions, rate, ServeBytesPerSecondMin)
	}
	if o.FetchDutyPercent > 100 {
		return fmt.Errorf("%w: FetchDutyPercent %d is more than 100", ErrOptions, o.FetchDutyPercent)
	}
	if err := o.validateLeases(); err != nil {
		return err
	}
	if err := o.core().Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.TickInterval = cmp.Or(o.TickInterval, TickIntervalDefault)
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, HeartbeatIntervalDefault)
	o.ViewChangeTimeoutMin = cmp.Or(o.ViewChangeTimeoutMin, ViewChangeTimeoutMinDefault)
	o.ViewChangeTimeoutMax = cmp.Or(o.ViewChangeTimeoutMax, max(ViewChangeTimeoutMaxDefault, 2*o.ViewChangeTimeoutMin))
	o.LeaseMarginPercent = cmp.Or(o.LeaseMarginPercent, leaseMarginPercentDefault)
	o.ResendInterval = cmp.Or(o.ResendInterval, resendIntervalDefault)
	o.FetchTimeout = cmp.Or(o.FetchTimeout, FetchTimeoutDefault)
	o.FetchDutyPercent = cmp.Or(o.FetchDutyPercent, fetchDutyPercentDefault)
	o.HoldTimeout = cmp.Or(o.HoldTimeout, HoldTimeoutDefault)
	o.HoldCheckpointsMax = cmp.Or(o.HoldCheckpointsMax, holdCheckpointsMax)
	o.CheckpointEvery = cmp.Or(o.CheckpointEvery, CheckpointEveryDefault)
	o.CheckpointBytes = cmp.Or(o.CheckpointBytes, checkpointBytesDefault)
	o.OperationBytesMax = cmp.Or(o.OperationBytesMax, operationBytesMaxDefault)
	o.QueueMax = cmp.Or(o.QueueMax, queueMaxDefault)
	o.QueueBytesMax = cmp.Or(o.QueueBytesMax, max(queueBytesMaxDefault, o.OperationBytesMax))
	o.ReadsMax = cmp.Or(o.ReadsMax, readsMaxDefault)
	o.MessagesMax = cmp.Or(o.MessagesMax, messagesMaxDefault)
	o.MessagesBytesMax = cmp.Or(o.MessagesBytesMax, messagesBytesMaxDefault)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Transport == nil {
		o.Transport = noTransport{}
	}
	if o.isWitness() && o.StateMachine == nil {
		o.StateMachine = emptyMachine{}
	}
	return o
}

// commitPersistInterval is the idle time after which a replica persists its commit-number. An idle shard logs an
// operation every second, which stores the commit-number at no cost, so the interval is longer than that.
const commitPersistInterval = 1500 * time.Millisecond

// core converts the options, after defaults have been filled in, to those of the core.
func (o Options) core() core.Config {
	ticks := func(d time.Duration) int { return int((d + o.TickInterval - 1) / o.TickInterval) }
	members := make([]core.ReplicaID, len(o.Members))
	for i, member := range o.Members {
		members[i] = core.ReplicaID(member)
	}
	slices.Sort(members)
	return core.Config{
		Self:               core.ReplicaID(o.Self),
		Incarnation:        o.Incarnation,
		FirstWitness:       core.ReplicaID(o.firstWitness()),
		Witness:            o.isWitness(),
		Members:            members,
		Joining:            o.Joining,
		FirstView:          core.ViewNumber(o.FirstView),
		Rand:               rand.NewPCG(o.Seed, uint64(o.Self)).Uint64,
		HeartbeatTicks:     ticks(o.HeartbeatInterval),
		ViewChangeTicksMin: ticks(o.ViewChangeTimeoutMin),
		ViewChangeTicksMax: ticks(o.ViewChangeTimeoutMax),
		ResendTicks:        ticks(o.ResendInterval),
		InFlightMax:        o.InFlightMax,
		InFlightBytesMax:   o.MessagesBytesMax,
		BatchEntriesMax:    o.BatchEntriesMax,
		BatchBytesMax:      o.BatchBytesMax,
		ProposalsBytesMax:  o.QueueBytesMax,
		DeferredMax:        deferredBatchesMax,
		ReadsMax:           o.ReadsMax,
		NoteTicks:          ticks(commitPersistInterval),
		Durability:         o.Durability,
		LeaseDuration:      uint64(max(o.LeaseDuration, 0)),
		LeaseMargin:        uint64(o.leaseMargin()),
		LeaseLongest:       uint64(o.ViewChangeTimeoutMin),
		ClockMargin:        o.clockMargin(),
	}
}

// leaseMarginPercentMax is below 100, which would leave nothing of a lease.
const leaseMarginPercentMax = 90

// validateLeases checks the options about leases, after defaults have been filled in.
func (o Options) validateLeases() error {
	switch {
	case o.LeaseMarginPercent > leaseMarginPercentMax:
		return fmt.Errorf("%w: LeaseMarginPercent is %d, at most %d", ErrOptions, o.LeaseMarginPercent, leaseMarginPercentMax)
	case o.LeaseDuration >= o.ViewChangeTimeoutMin:
		return fmt.Errorf("%w: LeaseDuration %v is not less than ViewChangeTimeoutMin %v", ErrOptions, o.LeaseDuration, o.ViewChangeTimeoutMin)
	default:
		return nil
	}
}

// leaseMargin returns the margin, rounded up.
func (o Options) leaseMargin() time.Duration {
	if o.LeaseDuration < 0 {
		return 0
	}
	return (o.LeaseDuration*time.Duration(o.LeaseMarginPercent) + 99) / 100
}

// clock is the time that the core uses: nanoseconds since Open by CLOCK_MONOTONIC, which cannot be set and which
// continues while the process is stopped.
func (r *Replica) clock() uint64 { return uint64(r.env.Now().Sub(r.opened)) }

// Durability says how much of a replica's log a crash may destroy. All replicas of a group use the same mode.
//
//	sync      an operation is acknowledged when f+1 replicas have it on disk: a power failure everywhere loses nothing
//	async     when f+1 have it in memory; disks follow within 100 ms: up to f replicas may crash at a time
//	memory    the same, but it reaches the disk only when the replica stops cleanly
//
// With async and memory, a replica that did not stop cleanly recovers from f+1 others before it participates (VRR 4.3).
// If more than f replicas have lost data at once, the group stays unavailable.
type Durability = core.Durability

// The durability modes. The zero value is DurabilitySync.
const (
	DurabilitySync   = core.DurabilitySync
	DurabilityAsync  = core.DurabilityAsync
	DurabilityMemory = core.DurabilityMemory
)

// ParseDurability parses a name as Durability.String returns it. Its error is an ErrOptions.
func ParseDurability(name string) (Durability, error) {
	for durability := DurabilitySync; durability <= DurabilityMemory; durability++ {
		if durability.String() == name {
			return durability, nil
		}
	}
	return 0, fmt.Errorf("%w: durability %q; use sync, async or memory", ErrOptions, name)
}

// mayLack reports whether the loaded log may lack operations that this replica acknowledged.
func (o Options) mayLack(loaded *Loaded) bool {
	return o.Durability != DurabilitySync && !loaded.Fresh && !loaded.Clean
}
