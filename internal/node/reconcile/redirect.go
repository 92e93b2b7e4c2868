package reconcile

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Redirector is the MapService of a node without a replica of the coordinator. It names the members, as a former member does, so
// that a client finds the coordinator through any node.
type Redirector struct {
	pb.UnimplementedMapServiceServer
	Cluster [16]byte
	// Router returns nil until the node has reached the coordinator.
	Router func() *route.Router
}

// WatchMap implements pb.MapServiceServer.
func (r *Redirector) WatchMap(request *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	if asked := request.GetCluster(); len(asked) > 0 && string(asked) != string(r.Cluster[:]) {
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", r.Cluster, asked)
	}
	router := r.Router()
	if router == nil {
		return status.Error(codes.Unavailable, "this node has not reached the coordinator yet")
	}
	current := router.Map()
	return stream.Send(&pb.WatchMapResponse{Cluster: r.Cluster[:], NotMember: true, Coordinator: &pb.Group{
		Epoch: current.Epoch(route.CoordinatorGroup),
		Members: wire.Each(current.Members(route.CoordinatorGroup), func(m route.Member) *pb.Member {
			return &pb.Member{Replica: m.Replica, Address: m.Address, Witness: m.Witness}
		}),
	}})
}
