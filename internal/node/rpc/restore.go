package rpc

import (
	"context"
	"encoding/hex"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// restoreKey is the gRPC metadata key that marks the streams of a restore.
const restoreKey = "viewline-restore"

// AsRestore marks the streams of a clerk as belonging to a restore. A node that is waiting for a restore serves only such
// streams, and any other node rejects them.
func AsRestore() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, of *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		return open(metadata.AppendToOutgoingContext(ctx, restoreKey, "1"), of, connection, method, options...)
	})
}

func isRestore(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, restoreKey)) > 0
}

// checkRestore rejects reads and commits unless the stream and the node agree on whether a restore is in progress, and
// while the cluster is forming. The requests that nodes send to each other always pass.
func (s *clientStream) checkRestore(request *pb.Request) *pb.Error {
	restoring, forming := s.node.restoring.Load(), s.node.forming.Load()
	if restoring == s.isRestore && !forming {
		return nil
	}
	switch request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch, *pb.Request_PrepareTxn, *pb.Request_PrepareNow,
		*pb.Request_CommitOnePhase, *pb.Request_CommitNow:
	default:
		return nil
	}
	message := "this cluster is not being restored"
	if restoring {
		message = "this cluster is being restored, and serves no requests until viewline restore has finished"
	} else if forming {
		message = "this cluster is new, and serves no requests until all expected nodes have joined; see viewline nodes"
	}
	return &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: message}
}

// Restoring reports whether the node serves only a restore.
func (n *Node) Restoring() bool { return n.restoring.Load() }

// History is the interface through which a restore resets the history of the coordinator or of a shard.
type History interface {
	// ResetHistory calls done, at most once, with the new start timestamp of the group's history.
	ResetHistory(floor txn.Timestamp, done func(start txn.Timestamp, err error))
}

// ResetHistory resets the history of a group during a restore. Failures are reported in the response.
func (a *adminServer) ResetHistory(ctx context.Context, request *pb.ResetHistoryRequest) (*pb.ResetHistoryResponse, error) {
	rejection := func(code pb.Code, message string) *pb.ResetHistoryResponse {
		return &pb.ResetHistoryResponse{Error: &pb.Error{Code: code, Message: message}}
	}
	replica := a.node.replica(request.GetGroup())
	switch {
	case !a.node.restoring.Load():
		return rejection(pb.Code_CODE_INVALID_ARGUMENT, "this cluster is not being restored"), nil
	case replica == nil || replica.History == nil:
		return rejection(pb.Code_CODE_NOT_PRIMARY, "this node does not have the group's state"), nil
	}
	result := make(chan *pb.ResetHistoryResponse, 1)
	replica.History.ResetHistory(txn.Timestamp(request.GetFloor()), func(start txn.Timestamp, err error) {
		if err != nil {
			result <- rejection(pb.Code_CODE_UNAVAILABLE, err.Error())
			return
		}
		result <- &pb.ResetHistoryResponse{Start: uint64(start)}
	})
	select {
	case response := <-result:
		return response, nil
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// EndRestore makes the node serve all clients.
func (a *adminServer) EndRestore(_ context.Context, request *pb.EndRestoreRequest) (*pb.EndRestoreResponse, error) {
	n := a.node
	if string(request.GetCluster()) != string(n.options.Cluster[:]) {
		return nil, status.Error(codes.FailedPrecondition, "this is cluster "+hex.EncodeToString(n.options.Cluster[:]))
	}
	if n.restoring.Load() {
		if err := n.options.EndRestore(); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		n.restoring.Store(false)
		n.options.Logger.Info("the restore has finished; serving all clients")
	}
	return &pb.EndRestoreResponse{}, nil
}
