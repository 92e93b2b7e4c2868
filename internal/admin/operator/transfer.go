package operator

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Errors of Transfer, in addition to those of the context.
var (
	// ErrNotTransferred means that the role was certainly not transferred.
	ErrNotTransferred = errors.New("operator: the primary role was not transferred")
	// ErrTransferUnknown means that the outcome is unknown. The status of the replicas will show it.
	ErrTransferUnknown = errors.New("operator: the outcome of the primary transfer is unknown")
	// ErrNoReplica means that the group has no such replica.
	ErrNoReplica = errors.New("operator: no such replica")
)

// TransferResult is the result of a transfer.
type TransferResult struct {
	Group   uint32 `json:"group"`
	From    uint32 `json:"from"`
	Primary uint32 `json:"primary"`
	View    uint64 `json:"view"`
}

// Transfer waits until a replica of a group serves as primary, and asks it to hand over its role to another
// replica, or, if to is 0, to the most up-to-date one. If the primary has changed meanwhile, Transfer asks the new
// one, until ctx ends.
func Transfer(ctx context.Context, group Group, to uint32, dial ...grpc.DialOption) (TransferResult, error) {
	addresses := map[uint32]string{}
	for _, member := range group.Members {
		addresses[member.Replica] = member.Address
	}
	if to != 0 && addresses[to] == "" {
		return TransferResult{}, fmt.Errorf("%w: group %d has no replica %d", ErrNoReplica, group.ID, to)
	}
	var done TransferResult
	err := Poll(ctx, func() error {
		from, err := AwaitPrimary(ctx, group, dial...)
		if err != nil {
			return Final{err}
		}
		response, err := callAdmin(addresses[from], dial, func(client pb.AdminServiceClient) (*pb.TransferPrimaryResponse, error) {
			return client.TransferPrimary(ctx, &pb.TransferPrimaryRequest{Group: group.ID, To: to})
		})
		if errors.Is(err, ErrDenied) {
			return Final{err}
		}
		if err != nil {
			return Final{fmt.Errorf("%w: %w", ErrTransferUnknown, err)}
		}
		done = TransferResult{Group: group.ID, From: from, Primary: response.GetPrimary(), View: response.GetView()}
		return transferError(response.GetError())
	})
	return done, err
}

// ConfirmTransfer tells the new primary that an operator has chosen it, by a transfer to itself. Otherwise only its
// predecessor would report that to the planner, and would forget it at a restart.
func ConfirmTransfer(ctx context.Context, group Group, done TransferResult, dial ...grpc.DialOption) error {
	if done.From == done.Primary {
		return nil
	}
	primary, err := AwaitPrimary(ctx, group, dial...)
	if err != nil {
		return err
	}
	if primary != done.Primary {
		return fmt.Errorf("replica %d has become the primary since", primary)
	}
	_, err = Transfer(ctx, group, primary, dial...)
	return err
}

// transferError converts the error in a response. Only CODE_NOT_PRIMARY is retried.
func transferError(rejection *pb.Error) error {
	switch rejection.GetCode() {
	case pb.Code_CODE_UNSPECIFIED:
		return nil
	case pb.Code_CODE_NOT_PRIMARY:
		return fmt.Errorf("%w: %s", ErrNotTransferred, rejection.GetMessage())
	case pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_INTERNAL:
		return Final{fmt.Errorf("%w: %s", ErrTransferUnknown, rejection.GetMessage())}
	default:
		return Final{fmt.Errorf("%w: %s", ErrNotTransferred, rejection.GetMessage())}
	}
}
