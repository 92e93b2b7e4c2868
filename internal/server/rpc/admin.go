package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/platform"
	"github.com/viewline/viewline/internal/server/datadir"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// adminServer is the AdminService of a node.
type adminServer struct {
	pb.UnimplementedAdminServiceServer
	node *Node
}

// NodeStatus describes every replica, in ascending order of groups, and the process.
func (a *adminServer) NodeStatus(_ context.Context, request *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	n := a.node
	used, err := platform.CPUTime()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "reading the CPU time: %v", err)
	}
	response := &pb.NodeStatusResponse{
		Cluster: n.options.Cluster[:], Version: n.options.Version, CpuSeconds: used.Seconds(), Counters: n.Counters(),
		Clock: time.Now().UnixMicro(), NewestFormat: datadir.FormatNewest, Restoring: n.restoring.Load(),
		Restored: !n.restoring.Load() && (n.options.Restored || n.options.EndRestore != nil),
	}
	if n.options.Certificates != nil {
		response.CertificateEnds = n.options.Certificates.Identity().Expires.Unix()
	}
	replicas := *n.replicas.Load()
	for _, group := range slices.Sorted(maps.Keys(replicas)) {
		response.Replicas = append(response.Replicas, replicas[group].describe(request.GetStateHash()))
	}
	return response, nil
}

// describe combines the status that the replicator and the handler report for a replica.
func (r *Replica) describe(stateHash bool) *pb.ReplicaStatus {
	s := r.Replicator.Status()
	described := &pb.ReplicaStatus{
		Group: r.Group, Replica: r.Replica, Role: s.Role.String(), Status: s.Protocol, Epoch: s.Epoch,
		View: uint64(s.View), Op: uint64(s.Op), Commit: uint64(s.Commit), Applied: uint64(s.Applied),
		Checkpoint: uint64(s.Checkpoint), Members: uint32(len(s.Members)), Backend: s.Backend, Durability: s.Durability, Log: s.Log, Reason: s.Reason,
		Counters: map[string]uint64{}, DirectoryFormat: r.directoryFormat(), Settings: r.Shared.Settings,
	}
	if s.Failure != nil {
		described.Failure = s.Failure.Error()
	}
	if r.Group == datadir.CoordinatorGroup {
		described.NewestFormat = datadir.FormatSettings
	}
	maps.Copy(described.Counters, s.Counters)
	r.Handler.Describe(described, stateHash)
	return described
}

// transferTimeout limits a TransferPrimary whose caller sets no timeout.
const transferTimeout = 10 * time.Second

// TransferPrimary makes a replica hand over the primary's role. The result is in the response; the error is always
// nil.
func (a *adminServer) TransferPrimary(ctx context.Context, request *pb.TransferPrimaryRequest) (*pb.TransferPrimaryResponse, error) {
	hosted := a.node.replica(request.GetGroup())
	if hosted == nil {
		return &pb.TransferPrimaryResponse{Error: toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup()))}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := errTransferUnsupported
	if primary, can := hosted.Replicator.(replication.PrimaryTransferer); can {
		hosted.prepareHandover(ctx)
		err = primary.TransferPrimary(ctx, replication.ReplicaID(request.GetTo()))
	}
	return hosted.transferResponse(err), nil
}

// HandoverPreparer is a service that has work to do before its replica hands over the primary's role.
type HandoverPreparer interface {
	// PrepareHandover returns when that is done, or ctx has ended.
	PrepareHandover(ctx context.Context)
}

// prepareHandover lets the replica's service get ready for another primary, if it needs that and the group has another member.
func (r *Replica) prepareHandover(ctx context.Context) {
	if r.Handover != nil && len(r.Replicator.Status().Members) > 1 {
		r.Handover.PrepareHandover(ctx)
	}
}

// errNoTransfers: the backend does not support it.
var errTransferUnsupported = errors.New("node: this backend does not support primary transfer")

// transferResponse returns the response for the result of a transfer.
func (r *Replica) transferResponse(err error) *pb.TransferPrimaryResponse {
	status := r.Replicator.Status()
	response := &pb.TransferPrimaryResponse{Primary: uint32(status.Primary), View: uint64(status.View)}
	if err != nil {
		response.Error = r.redirect(toWireError(err))
	}
	return response
}

// Transactions says what goes wrong with the transactions of a shard. Both methods return nil if this replica does not serve.
type Transactions interface {
	UndecidedTxns() *pb.UndecidedTxnsResponse
	HotObjects() *pb.HotObjectsResponse
}

// errNoTransactions: the replica was added without Transactions.
var errNoTransactions = errors.New("node: this replica has no transactions")

// UndecidedTxns describes the undecided transactions of a shard. Failures are reported in the response; the error is always nil.
func (a *adminServer) UndecidedTxns(_ context.Context, request *pb.UndecidedTxnsRequest) (*pb.UndecidedTxnsResponse, error) {
	response, refusal := queryTransactions(a, request.GetGroup(), Transactions.UndecidedTxns)
	if refusal != nil {
		return &pb.UndecidedTxnsResponse{Error: refusal}, nil
	}
	return response, nil
}

// HotObjects describes the objects of a shard that have the most conflicts. Failures are reported in the response; the error is always nil.
func (a *adminServer) HotObjects(_ context.Context, request *pb.HotObjectsRequest) (*pb.HotObjectsResponse, error) {
	response, refusal := queryTransactions(a, request.GetGroup(), Transactions.HotObjects)
	if refusal != nil {
		return &pb.HotObjectsResponse{Error: refusal}, nil
	}
	return response, nil
}

// queryTransactions asks the replica of a group, or says why not.
func queryTransactions[T any](a *adminServer, group uint32, ask func(Transactions) *T) (*T, *pb.Error) {
	hosted := a.node.replica(group)
	switch {
	case hosted == nil:
		return nil, toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, group))
	case hosted.Transactions == nil:
		return nil, toWireError(errNoTransactions)
	}
	if response := ask(hosted.Transactions); response != nil {
		return response, nil
	}
	return nil, hosted.redirect(toWireError(fmt.Errorf("%w: replica %d is not serving", replication.ErrNotPrimary, hosted.Replica)))
}

// errUnknownGroup: the node has no replica of that group.
var errUnknownGroup = errors.New("node: this node has no replica of the group")

// toWireError converts an error of a replicator, or of the node itself, to the wire format.
func toWireError(err error) *pb.Error { return &pb.Error{Code: codeOf(err), Message: err.Error()} }

// codeOf returns the code for an error. For an unrecognised error it is CODE_INTERNAL, which means that the outcome
// is unknown.
func codeOf(err error) pb.Code {
	for _, known := range []struct {
		err  error
		code pb.Code
	}{
		{replication.ErrOutcomeUnknown, pb.Code_CODE_OUTCOME_UNKNOWN}, // first, because the error may match others too
		{replication.ErrNotPrimary, pb.Code_CODE_NOT_PRIMARY},
		{replication.ErrNoMember, pb.Code_CODE_INVALID_ARGUMENT},
		{replication.ErrMembership, pb.Code_CODE_INVALID_ARGUMENT},
		{replication.ErrBehind, pb.Code_CODE_UNAVAILABLE},
		{replication.ErrNewcomer, pb.Code_CODE_UNAVAILABLE},
		{replication.ErrQuorum, pb.Code_CODE_UNAVAILABLE},
		{replication.ErrTransferUnderWay, pb.Code_CODE_OVERLOADED},
		{replication.ErrReconfiguring, pb.Code_CODE_OVERLOADED},
		{replication.ErrOverloaded, pb.Code_CODE_OVERLOADED},
		{replication.ErrClosed, pb.Code_CODE_UNAVAILABLE},
		{context.DeadlineExceeded, pb.Code_CODE_DEADLINE},
		{context.Canceled, pb.Code_CODE_DEADLINE},
		{ErrUnconfirmed, pb.Code_CODE_UNAVAILABLE},
		{ErrFormat, pb.Code_CODE_INVALID_ARGUMENT},
		{errInvalidMember, pb.Code_CODE_INVALID_ARGUMENT},
		{errTransferUnsupported, pb.Code_CODE_INVALID_ARGUMENT},
		{errReconfigureUnsupported, pb.Code_CODE_INVALID_ARGUMENT},
		{errNoTransactions, pb.Code_CODE_INVALID_ARGUMENT},
		{errUnknownGroup, pb.Code_CODE_UNKNOWN_GROUP},
	} {
		if errors.Is(err, known.err) {
			return known.code
		}
	}
	return pb.Code_CODE_INTERNAL
}

// redirect adds the primary to the refusal of a replica that is not the primary.
func (r *Replica) redirect(refusal *pb.Error) *pb.Error {
	status := r.Replicator.Status()
	refusal.View = uint64(status.View)
	if refusal.GetCode() == pb.Code_CODE_NOT_PRIMARY && uint32(status.Primary) != r.Replica {
		refusal.PrimaryAddress = r.AddressOf(status.Primary)
	}
	return refusal
}
