package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/platform"
	pb "github.com/viewline/viewline/proto/viewline/v1"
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
		Clock: time.Now().UnixMicro(), NewestFormat: FormatNewest, Restoring: n.restoring.Load(),
		Restored: !n.restoring.Load() && (n.options.Restored || n.options.EndRestore != nil),
	}
	if n.options.Certificates != nil {
		response.CertificateEnds = n.options.Certificates.Identity().Ends.Unix()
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
		Counters: map[string]uint64{}, DirectoryFormat: r.directoryFormat(), Settings: r.Common.Settings,
	}
	if s.Failure != nil {
		described.Failure = s.Failure.Error()
	}
	if r.Group == CoordinatorGroup {
		described.NewestFormat = FormatSettings
	}
	maps.Copy(described.Counters, s.Counters)
	r.Handler.Describe(described, stateHash)
	return described
}
