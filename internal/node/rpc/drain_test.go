package rpc_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

func insecureCredentials() grpc.DialOption {
	return grpc.WithTransportCredentials(insecure.NewCredentials())
}

func TestDrainCompletesRequestsInFlightAndRejectsNewOnes(t *testing.T) {
	synctest.Test(t, testDrainCompletesRequestsInFlightAndRejectsNewOnes)
}

func testDrainCompletesRequestsInFlightAndRejectsNewOnes(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(1), bound(2))
	requests := h.handler.take(2)
	drained := make(chan error, 1)
	go func() { drained <- h.Drain(t.Context()) }()
	health := grpc_health_v1.NewHealthClient(connect(t, h.Addr()))
	testutil.Within(t, func() bool {
		response, err := health.Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		return err == nil && response.GetStatus() == grpc_health_v1.HealthCheckResponse_NOT_SERVING
	}, testTimeout, time.Millisecond)
	c.send(bound(3))
	require.Equal(t, pb.Code_CODE_UNAVAILABLE, c.refused(3))
	requests[0].respond(boundResponse(1))
	require.EqualValues(t, 1, c.next().GetId())
	require.Empty(t, drained, "a request is still under way")
	requests[1].respond(boundResponse(2))
	require.EqualValues(t, 2, c.next().GetId())
	require.NoError(t, <-drained)
	_, err := c.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.NoError(t, h.Close())
}

// TestDrainFlushesFinalResponses: many responses are given at the last moment, and none is lost.
func TestDrainFlushesFinalResponses(t *testing.T) {
	synctest.Test(t, testDrainFlushesFinalResponses)
}

func testDrainFlushesFinalResponses(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	for i := range uint64(200) {
		c.send(bound(i))
	}
	requests := h.handler.take(200)
	drained := make(chan error, 1)
	go func() { drained <- h.Drain(t.Context()) }()
	for _, r := range requests {
		r.respond(reading(50_000))
	}
	for range requests {
		require.NotNil(t, c.next().GetRead())
	}
	require.NoError(t, <-drained)
}

func TestDrainEndsWithItsContext(t *testing.T) { synctest.Test(t, testDrainEndsWithItsContext) }

func testDrainEndsWithItsContext(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(1))
	request := h.handler.take(1)[0]
	cause := errors.New("no more patience")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	require.ErrorIs(t, h.Drain(ctx), context.Canceled)
	_, err := c.Recv()
	require.Error(t, err)
	request.respond(boundResponse(1)) // late, but harmless
}

func TestDrainIdleNode(t *testing.T) { synctest.Test(t, testDrainIdleNode) }

func testDrainIdleNode(t *testing.T) {
	h := start(t, nil)
	h.clientStream(t)
	require.NoError(t, h.Drain(t.Context()))
	require.NoError(t, h.Drain(t.Context()))
}

func TestCloseDoesNotWaitForResponses(t *testing.T) {
	synctest.Test(t, testCloseDoesNotWaitForResponses)
}

func testCloseDoesNotWaitForResponses(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(1))
	request := h.handler.take(1)[0]
	require.NoError(t, h.Close())
	_, err := c.Recv()
	require.Error(t, err)
	request.respond(boundResponse(1))
	require.ErrorIs(t, h.AddReplica(rpc.Replica{Group: 5, Replica: 1, Handler: h.handler, Replicator: h.replicator}), rpc.ErrDuplicate)
}

// TestCloseWhileAClientDoesNotRead: the stream's writer is blocked until the connection is closed.
func TestCloseWhileAClientDoesNotRead(t *testing.T) {
	synctest.Test(t, testCloseWhileAClientDoesNotRead)
}

func testCloseWhileAClientDoesNotRead(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	for i := range uint64(10) {
		c.send(bound(i))
	}
	for _, r := range h.handler.take(10) {
		r.respond(reading(4 << 20))
	}
	require.NoError(t, h.Close())
}

// endlessService is a service whose streams never end by themselves, like those of the map service.
type endlessService struct {
	pb.UnimplementedMapServiceServer
}

func (endlessService) WatchMap(_ *pb.WatchMapRequest, stream pb.MapService_WatchMapServer) error {
	if err := stream.Send(&pb.WatchMapResponse{Bound: 1}); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func TestStreamsOfOtherServicesEndWithTheNode(t *testing.T) {
	n, err := rpc.Open(rpc.Options{Listen: "127.0.0.1:0", Cluster: clusterOne})
	require.NoError(t, err)
	pb.RegisterMapServiceServer(n.Registrar(), endlessService{})
	served := make(chan error, 1)
	go func() { served <- n.Serve() }()
	watch, err := pb.NewMapServiceClient(connect(t, n.Addr())).WatchMap(t.Context(), &pb.WatchMapRequest{})
	require.NoError(t, err)
	_, err = watch.Recv()
	require.NoError(t, err)
	require.NoError(t, n.Drain(t.Context()))
	_, err = watch.Recv()
	require.ErrorIs(t, err, io.EOF, "it ended in order")
	require.NoError(t, <-served)
}

// TestDrainWritesACheckpoint: Drain writes a checkpoint if the next start would have to execute many operations
// again, and waits only for a limited time.
func TestDrainWritesACheckpoint(t *testing.T) {
	for _, c := range []struct {
		name    string
		status  replication.Status
		written int
	}{
		{"much above the checkpoint", replication.Status{Applied: 9000, Checkpoint: 7000}, 1},
		{"little", replication.Status{Applied: 9000, Checkpoint: 8500}, 0},
		{"stopped", replication.Status{Applied: 9000, Failure: errors.New("broken")}, 0},
	} {
		testutil.RunVirtual(t, c.name, func(t *testing.T) {
			h := start(t, nil)
			written := 0
			h.replicator.checkpoint = func(context.Context) error { written++; return nil }
			h.replicator.set(c.status)
			require.NoError(t, h.Drain(t.Context()))
			require.Equal(t, c.written, written)
		})
	}
	testutil.RunVirtual(t, "without an end", func(t *testing.T) {
		h := start(t, nil)
		h.replicator.checkpoint = func(ctx context.Context) error { <-ctx.Done(); return context.Cause(ctx) }
		h.replicator.set(replication.Status{Applied: 9000})
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		require.NoError(t, h.Drain(ctx), "every request was answered")
	})
}
