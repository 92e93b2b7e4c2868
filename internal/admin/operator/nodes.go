package operator

import (
	"context"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Probe asks the node at an address for its cluster.
func Probe(ctx context.Context, address string, request *pb.ProbeRequest, dial ...grpc.DialOption) (*pb.ProbeResponse, error) {
	return call(address, dial, pb.NewNodeServiceClient, func(client pb.NodeServiceClient) (*pb.ProbeResponse, error) { return client.Probe(ctx, request) })
}

// Ping returns an error unless a node responds at an address, whatever its state. It needs no credentials.
func Ping(ctx context.Context, address string, dial ...grpc.DialOption) error {
	_, err := call(address, dial, healthpb.NewHealthClient, func(client healthpb.HealthClient) (any, error) {
		return client.Check(ctx, &healthpb.HealthCheckRequest{})
	})
	return err
}

// StopNode makes the node with an id shut down, and returns the id of its process.
func StopNode(ctx context.Context, address string, node uint64, dial ...grpc.DialOption) (process uint64, err error) {
	response, err := call(address, dial, pb.NewNodeServiceClient, func(client pb.NodeServiceClient) (*pb.StopNodeResponse, error) {
		return client.StopNode(ctx, &pb.StopNodeRequest{Node: node})
	})
	return response.GetProcess(), err
}
