package operator

import (
	"context"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Probe asks the node at an address for its cluster.
func Probe(ctx context.Context, address string, request *pb.ProbeRequest, dial ...grpc.DialOption) (*pb.ProbeResponse, error) {
	return call(address, dial, pb.NewNodeServiceClient, func(client pb.NodeServiceClient) (*pb.ProbeResponse, error) { return client.Probe(ctx, request) })
}

// StopNode makes the node with an id shut down, and returns the id of its process.
func StopNode(ctx context.Context, address string, node uint64, dial ...grpc.DialOption) (process uint64, err error) {
	response, err := call(address, dial, pb.NewNodeServiceClient, func(client pb.NodeServiceClient) (*pb.StopNodeResponse, error) {
		return client.StopNode(ctx, &pb.StopNodeRequest{Node: node})
	})
	return response.GetProcess(), err
}
