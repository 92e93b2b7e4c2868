//go:build e2e

package chaos

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// observedStream calls received after each message.
type observedStream struct {
	grpc.ClientStream
	received func(message any)
}

func (s observedStream) RecvMsg(message any) error {
	defer s.received(message)
	return s.ClientStream.RecvMsg(message)
}

type discardingStream struct {
	grpc.BidiStreamingClient[pb.SessionRequest, pb.SessionResponse]
}

func (discardingStream) Send(*pb.SessionRequest) error { return nil }

// A write is acknowledged after the probe's timestamp was issued, and before the probe sends its request.
func TestProbeExpectsNoWriteAfterItsSnapshot(t *testing.T) {
	p := newProbe()
	p.stream = discardingStream{}
	p.sent = 1 // the next request is a snapshot read
	acknowledge := func(message any) {
		frame, _ := message.(*pb.SessionResponse)
		for _, response := range frame.GetResponses() {
			if response.GetTimestamps() != nil {
				p.counter.acked.CompareAndSwap(7, 8)
			}
		}
	}
	options := clustertest.Start(t, cluster.Options{}).ClerkOptions()
	options.DialOptions = append(options.DialOptions, grpc.WithChainStreamInterceptor(func(
		ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer,
		o ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, d, c, method, o...)
		return observedStream{stream, acknowledge}, err
	}))
	c, err := clerk.Dial(t.Context(), options)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	p.checker.clerk = c
	p.counter.acked.Store(7)
	require.NoError(t, p.send(t.Context()))
	require.EqualValues(t, 8, p.counter.acked.Load())
	require.NoError(t, p.checkValue(values("7"), p.inFlight[p.sent]))
}
