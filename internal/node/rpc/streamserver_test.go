package rpc_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// simulate runs three clients of StreamServer in virtual time: a normal one, one that sends nothing, and one that reads nothing.
// StreamServer then closes while a fourth client is waiting.
func simulate(t *testing.T, seed uint64) (hash uint64) {
	w := virtual.New(virtual.Options{Seed: seed, Network: virtual.Network{LatencyMin: time.Millisecond, LatencyMax: 3 * time.Millisecond}})
	defer w.Close()
	server, p := w.Machine("server", virtual.Clock{}).Start(), w.Machine("client", virtual.Clock{}).Start()
	streams, err := rpc.NewStreamServer(rpc.Options{Cluster: clusterOne, Env: server})
	require.NoError(t, err)
	handler := newHoldingHandler()
	handler.answer(func(*pb.Request) *pb.Response { return reading(1 << 20) })
	require.NoError(t, streams.AddReplica(rpc.Replica{Group: 5, Replica: 1, Handler: handler, Replicator: &replicator{}}))
	streams.RegisterSessionService(server)
	open := func(greeting ...*pb.SessionRequest) *client {
		stream, err := pb.NewSessionServiceClient(p.Connect("server")).Session(t.Context())
		require.NoError(t, err)
		c := &client{SessionService_SessionClient: stream, t: t}
		for _, first := range greeting {
			require.NoError(t, c.Send(first))
			c.awaitHandshake()
		}
		return c
	}
	greeting := &pb.SessionRequest{Version: 1, Requests: []*pb.Request{bound(1), bound(2)}}
	var clients env.Group
	clients.Go(p, func() {
		c := open(greeting)
		require.EqualValues(t, 1, c.next().GetId())
		require.EqualValues(t, 2, c.next().GetId())
		require.NoError(t, c.CloseSend())
		require.ErrorIs(t, c.ended(), io.EOF)
	})
	clients.Go(p, func() {
		require.Equal(t, codes.DeadlineExceeded, status.Code(open().ended()))
	})
	clients.Go(p, func() {
		c := open(greeting)
		require.NoError(t, env.Sleep(t.Context(), p, 3*rpc.ResponseTimeoutDefault))
		require.Equal(t, codes.ResourceExhausted, status.Code(c.ended()))
	})
	p.Go(func() {
		clients.Wait(p)
		c := open(&pb.SessionRequest{Version: 1})
		server.Go(func() { require.NoError(t, streams.Close()) })
		require.Equal(t, codes.Unavailable, status.Code(c.ended()))
		w.Stop()
	})
	require.NoError(t, w.Run(time.Hour))
	require.Less(t, w.Now(), time.Hour, "they are not done")
	require.EqualValues(t, 4, streams.Counters()["sessions"])
	require.Zero(t, streams.Counters()["sessions_open"])
	require.Zero(t, streams.Counters()["answer_bytes_waiting"])
	return w.Hash()
}

// ended reads until the stream ends, and returns why.
func (c *client) ended() error {
	for {
		if _, err := c.Recv(); err != nil {
			return err
		}
	}
}

func TestStreamsInTheSimulator(t *testing.T) {
	for seed := range uint64(20) {
		require.Equal(t, simulate(t, seed), simulate(t, seed))
	}
}
