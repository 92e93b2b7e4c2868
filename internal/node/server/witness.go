package server

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/config"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// witness is the server of a replica without a state machine. It redirects all requests to the primary.
type witness struct {
	pb.UnimplementedMapServiceServer
	cluster    [16]byte
	replicator atomic.Pointer[replication.Replicator] // nil before Attach
}

var _ replicaServer = (*witness)(nil)

func (r *localReplica) newWitness(id [16]byte) *witness {
	w := &witness{cluster: id}
	if r.config.Group == config.CoordinatorGroup {
		pb.RegisterMapServiceServer(r.node.maps, w)
	}
	return w
}

// Attach sets the witness's replica.
func (w *witness) Attach(replicator replication.Replicator) { w.replicator.Store(&replicator) }

// Handle rejects every request. The node adds the primary's address to the response.
func (w *witness) Handle(_ *pb.Request, _ time.Time, respond func(*pb.Response)) {
	rejection := &pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, Message: "this replica is a witness and serves no requests"}
	if replicator := w.replicator.Load(); replicator != nil {
		status := (*replicator).Status()
		rejection.View, rejection.Epoch = uint64(status.View), status.Epoch
	}
	respond(&pb.Response{Body: &pb.Response_Error{Error: rejection}})
}

// Describe adds nothing, because there is no state.
func (w *witness) Describe(*pb.ReplicaStatus, bool) {}

// WatchMap redirects a watcher to another replica of the coordinator, because a witness has no map.
func (w *witness) WatchMap(request *pb.WatchMapRequest, _ grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	if asked := request.GetCluster(); len(asked) > 0 && string(asked) != string(w.cluster[:]) {
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", w.cluster, asked)
	}
	return status.Error(codes.Unavailable, "this coordinator replica is a witness and has no shard map: use another replica")
}

// Close does nothing.
func (w *witness) Close() error { return nil }
