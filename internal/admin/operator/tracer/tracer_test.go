package tracer

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/testing/memnet"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// briefTraceServer sends the same history on every stream, and ends it.
type briefTraceServer struct {
	pb.UnimplementedAdminServiceServer
}

func (briefTraceServer) Trace(_ *pb.TraceRequest, stream grpc.ServerStreamingServer[pb.TraceResponse]) error {
	return stream.Send(&pb.TraceResponse{Events: []byte(`{"kind":"replica","time":1,"state":{"changed":"view"},"new_field":1}
{"kind":"new kind","time":2}
{"kind":"replica","time":3,"state":{"changed":"current"}}`)})
}

func TestTracerReconnectsAndReportsRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, group := memnet.NewHybrid(), operator.Group{ID: 1}
		for _, admin := range []pb.AdminServiceServer{briefTraceServer{}, pb.UnimplementedAdminServiceServer{}} {
			listener, err := network.Listen("127.0.0.1:0")
			require.NoError(t, err)
			server := grpc.NewServer()
			pb.RegisterAdminServiceServer(server, admin)
			go server.Serve(listener)
			defer server.Stop()
			group.Members = append(group.Members, operator.Member{Address: listener.Addr().String()})
		}
		changes := map[string]int{}
		var refusal error
		tracer := Tracer{
			Groups: func() []operator.Group { return []operator.Group{group} }, Dial: []grpc.DialOption{network.DialOption()},
			Events: func(events []trace.Event) error {
				for _, e := range events {
					if e.Fault != nil {
						changes[e.Fault.Type]++
					} else {
						changes[e.State.Changed]++
					}
				}
				return nil
			},
			Nodes: func(nodes map[string]error) error {
				refusal = nodes[group.Members[1].Address]
				return nil
			},
		}
		ctx, cancel := context.WithTimeout(t.Context(), 1400*time.Millisecond)
		defer cancel()
		require.NoError(t, tracer.Run(ctx, trace.Filter{}))
		require.Equal(t, map[string]int{"view": 1, "current": 3, "disconnect": 3, "reconnect": 2}, changes)
		require.EqualError(t, refusal, "method Trace not implemented")
	})
}
