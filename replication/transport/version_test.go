package transport_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

const versionRefusal = "admits no node of release 1.4.0 or older"

// greetWithVersion2 opens a stream with the handshake of an earlier release.
func greetWithVersion2(t *testing.T, address string, newest uint32) pb.PeerService_ExchangeClient {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	stream, err := dial(t, address).Exchange(ctx)
	require.NoError(t, err)
	id := cluster(1)
	hello := &pb.PeerHello{Version: 2, NewestVersion: newest, Cluster: id[:]}
	require.NoError(t, stream.Send(&pb.ExchangeRequest{Hello: hello}))
	synctest.Wait()
	return stream
}

func TestOnlyAPeerThatKnowsVersion3IsAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, transport.Options{})
		g := n.join(t, 5, 2, map[uint32]string{1: "127.0.0.1:1"})
		header, err := greetWithVersion2(t, n.address, 3).Header()
		require.NoError(t, err)
		require.NotNil(t, header)
		require.Zero(t, n.Counters()["refused_here.version"])

		response, err := greetWithVersion2(t, n.address, 0).Recv()
		require.NoError(t, err)
		require.Contains(t, response.GetRefused(), versionRefusal)

		g.ServeCheckpoints(serve("", func() io.Reader { return bytes.NewReader(nil) }))
		id := cluster(1)
		request := &pb.FetchCheckpointRequest{Version: 2, Cluster: id[:], Group: 5, From: 1, To: 2}
		chunks, err := dial(t, n.address).FetchCheckpoint(t.Context(), request)
		require.NoError(t, err)
		_, err = chunks.Recv()
		require.ErrorContains(t, err, versionRefusal)
	})
}

// olderPeer reports the version of each request. Release 1.4.0 accepts only version 2.
type olderPeer struct {
	pb.UnimplementedPeerServiceServer
	versions chan uint32
}

func (p olderPeer) Exchange(stream pb.PeerService_ExchangeServer) error {
	request, err := stream.Recv()
	if err == nil {
		p.versions <- request.GetHello().GetVersion()
	}
	return err
}

func (p olderPeer) FetchCheckpoint(request *pb.FetchCheckpointRequest, _ pb.PeerService_FetchCheckpointServer) error {
	p.versions <- request.GetVersion()
	return status.Error(codes.NotFound, "none")
}

func TestOlderReleasesRefuseThisNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older, server := olderPeer{versions: make(chan uint32, 2)}, grpc.NewServer()
		pb.RegisterPeerServiceServer(server, older)
		listener, err := network.Listen("127.0.0.1:0")
		require.NoError(t, err)
		go func() { _ = server.Serve(listener) }() // it ends with Stop
		defer server.Stop()

		g := open(t, transport.Options{}).join(t, 5, 1, map[uint32]string{2: listener.Addr().String()})
		g.Send(2, []byte("x"))
		require.EqualValues(t, 3, <-older.versions)
		_, _, err = g.FetchCheckpoint(context.Background(), 2, replication.CheckpointRequest{})
		require.Error(t, err)
		require.EqualValues(t, 3, <-older.versions)
	})
}
