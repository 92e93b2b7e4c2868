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

	"github.com/viewline/viewline/internal/base/sys/platform"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/health/local"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// adminServer is the AdminService of a node.
type adminServer struct {
	pb.UnimplementedAdminServiceServer
	node *Node
}

// NodeStatus describes the requested replicas, in ascending order of groups, and the process.
func (a *adminServer) NodeStatus(_ context.Context, request *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	n := a.node
	used, err := platform.CPUTime()
	if err != nil {
		return nil, status.Errorf(codes.Internal, "reading the CPU time: %v", err)
	}
	response := &pb.NodeStatusResponse{
		Cluster: n.options.Cluster[:], Version: n.options.Version, CpuSeconds: used.Seconds(), Counters: n.Counters(),
		Clock: time.Now().UnixMicro(), SupportsMoves: true, Migrates: true, Restoring: n.restoring.Load(),
		Restored: !n.restoring.Load() && (n.options.Restored || n.options.EndRestore != nil),
	}
	n.addUsage(response.GetCounters())
	response.Managed = n.options.Managed != nil && n.options.Managed()
	if n.options.Certificates != nil {
		response.CertificateEnds = n.options.Certificates.Identity().Expires.Unix()
	}
	replicas := *n.replicas.Load()
	wanted := slices.Sorted(slices.Values(request.GetGroups()))
	for _, group := range slices.Sorted(maps.Keys(replicas)) {
		if _, is := slices.BinarySearch(wanted, group); is || len(wanted) == 0 {
			response.Replicas = append(response.Replicas, replicas[group].describe(request.GetStateHash()))
		}
	}
	return response, nil
}

// addUsage adds the RSS and the disk space, where they are known.
func (n *Node) addUsage(counters map[string]uint64) {
	if bytes, known := platform.ResidentBytes(); known {
		counters["resident_bytes"] = bytes
	}
	if n.options.DiskSpace == nil {
		return
	}
	if free, total, known := n.options.DiskSpace(); known {
		counters["disk_free_bytes"], counters["disk_total_bytes"] = free, total
	}
}

// describe combines the status of a replica's replicator and handler.
func (r *Replica) describe(stateHash bool) *pb.ReplicaStatus {
	s := r.Replicator.Status()
	described := &pb.ReplicaStatus{
		Group: r.Group, Replica: r.Replica, Role: s.Role.String(), Status: s.Protocol, Epoch: s.Epoch,
		View: uint64(s.View), Op: uint64(s.Op), Commit: uint64(s.Commit), Applied: uint64(s.Applied),
		Checkpoint: uint64(s.Checkpoint), Members: uint32(len(s.Members)), Backend: s.Backend, Durability: s.Durability, Log: s.Log, Reason: s.Reason,
		Counters: map[string]uint64{}, NewestFormat: datadir.FormatNewest, Settings: r.Shared.Settings,
		Fenced: r.Fenced,
	}
	described.DirectoryFormat, described.ActualDirectoryFormat = r.directoryFormat()
	if s.Failure != nil {
		described.Failure = s.Failure.Error()
	}
	if r.Group == datadir.CoordinatorGroup {
		described.NewestFormat = datadir.FormatNewestCoordinator
	}
	maps.Copy(described.Counters, s.Counters)
	r.Handler.Describe(described, stateHash)
	if r.WellPeers != nil {
		described.WellPeers = r.WellPeers()
	}
	condition := r.CurrentCondition()
	described.Serving = described.GetServing() && !condition.Refuses
	cause, problem := local.Problem(&s, s.Counters, described.GetServing(), r.Disk, condition)
	described.Cause, described.Problem = string(cause), problem
	return described
}

// ReportBackup records that a backup of this cluster has just succeeded.
func (a *adminServer) ReportBackup(
	_ context.Context, request *pb.ReportBackupRequest,
) (*pb.ReportBackupResponse, error) {
	options := &a.node.options
	if string(request.GetCluster()) != string(options.Cluster[:]) {
		return nil, status.Errorf(codes.FailedPrecondition, "this is cluster %x", options.Cluster)
	}
	if options.RecordBackup != nil {
		options.RecordBackup()
	}
	return &pb.ReportBackupResponse{}, nil
}

// transferTimeout limits a TransferPrimary call.
const transferTimeout = 10 * time.Second

// TransferPrimary makes the local replica transfer its primary role. Failures are reported in the response; the error is always
// nil.
func (a *adminServer) TransferPrimary(ctx context.Context, request *pb.TransferPrimaryRequest) (*pb.TransferPrimaryResponse, error) {
	replica := a.node.replica(request.GetGroup())
	if replica == nil {
		return &pb.TransferPrimaryResponse{Error: toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup()))}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := errTransferUnsupported
	switch primary, can := replica.Replicator.(replication.PrimaryTransferer); {
	case can && request.GetTo() == replica.Replica && replica.Replicator.Status().Leading:
		err = nil // it only records the choice
	case can:
		replica.prepareHandover(ctx)
		err = primary.TransferPrimary(ctx, replication.ReplicaID(request.GetTo()))
	}
	if err == nil && replica.Transferred != nil {
		replica.Transferred.Store(new(replica.Replicator.Status()))
	}
	return replica.transferResponse(err), nil
}

// HandoverPreparer is a server that has work to do before its replica transfers the primary role.
type HandoverPreparer interface {
	// PrepareHandover returns when that work is done or ctx has ended.
	PrepareHandover(ctx context.Context)
}

// prepareHandover calls the replica's HandoverPreparer, if it has one and the group has another member.
func (r *Replica) prepareHandover(ctx context.Context) {
	if r.Handover != nil && len(r.Replicator.Status().Members) > 1 {
		r.Handover.PrepareHandover(ctx)
	}
}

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

// Transactions reports a shard's undecided transactions and hot keys. Both methods return nil if the replica is not serving.
type Transactions interface {
	UndecidedTxns() *pb.UndecidedTxnsResponse
	HotObjects() *pb.HotObjectsResponse
}

// errNoTransactions is returned for a replica without Transactions.
var errNoTransactions = errors.New("node: this replica has no transactions")

// UndecidedTxns describes the undecided transactions of a shard. Failures are reported in the response; the error is always nil.
func (a *adminServer) UndecidedTxns(_ context.Context, request *pb.UndecidedTxnsRequest) (*pb.UndecidedTxnsResponse, error) {
	response, rejection := queryTransactions(a, request.GetGroup(), Transactions.UndecidedTxns)
	if rejection != nil {
		return &pb.UndecidedTxnsResponse{Error: rejection}, nil
	}
	return response, nil
}

// HotObjects lists the keys of a shard with the most conflicts. Failures are reported in the response; the error is always nil.
func (a *adminServer) HotObjects(_ context.Context, request *pb.HotObjectsRequest) (*pb.HotObjectsResponse, error) {
	response, rejection := queryTransactions(a, request.GetGroup(), Transactions.HotObjects)
	if rejection != nil {
		return &pb.HotObjectsResponse{Error: rejection}, nil
	}
	return response, nil
}

// queryTransactions calls a method of the Transactions of a group's replica.
func queryTransactions[T any](a *adminServer, group uint32, ask func(Transactions) *T) (*T, *pb.Error) {
	replica := a.node.replica(group)
	switch {
	case replica == nil:
		return nil, toWireError(fmt.Errorf("%w: group %d", errUnknownGroup, group))
	case replica.Transactions == nil:
		return nil, toWireError(errNoTransactions)
	}
	if response := ask(replica.Transactions); response != nil {
		return response, nil
	}
	return nil, replica.redirect(toWireError(fmt.Errorf("%w: replica %d is not serving", replication.ErrNotPrimary, replica.Replica)))
}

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

// redirect adds the view to an error and, for CODE_NOT_PRIMARY, the primary's address.
func (r *Replica) redirect(rejection *pb.Error) *pb.Error {
	status := r.Replicator.Status()
	rejection.View = uint64(status.View)
	if rejection.GetCode() == pb.Code_CODE_NOT_PRIMARY && uint32(status.Primary) != r.Replica {
		rejection.PrimaryAddress = r.AddressOf(status.Primary)
	}
	return rejection
}
