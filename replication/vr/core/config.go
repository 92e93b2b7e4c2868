package core

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/omit"
)

// MembersMax bounds the size of a group.
const MembersMax = 63

// leaseMax bounds the length of a lease to 36 years, so that adding it to the clock cannot overflow.
const leaseMax = 1 << 60

// Errors of Propose, ReadBarrier and Step. They guarantee that the call had no effect.
var (
	ErrConfig     = errors.New("vr: bad configuration")
	ErrRestored   = errors.New("vr: restored state contradicts itself")
	ErrNotPrimary = errors.New("vr: not the leading primary of that view")
	ErrOverloaded = errors.New("vr: too much is waiting")
	ErrStopped    = errors.New("vr: replica has stopped")
	// ErrRefused matches the errors of Step for messages that no correct member sends.
	ErrRefused = errors.New("vr: message refused")
	// ErrStranger and ErrViewNumber give the reason, together with ErrRefused: sender or receiver is not a member of
	// the group, or the view is one that no group ever reaches.
	ErrStranger   = errors.New("not between members")
	ErrViewNumber = errors.New("impossible view-number")
)

// Config configures a replica. Times are in ticks, the unit of Tick.
type Config struct {
	Self ReplicaID
	// Members are the replicas of the group's first epoch, in ascending order, 1 to 63 of them, Self included. The
	// primary of view v is number v mod n of them. A replica whose storage knows the members of an epoch uses those
	// instead.
	Members []ReplicaID
	// Joining: this replica is to become a member of an existing group. Until then it asks Members, which may be the
	// members of any epoch and need not include Self.
	Joining bool
	// FirstWitness is the one of Members that has no state machine, in the group's first epoch; 0: none. It needs 1
	// to 3 other members.
	FirstWitness ReplicaID
	// Witness: this replica has no state machine. It is FirstWitness, or joins as a witness.
	Witness bool
	// Incarnation is stored in this replica's storage. The replica is a member of the epochs that name this
	// incarnation; where an epoch names an earlier one, it has yet to join. It is 0 at first.
	Incarnation uint64
	// FirstView is the view that a new group begins with, so that not all groups have the same first primary. If
	// replicas differ, the latest counts. 0: 1.
	FirstView ViewNumber
	// Rand supplies randomness for time-outs and nonces.
	Rand func() uint64

	// HeartbeatTicks is how often an idle primary sends COMMIT. Default 5.
	HeartbeatTicks int
	// ViewChangeTicksMin and Max bound the random time-out after which a backup considers the primary lost. Min must
	// be above HeartbeatTicks. Defaults 30 and 60.
	ViewChangeTicksMin, ViewChangeTicksMax int
	// ResendTicks is how long to wait for an answer before a message is sent again. Default 10.
	ResendTicks int
	// AllAtOnce: a primary sends new entries to all backups at once, not only to the f that answer soonest (thrift.go).
	AllAtOnce bool
	// InFlightMax bounds the PREPAREs that a backup has not acknowledged. Default 64.
	InFlightMax int
	// BatchEntriesMax and BatchBytesMax bound the entries of one message; a larger entry is sent alone. Defaults 1024
	// and 1 MiB.
	BatchEntriesMax, BatchBytesMax int
	// ProposalsBytesMax bounds the payloads that are proposed but not committed. Default 64 MiB.
	ProposalsBytesMax int
	// RetainedBytesMax bounds the payloads of the log in a group with a witness: above it, proposals are refused.
	// Such a group keeps its log for the active member with the oldest checkpoint. Default 1 GiB.
	RetainedBytesMax int
	// DeferredMax and DeferredBytesMax bound the Readies that are deferred and not durable yet: a primary with a disk
	// much slower than its backups' waits for the disk once these are reached. Defaults 64 and 8 MiB; below 0: none
	// is deferred.
	DeferredMax, DeferredBytesMax int
	// ReadsMax bounds the waiting read barriers. Default 65536.
	ReadsMax int
	// NoteTicks: after this time without a write, a new commit-number is written by itself; 0: it waits for the next
	// write.
	NoteTicks int

	// The times of leases are in nanoseconds, the unit of SetTime; 0 means 0, not a default.
	//
	// LeaseDuration is how long a backup's grant of a lease lasts; 0: this primary requests none, and every read
	// takes a round. The primary shortens a granted lease by LeaseMargin, which covers the drift between two
	// replicas' clocks in that time. LeaseLongest bounds what a backup grants, and is how long a replica joins no
	// view change after a start; no replica of the group may have granted a longer lease, before its restart either.
	LeaseDuration, LeaseMargin, LeaseLongest uint64
	// Now is the time on the clock when the replica is created.
	Now uint64
	// ClockMargin is by how much one replica's clock may be slower than another's; it is used for the age of stale
	// reads. At most 900.
	ClockMargin ClockMargin
	// Clock identifies the clock that SetTime reports. A restarted process has another clock, which may show
	// anything, and so needs another number.
	Clock uint64

	// Durability is that of the driver's storage. Except with DurabilitySync, only promises about views must be on
	// disk before the messages that depend on them.
	Durability Durability

	// Forced: an operator has started this replica with less than it had acknowledged.
	Forced bool

	// Omit disables safety rules in a mutation test. It has no effect in a normal build.
	Omit omit.Set
}

func (c Config) withDefaults() Config {
	for _, field := range []struct {
		value    *int
		standard int
	}{
		{&c.HeartbeatTicks, 5},
		{&c.ViewChangeTicksMin, 30},
		{&c.ViewChangeTicksMax, 60},
		{&c.ResendTicks, 10},
		{&c.InFlightMax, 64},
		{&c.BatchEntriesMax, 1024},
		{&c.BatchBytesMax, 1 << 20},
		{&c.ProposalsBytesMax, 64 << 20},
		{&c.DeferredMax, 64},
		{&c.DeferredBytesMax, 8 << 20},
		{&c.ReadsMax, 65536},
		{&c.RetainedBytesMax, 1 << 30},
	} {
		if *field.value == 0 {
			*field.value = field.standard
		}
	}
	return c
}

// Validate returns an ErrConfig for the first mistake, or nil.
func (c Config) Validate() error {
	c = c.withDefaults()
	if len(c.Members) == 0 || len(c.Members) > MembersMax {
		return fmt.Errorf("%w: %d members, need 1 to %d", ErrConfig, len(c.Members), MembersMax)
	}
	if !ascending(c.Members) {
		return fmt.Errorf("%w: members %v do not ascend from 1", ErrConfig, c.Members)
	}
	if c.Joining && (c.Self == 0 || len(c.Members) == 1 && c.Members[0] == c.Self) {
		return fmt.Errorf("%w: replica %d joins nobody", ErrConfig, c.Self)
	}
	if !c.Joining && !slices.Contains(c.Members, c.Self) {
		return fmt.Errorf("%w: replica %d is not among the members %v", ErrConfig, c.Self, c.Members)
	}
	if c.Incarnation > incarnationMax || c.Incarnation > 0 && len(c.Members) == 1 && c.Members[0] == c.Self {
		return fmt.Errorf("%w: incarnation %d of replica %d of %v", ErrConfig, c.Incarnation, c.Self, c.Members)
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
		return fmt.Errorf("%w: heartbeat %d, view change %d to %d ticks: they have to ascend", ErrConfig,
			c.HeartbeatTicks, c.ViewChangeTicksMin, c.ViewChangeTicksMax)
	}
	if c.ResendTicks < 1 || c.InFlightMax < 1 || c.BatchEntriesMax < 1 || c.BatchBytesMax < 1 || c.ProposalsBytesMax < 1 || c.ReadsMax < 1 || c.RetainedBytesMax < 1 {
		return fmt.Errorf("%w: a bound below 1", ErrConfig)
	}
	if c.LeaseDuration > c.LeaseLongest || c.LeaseDuration > 0 && c.LeaseMargin >= c.LeaseDuration || c.LeaseLongest > leaseMax {
		return fmt.Errorf("%w: lease of %d less %d, at most %d and %d: they have to ascend", ErrConfig,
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
		return fmt.Errorf("%w: the witness of %v is replica %d; that replica %d is one: %v", ErrConfig, c.Members, c.FirstWitness, c.Self, c.Witness)
	}
	return nil
}

// Restored is the content of a replica's storage at its start; the zero value the first time.
type Restored struct {
	HardState HardState
	// Checkpoint is the newest durable one; the driver restores the state machine from it.
	Checkpoint CheckpointMeta
	// Entries are the stored log, without a gap.
	Entries []Entry
	// Recover: operations that this replica acknowledged may be missing, so it recovers from the others (VRR 4.3).
	// The driver sets it after a start with DurabilityAsync or DurabilityMemory, unless the last end was clean or
	// nothing was ever stored.
	Recover bool
	// Damaged: a part of the log or the checkpoint is damaged, and Restored holds the intact rest. The replica
	// recovers too, and the first change of its storage is a Ready with Replace.
	Damaged bool
}
