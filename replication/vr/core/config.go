package core

import (
	"errors"
	"fmt"
	"slices"
)

// MembersMax bounds the size of a group.
const MembersMax = 63

// leaseMax bounds the length of a lease to 36 years, so that adding it to the clock cannot overflow.
const leaseMax = 1 << 60

// Errors of Propose, ReadBarrier and Step. They guarantee that the call had no effect.
var (
	ErrConfig     = errors.New("vr: invalid configuration")
	ErrRestored   = errors.New("vr: restored state is inconsistent")
	ErrNotPrimary = errors.New("vr: not the leading primary of that view")
	ErrOverloaded = errors.New("vr: too many pending requests")
	ErrStopped    = errors.New("vr: replica has stopped")
	// ErrRefused matches the errors of Step for messages that no correct member sends.
	ErrRefused = errors.New("vr: message refused")
	// ErrUnknownPeer and ErrViewNumber accompany ErrRefused. The first means that the sender or the receiver is not a
	// member, the second that the view-number is too large for any group to reach.
	ErrUnknownPeer = errors.New("sender or receiver is not a member")
	ErrViewNumber  = errors.New("impossible view-number")
)

// Config configures a replica. Times are in ticks, the unit of Tick.
type Config struct {
	Self ReplicaID
	// Members are the 1 to 63 replicas of the group's first epoch, in ascending order, Self included. The primary of
	// view v is the member at index v mod n. A membership in the replica's storage takes precedence.
	Members []ReplicaID
	// Joining makes the replica a learner of an existing group. Until it is a member, it fetches entries from Members,
	// which may be the members of any epoch and need not include Self.
	Joining bool
	// FirstWitness is the member of the first epoch that has no state machine, or 0. A witness needs 1 to 3 other
	// members.
	FirstWitness ReplicaID
	// Witness means that this replica has no state machine: it is FirstWitness, or joins as a witness.
	Witness bool
	// Incarnation is the incarnation recorded in this replica's storage, initially 0. The replica is a member only of
	// epochs that name this incarnation. If an epoch names an earlier one, the replica has yet to join.
	Incarnation uint64
	// FirstView is the first view of a new group, so that different groups can have different first primaries. If the
	// replicas disagree, the largest wins. Default 1.
	FirstView ViewNumber
	// Rand supplies randomness for timeouts and nonces.
	Rand func() uint64

	// HeartbeatTicks is how often an idle primary sends COMMIT. Default 5.
	HeartbeatTicks int
	// ViewChangeTicksMin and Max bound the random timeout after which a backup suspects the primary. Min must be above
	// HeartbeatTicks. Defaults 30 and 60.
	ViewChangeTicksMin, ViewChangeTicksMax int
	// ResendTicks is how long to wait for a response before resending a message. Default 10.
	ResendTicks int
	// InFlightMax bounds the PREPAREs that a backup has not acknowledged, and InFlightBytesMax their payloads, which the
	// last one may exceed. Defaults 64 and 64 MiB.
	InFlightMax, InFlightBytesMax int
	// BatchEntriesMax and BatchBytesMax bound the entries of one message; a larger entry is sent alone. Defaults 1024
	// and 1 MiB.
	BatchEntriesMax, BatchBytesMax int
	// BufferBytesMax bounds the committed payloads that a state transfer buffers and, with SetArchive, those that stay
	// in memory below the checkpoint. Default 8 MiB.
	BufferBytesMax int
	// ProposalsBytesMax bounds the payloads that are proposed but not committed. Default 64 MiB.
	ProposalsBytesMax int
	// retainedBytesMax bounds the payloads in the log of a group with a witness, which keeps its log for the active
	// member with the oldest checkpoint. Above the limit, proposals are refused. Default 1 GiB.
	retainedBytesMax int
	// DeferredMax and deferredBytesMax bound the deferred Readies that are not durable yet. At either limit, the
	// primary waits for its disk. Defaults 64 and 8 MiB; a negative value disables deferral.
	DeferredMax, deferredBytesMax int
	// ReadsMax bounds the waiting read barriers. Default 65536.
	ReadsMax int
	// NoteTicks is the idle time after which a new commit-number is persisted on its own. With 0 it waits for the next
	// write.
	NoteTicks int

	// Lease times are in nanoseconds, the unit of setTime, and have no defaults.
	//
	// LeaseDuration is the length of the leases that this replica requests as primary. With 0 it requests none, and
	// every read takes a round. The primary shortens each lease by LeaseMargin, which must cover the drift between two
	// clocks over that time. LeaseLongest is the longest lease that this replica grants, and how long it stays out of
	// view changes after a restart. No replica of the group may have granted a longer lease, even before a restart.
	LeaseDuration, LeaseMargin, LeaseLongest uint64
	// Now is the clock reading when the replica is created.
	Now uint64
	// ClockMargin bounds the clock drift between replicas, for the age of stale reads. At most 900.
	ClockMargin ClockMargin
	// Clock identifies the clock that setTime reports. The clock of a restarted process is unrelated to the previous
	// one, so it needs a different number.
	Clock uint64

	// Durability is that of the driver's storage. Except with DurabilitySync, only view and epoch changes must be
	// synced before the messages that depend on them.
	Durability Durability

	// Forced means that an operator has started this replica although it lacks acknowledged operations.
	Forced bool
}

func (c Config) withDefaults() Config {
	for _, field := range []struct {
		value    *int
		fallback int
	}{
		{&c.HeartbeatTicks, 5},
		{&c.ViewChangeTicksMin, 30},
		{&c.ViewChangeTicksMax, 60},
		{&c.ResendTicks, 10},
		{&c.InFlightMax, 64},
		{&c.InFlightBytesMax, 64 << 20},
		{&c.BatchEntriesMax, 1024},
		{&c.BatchBytesMax, 1 << 20},
		{&c.BufferBytesMax, 8 << 20},
		{&c.ProposalsBytesMax, 64 << 20},
		{&c.DeferredMax, 64},
		{&c.deferredBytesMax, 8 << 20},
		{&c.ReadsMax, 65536},
		{&c.retainedBytesMax, 1 << 30},
	} {
		if *field.value == 0 {
			*field.value = field.fallback
		}
	}
	return c
}

// Validate returns an ErrConfig for the first invalid setting, or nil.
func (c Config) Validate() error {
	c = c.withDefaults()
	if len(c.Members) == 0 || len(c.Members) > MembersMax {
		return fmt.Errorf("%w: %d members, need 1 to %d", ErrConfig, len(c.Members), MembersMax)
	}
	if !ascending(c.Members) {
		return fmt.Errorf("%w: member ids %v must be positive and in ascending order", ErrConfig, c.Members)
	}
	if c.Joining && (c.Self == 0 || len(c.Members) == 1 && c.Members[0] == c.Self) {
		return fmt.Errorf("%w: joining replica %d needs a positive id and another member to fetch from", ErrConfig, c.Self)
	}
	if !c.Joining && !slices.Contains(c.Members, c.Self) {
		return fmt.Errorf("%w: replica %d is not among the members %v", ErrConfig, c.Self, c.Members)
	}
	if c.Incarnation > incarnationMax || c.Incarnation > 0 && len(c.Members) == 1 && c.Members[0] == c.Self {
		return fmt.Errorf("%w: incarnation %d is not possible for replica %d of members %v", ErrConfig, c.Incarnation, c.Self, c.Members)
	}
	if err := c.validateWitness(); err != nil {
		return err
	}
	if c.FirstView > MembersMax {
		return fmt.Errorf("%w: first view %d, need 0 to %d", ErrConfig, c.FirstView, MembersMax)
	}
	if c.Durability > DurabilityMemory {
		return fmt.Errorf("%w: %v", ErrConfig, c.Durability)
	}
	if c.Rand == nil {
		return fmt.Errorf("%w: no source of randomness", ErrConfig)
	}
	if c.HeartbeatTicks < 1 || c.HeartbeatTicks >= c.ViewChangeTicksMin || c.ViewChangeTicksMin > c.ViewChangeTicksMax {
		return fmt.Errorf("%w: heartbeat of %d ticks, view-change timeout of %d to %d ticks: need 0 < heartbeat < minimum <= maximum", ErrConfig,
			c.HeartbeatTicks, c.ViewChangeTicksMin, c.ViewChangeTicksMax)
	}
	if c.ResendTicks < 1 || c.InFlightMax < 1 || c.InFlightBytesMax < 1 || c.BatchEntriesMax < 1 ||
		c.BatchBytesMax < 1 || c.ProposalsBytesMax < 1 || c.ReadsMax < 1 || c.retainedBytesMax < 1 ||
		c.BufferBytesMax < 1 {
		return fmt.Errorf("%w: ResendTicks and all limits must be at least 1", ErrConfig)
	}
	if c.LeaseDuration > c.LeaseLongest || c.LeaseDuration > 0 && c.LeaseMargin >= c.LeaseDuration || c.LeaseLongest > leaseMax {
		return fmt.Errorf("%w: LeaseDuration %d, LeaseMargin %d, LeaseLongest %d: need margin < duration <= longest <= %d", ErrConfig,
			c.LeaseDuration, c.LeaseMargin, c.LeaseLongest, uint64(leaseMax))
	}
	if c.ClockMargin > clockMarginMax {
		return fmt.Errorf("%w: a clock margin of %d thousandths, at most %d", ErrConfig, c.ClockMargin, clockMarginMax)
	}
	return nil
}

func (c Config) validateWitness() error {
	first := Membership{}
	for _, id := range c.Members {
		first.Members = append(first.Members, Member{ID: id, Witness: id == c.FirstWitness})
	}
	if err := first.checkMembers(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.FirstWitness != 0 && !first.Has(c.FirstWitness) || !c.Joining && c.Incarnation == 0 && c.Witness != (c.Self == c.FirstWitness) {
		return fmt.Errorf("%w: members %v with FirstWitness %d do not match replica %d with Witness %v", ErrConfig, c.Members, c.FirstWitness, c.Self, c.Witness)
	}
	return nil
}

// Restored is the content of a replica's storage at startup. It is the zero value for a new replica.
type Restored struct {
	HardState HardState
	// Checkpoint is the newest durable checkpoint. The driver restores the state machine from it.
	Checkpoint CheckpointMeta
	// Entries are the stored log, without a gap.
	Entries []Entry
	// Recover means that acknowledged operations may be missing, so the replica recovers from the others (VRR 4.3). The
	// driver sets it with DurabilityAsync or DurabilityMemory, unless the last shutdown was clean or nothing was ever
	// stored.
	Recover bool
	// Damaged means that part of the log or the checkpoint is corrupt, and Restored holds the intact rest. The replica
	// recovers, and its first write is a Ready with Replace.
	Damaged bool
}
