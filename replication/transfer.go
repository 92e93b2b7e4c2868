package replication

import (
	"context"
	"errors"
)

// Errors of TransferPrimary, in addition to ErrNotPrimary and ErrClosed. They guarantee that the role was not
// transferred.
var (
	// ErrNoMember: the target is not another member of the group.
	ErrNoMember = errors.New("replication: no such member")
	// ErrBehind: the target did not catch up with the log in time. The primary stays primary.
	ErrBehind = errors.New("replication: the transfer target did not catch up in time")
	// ErrTransferUnderWay: another transfer is in progress.
	ErrTransferUnderWay = errors.New("replication: a primary transfer is already in progress")
)

// PrimaryTransferer is a Replicator whose primary can hand its role over to a chosen replica. Its method is safe for
// concurrent use.
type PrimaryTransferer interface {
	// TransferPrimary transfers leadership from this replica, which must be the primary, to another replica, or to the
	// most up-to-date backup if to is 0. Operations that were already accepted complete first. Later requests fail with
	// a NotPrimaryError, which names the new primary as soon as there is one.
	//
	// It waits for the outcome, and returns nil if the target has become primary. A NotPrimaryError means that this
	// replica is not the primary, or that another replica than the target has taken over. If ctx ends first, the
	// transfer is cancelled and the error is the context's. If the view change had already begun, the error also wraps
	// ErrOutcomeUnknown, and the status of any replica shows the outcome. A cancelled call may take until the current
	// disk write completes to return.
	TransferPrimary(ctx context.Context, to ReplicaID) error
}
