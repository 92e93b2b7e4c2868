package transport_test

import (
	"context"
	"encoding/hex"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/transport"
)

// identities makes identity directories for the nodes and users of one cluster.
type identities struct{ *certs.Authority }

func newIdentities(t testing.TB) identities {
	t.Helper()
	id := cluster(1)
	authority, err := certs.NewAuthority(hex.EncodeToString(id[:]))
	require.NoError(t, err)
	return identities{authority}
}

func (i identities) issue(t testing.TB, names certs.Names) string {
	t.Helper()
	names.Cluster = i.Cluster
	directory := t.TempDir()
	require.NoError(t, i.Issue(directory, names, false))
	return directory
}

func (i identities) client(t testing.TB, names certs.Names) credentials.TransportCredentials {
	t.Helper()
	source, err := certs.Open(i.issue(t, names), nil)
	require.NoError(t, err)
	return source.Client(certs.ClientOptions{})
}

// secured starts a node with a certificate for its address.
func secured(t *testing.T, with identities) *testNode {
	t.Helper()
	listener, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	s := &testNode{log: &logBuffer{}, address: listener.Addr().String()}
	options := transport.Options{
		Cluster: cluster(1), Address: s.address, Identity: with.issue(t, certs.Names{Addresses: []string{s.address}}),
		Logger: slog.New(slog.NewTextHandler(s.log, nil)),
	}
	s.server = grpc.NewServer(options.ServerOptions()...)
	options.Dial = append([]grpc.DialOption{network.DialOption()}, options.Dial...)
	s.Transport, err = transport.New(options)
	require.NoError(t, err)
	s.RegisterServer(s.server)
	go func() { _ = s.server.Serve(listener) }() // until stop
	t.Cleanup(func() { s.stop(t) })
	return s
}

func TestCertificateAuthorizesOnlyItsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		with := newIdentities(t)
		a, b := secured(t, with), secured(t, with)
		peers := map[uint32]string{1: a.address, 2: b.address}
		one, two := a.join(t, 5, 1, peers), b.join(t, 5, 2, peers)
		var in inbox
		two.Receive(in.receive)
		sendUntil(t, one, 2, "good", &in)

		other := "10.0.0.9:1"
		for _, test := range []struct {
			what        string
			with        credentials.TransportCredentials
			address     string // in the handshake
			replica     uint32
			incarnation uint64
			want        string // empty: the node is authorized
		}{
			{"plaintext", insecure.NewCredentials(), "", 1, 7, "this node requires TLS"},
			{"a user", with.client(t, certs.Names{User: "ann"}), "", 1, 7, "only nodes may replicate, and this is the certificate of user ann"},
			{"a member at another place", with.client(t, certs.Names{Addresses: []string{other}}), other, 1, 7, "but replica 1 of group 5 is at \"" + a.address},
			{"a member without a handshake's address", with.client(t, certs.Names{Addresses: []string{other}}), "", 1, 7, "but replica 1 of group 5 is at"},
			{"another address than the certificate's", with.client(t, certs.Names{Addresses: []string{other}}), a.address, 1, 7, "not for " + a.address},
			{"one that joins", with.client(t, certs.Names{Addresses: []string{other}}), other, 9, 7, ""},
			{"one that has lost its disk", with.client(t, certs.Names{Addresses: []string{other}}), other, 1, 8, ""},
		} {
			testutil.Step(t, test.what, func(t *testing.T) {
				two.SetIncarnations(map[uint32]uint64{1: 7, 2: 7})
				connection, err := grpc.NewClient("passthrough:///"+b.address, network.DialOption(), grpc.WithTransportCredentials(test.with), grpc.WithNoProxy())
				require.NoError(t, err)
				defer func() { require.NoError(t, connection.Close()) }()
				client := pb.NewPeerServiceClient(connection)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				stream, err := client.Exchange(ctx)
				require.NoError(t, err)
				greeting := hello()
				greeting.Address, greeting.Replicas = test.address, []*pb.PeerReplica{{Group: 5, Replica: test.replica, Incarnation: test.incarnation}}
				f := seal(&pb.PeerFrame{Group: 5, From: test.replica, To: 2, Incarnation: test.incarnation, Payload: []byte(test.what)})
				_ = stream.Send(&pb.ExchangeRequest{Hello: greeting, Frames: []*pb.PeerFrame{f}}) // the response has the reason
				if test.want == "" {
					testutil.Eventually(t, "the frame arrives", func() bool { return in.has(test.what) })
					return
				}
				refused, err := stream.Recv()
				require.NoError(t, err)
				require.Contains(t, refused.GetRefused(), test.want)
				require.False(t, in.has(test.what))

				id := cluster(1)
				checkpoint, err := client.FetchCheckpoint(ctx, &pb.FetchCheckpointRequest{Version: transport.Version, Cluster: id[:], Group: 5, From: 1, To: 2})
				require.NoError(t, err)
				_, err = checkpoint.Recv()
				require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
			})
		}
	})
}

// TestFramesOfReplacedMemberAreDropped checks that authorization also applies to a stream that was accepted before the
// member was replaced.
func TestFramesOfReplacedMemberAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		with := newIdentities(t)
		a, b := secured(t, with), secured(t, with)
		peers := map[uint32]string{1: a.address, 2: b.address}
		one, two := a.join(t, 5, 1, peers), b.join(t, 5, 2, peers)
		var in inbox
		two.Receive(in.receive)
		sendUntil(t, one, 2, "good", &in)
		two.Reach(map[uint32]string{1: "127.0.0.1:1", 2: b.address})
		testutil.Eventually(t, "its frames are dropped", func() bool {
			one.Send(2, []byte("late"))
			return b.Counters()["dropped_identity"] > 0
		})
		require.False(t, in.has("late"))
	})
}

func TestIdentityOfAnotherNodeIsRejected(t *testing.T) {
	with := newIdentities(t)
	for directory, want := range map[string]string{
		t.TempDir():                             "ca.crt: no such file",
		with.issue(t, certs.Names{User: "ann"}): "the certificate belongs to user ann",
		with.issue(t, certs.Names{Addresses: []string{"a:1", "b:1"}}): "but this node's address is c:1",
	} {
		_, err := transport.New(transport.Options{Cluster: cluster(1), Address: "c:1", Identity: directory})
		require.ErrorIs(t, err, transport.ErrOptions)
		require.ErrorContains(t, err, want)
	}
}
