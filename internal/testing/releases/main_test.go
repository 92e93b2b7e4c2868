package main

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// replica is a node's admin service, with one replica.
type replica struct {
	pb.UnimplementedAdminServiceServer
	status *pb.ReplicaStatus
}

// NodeStatus returns it.
func (r replica) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	return &pb.NodeStatusResponse{Replicas: []*pb.ReplicaStatus{r.status}}, nil
}

func serve(t *testing.T, group uint32, applied uint64, state string) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterAdminServiceServer(server, replica{status: &pb.ReplicaStatus{Group: group, Applied: applied, StateHash: []byte(state)}})
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, <-served)
	})
	return listener.Addr().String()
}

func TestStatesAreCompared(t *testing.T) {
	one, other := serve(t, 1, 7, "a"), serve(t, 2, 7, "b")
	require.NoError(t, compareStates(t.Context(), []string{one, other, serve(t, 1, 7, "a")}))
	require.ErrorIs(t, compareStates(t.Context(), []string{one, other, serve(t, 1, 7, "c")}), errDiverged)
	require.ErrorIs(t, compareStates(t.Context(), []string{one, other, serve(t, 1, 8, "c")}), errBehind)
	require.ErrorIs(t, compareStates(t.Context(), []string{serve(t, 1, 7, "")}), errNoStates)
}
