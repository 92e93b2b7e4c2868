package replication

import (
	"context"
	"errors"
	"fmt"
)

// Errors of Reconfigure, in addition to ErrNotPrimary, ErrTransferUnderWay, ErrOverloaded and ErrClosed. They
// guarantee that this call does not change the members.
var (
	// ErrReconfiguring: another reconfiguration is in progress.
	ErrReconfiguring = errors.New("replication: a reconfiguration is in progress already")
	// ErrMembership: the given members are not allowed in the next epoch; the text says why.
	ErrMembership = errors.New("replication: invalid membership")
	// ErrNewcomer: a new member (a learner) is unreachable or has not caught up to the primary's newest checkpoint. The
	// report identifies it. Retry later.
	ErrNewcomer = errors.New("replication: a new member is not ready")
	// ErrQuorum: too few members of the next epoch are reachable and up to date, so the group would become unavailable.
	ErrQuorum = errors.New("replication: the next epoch would have no quorum")
)

// Member is one replica of a group's epoch.
type Member struct {
	ID ReplicaID
	// Incarnation increases each time a replica rejoins after losing its storage. Witness is set if the replica stores
	// log entries and counts in quorums but has no state machine; it never changes within an incarnation. A Change that
	// does not concern the replica must keep both as they are in the Membership.
	Incarnation uint64
	Witness     bool
	// Address is where other replicas reach it, in the format of the group's transport (HOST:PORT for
	// replication/transport); at most 255 bytes. Empty: each replica uses its own configuration.
	Address string
}

// Membership lists the replicas of a group.
type Membership struct {
	// Epoch counts the changes; the first members are those of epoch 0.
	Epoch uint64
	// Members are in ascending order of their ids.
	Members []Member
	// LargestID is the largest id that any member ever had. A new member needs a larger one.
	LargestID ReplicaID
}

// IDs returns the ids of the members.
func (m Membership) IDs() []ReplicaID {
	ids := make([]ReplicaID, len(m.Members))
	for i, member := range m.Members {
		ids[i] = member.ID
	}
	return ids
}

// Change is a request to change the members of a group.
type Change struct {
	// Members are all members of the next epoch, in any order. A new member's id is larger than that of any member
	// ever.
	Members []Member
	// Epoch is the epoch that the change begins: one above that of the Membership on which the change is based, so
	// that it cannot undo another change. 0: the next epoch, whatever its number.
	Epoch uint64
	// DryRun: nothing is changed. Errors and report are those that the change would have now.
	DryRun bool
}

// Report is what the primary knows about the replicas involved in a change.
type Report struct {
	// Epoch is the epoch that the change begins.
	Epoch uint64
	// Replicas are all present and next members, in ascending order.
	Replicas []ReplicaReport
}

// ReplicaReport is one replica in a Report.
type ReplicaReport struct {
	Member
	// Was and Will report whether it is a member before and after the change.
	Was, Will bool
	// Heard is set if the primary has received a message from the replica within the minimum election timeout. Op is
	// the end of its log at that time, and Lag the number of entries that it is behind the primary.
	Heard bool
	Op    OpNumber
	Lag   uint64
	// Ready is set if the replica is reachable and has caught up to the primary's newest checkpoint.
	Ready bool
}

// Reconfigurer is a Replicator whose members can be changed while it serves. Its methods are safe for concurrent use.
type Reconfigurer interface {
	// Reconfigure starts a new epoch with other members. This replica must be the primary. New members must be
	// running already and have caught up. The primary finishes in the old epoch the operations that it has accepted.
	// From then until the first primary of the new epoch leads, requests are refused with a NotPrimaryError, and by
	// replicas that are no longer members with a NotMemberError.
	//
	// Reconfigure waits for the outcome:
	//   - nil: the old group has committed the change, which is final; the new epoch begins by itself. A replica that is no
	//     longer a member still helps the others into the new epoch. It may be closed when its Status().Protocol is left.
	//   - A NotPrimaryError: this replica is not the primary, or it has lost its view and another log has a different entry
	//     in the place of the change.
	//   - ErrOutcomeUnknown: ctx ended after the change had been proposed, which cannot be undone (the error then wraps the
	//     context's error too), or the replica closed or stopped. Status or Membership of a leading replica shows the outcome:
	//     either it is in the change's epoch with the change's members, or the change never happens.
	//
	// When ctx ends, the call may take until the current disk write completes to return.
	//
	// The primary tells a new member that it does not hear about the present ones, also in a dry run. So a retry succeeds
	// even if all replicas that the new member was configured with have left.
	//
	// The report is also returned with ErrReconfiguring, ErrNewcomer, ErrQuorum and ErrTransferUnderWay.
	Reconfigure(ctx context.Context, change Change) (Report, error)

	// Membership returns the members of this replica's epoch, or of the last epoch that it knows.
	Membership() Membership
}

// NotMemberError is the NotPrimaryError of a replica that is not a member of its group: not yet, or no longer.
type NotMemberError struct {
	// NotPrimaryError names the epoch's first view and its primary.
	NotPrimaryError
	// Membership is the newest that this replica knows. Retry at those members.
	Membership Membership
}

// Error names the epoch and its members.
func (e *NotMemberError) Error() string {
	ids := make([]ReplicaID, len(e.Membership.Members))
	for i, member := range e.Membership.Members {
		ids[i] = member.ID
	}
	return fmt.Sprintf("%v: not a member of epoch %d, whose members are %v", ErrNotPrimary, e.Membership.Epoch, ids)
}

// Unwrap makes it match *NotPrimaryError (errors.As).
func (e *NotMemberError) Unwrap() error { return &e.NotPrimaryError }
