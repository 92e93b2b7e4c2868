package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// owner is all that a node knows of whatever has started it: a Store, or manualOwner. The node calls it from any
// goroutine, but never under replicasMu.
type owner interface {
	// The node calls these at most once while it starts, in this order.
	processSettings(names []string, configs []*config.NodeConfig) (*config.ProcessSettings, error)
	extendRPC(*rpc.Options)
	nodeService(*RunningNode) pb.NodeServiceServer
	extendRouter(*route.Options)
	closeWaitingAdmin()

	// isManaged reports whether the coordinator assigns the node's replicas. That never ends.
	isManaged() bool
	// isSingle reports whether the node is a whole cluster, and may save work that only others would need. It does not
	// block. No safety rule depends on the result, so it may be outdated.
	isSingle() bool
	// joining returns why the node is not ready although its replicas are, or "".
	joining() string
	// checkMembers may reject a change of members that an operator has requested of the replica self.
	checkMembers(self uint32, members []replication.Member) error

	// beforeDrain is called in a graceful shutdown, when the tasks have ended and the node still serves.
	beforeDrain(context.Context)
}

// home is what a node has besides its replicas, if those may come and go. It is immutable.
type home struct {
	cluster   string
	directory *storeDirectory
	// seeds are addresses at which the cluster may be found.
	seeds []string
	// forming is set if the cluster was waiting for nodes at the start.
	forming bool
	// newShardMemory is the memory setting that further shards will have.
	newShardMemory config.Size
}

// manualOwner is the owner of a node whose replicas an operator has placed, as with viewline node.
type manualOwner struct{}

func (manualOwner) processSettings(names []string, configs []*config.NodeConfig) (*config.ProcessSettings, error) {
	return config.MergeProcessSettings(names, configs)
}

func (o manualOwner) extendRPC(options *rpc.Options) { options.Managed = o.isManaged }

func (manualOwner) nodeService(n *RunningNode) pb.NodeServiceServer { return manualService{node: n} }
func (manualOwner) extendRouter(*route.Options)                     {}
func (manualOwner) closeWaitingAdmin()                              {}
func (manualOwner) isManaged() bool                                 { return false }
func (manualOwner) isSingle() bool                                  { return false }
func (manualOwner) joining() string                                 { return "" }
func (manualOwner) checkMembers(uint32, []replication.Member) error { return nil }
func (manualOwner) beforeDrain(context.Context)                     {}

// manualService is the NodeService of such a node.
type manualService struct {
	pb.UnimplementedNodeServiceServer
	node *RunningNode
}

// Probe describes the node, and refuses joiners.
func (s manualService) Probe(_ context.Context, request *pb.ProbeRequest) (*pb.ProbeResponse, error) {
	response, err := s.node.identify()
	if err == nil && request.GetJoiner() != "" {
		response.Refusal = "it runs with viewline node; restart the cluster's nodes with viewline start --join, " +
			"or add replicas with viewline init --join"
	}
	return response, err
}

// StopNode always fails, because the node is in no roster.
func (manualService) StopNode(context.Context, *pb.StopNodeRequest) (*pb.StopNodeResponse, error) {
	return nil, otherNodeError()
}

func otherNodeError() error {
	return status.Error(codes.FailedPrecondition, "another node has this address")
}

// identify returns the part of a probe's response that every node has.
func (n *RunningNode) identify() (*pb.ProbeResponse, error) {
	id, err := n.clusterID()
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return &pb.ProbeResponse{Cluster: id[:], Moves: n.ownMoves(), Process: n.processID}, nil
}
