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

const fenceRefusal = "admits no node of release 1.4.0 or older"

func (n *testNode) joinFenced(t *testing.T, replica uint32, peers map[uint32]string) *transport.Group {
	g, err := n.Group(transport.Local{Group: 5, Replica: replica, Incarnation: 7, Fenced: true}, peers)
	require.NoError(t, err)
	return g
}

// greetAsOlderRelease opens a stream with the handshake of 1.4.0.
func greetAsOlderRelease(t *testing.T, address string) pb.PeerService_ExchangeClient {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	stream, err := dial(t, address).Exchange(ctx)
	require.NoError(t, err)
	id := cluster(1)
	require.NoError(t, stream.Send(&pb.ExchangeRequest{Hello: &pb.PeerHello{Version: 2, Cluster: id[:]}}))
	synctest.Wait()
	return stream
}

func TestAFencedNodeRefusesOlderReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, transport.Options{})
		earlier := greetAsOlderRelease(t, n.address)
		header, err := earlier.Header()
		require.NoError(t, err)
		require.NotNil(t, header)
		require.Zero(t, n.Counters()["refused_here.version"], "without a fence")

		g := n.joinFenced(t, 2, map[uint32]string{1: "127.0.0.1:1"})
		require.NoError(t, earlier.Send(&pb.ExchangeRequest{}))
		for _, stream := range []pb.PeerService_ExchangeClient{earlier, greetAsOlderRelease(t, n.address)} {
			response, err := stream.Recv()
			require.NoError(t, err)
			require.Contains(t, response.GetRefused(), fenceRefusal)
		}

		g.ServeCheckpoints(serve("", func() io.Reader { return bytes.NewReader(nil) }))
		id := cluster(1)
		request := &pb.FetchCheckpointRequest{Version: 2, Cluster: id[:], Group: 5, From: 1, To: 2}
		chunks, err := dial(t, n.address).FetchCheckpoint(t.Context(), request)
		require.NoError(t, err)
		_, err = chunks.Recv()
		require.ErrorContains(t, err, fenceRefusal)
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

func TestOlderReleasesRefuseOnlyAFencedNode(t *testing.T) {
	for fenced, want := range map[bool]uint32{false: 2, true: 3} {
		synctest.Test(t, func(t *testing.T) {
			older, server := olderPeer{versions: make(chan uint32, 2)}, grpc.NewServer()
			pb.RegisterPeerServiceServer(server, older)
			listener, err := network.Listen("127.0.0.1:0")
			require.NoError(t, err)
			go func() { _ = server.Serve(listener) }() // it ends with Stop
			defer server.Stop()

			local := transport.Local{Group: 5, Replica: 1, Fenced: fenced}
			g, err := open(t, transport.Options{}).Group(local, map[uint32]string{2: listener.Addr().String()})
			require.NoError(t, err)
			g.Send(2, []byte("x"))
			require.Equal(t, want, <-older.versions)
			_, _, err = g.FetchCheckpoint(context.Background(), 2, replication.CheckpointRequest{})
			require.Error(t, err)
			require.Equal(t, want, <-older.versions)
		})
	}
}

func TestTheFenceAdmitsThisRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := open(t, transport.Options{}), open(t, transport.Options{})
		peers := map[uint32]string{1: a.address, 2: b.address}
		groups := map[uint32]*transport.Group{1: a.joinFenced(t, 1, peers), 2: b.join(t, 5, 2, peers)}
		for from, to := range map[uint32]uint32{1: 2, 2: 1} {
			var in inbox
			groups[to].Receive(in.receive)
			sendUntil(t, groups[from], to, "x", &in)
			groups[to].ServeCheckpoints(serve("", func() io.Reader { return bytes.NewReader(nil) }))
			_, chunks, err := groups[from].FetchCheckpoint(t.Context(), to, replication.CheckpointRequest{})
			require.NoError(t, err)
			require.NoError(t, chunks.Close())
		}
	})
}
