package rpc_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// identity makes an identity directory in a test's own directory, and opens it.
func identity(t *testing.T, authority *certs.Authority, names certs.Names) *certs.Source {
	t.Helper()
	directory := t.TempDir()
	names.Cluster = authority.Cluster
	require.NoError(t, authority.Issue(directory, names, false))
	source, err := certs.Open(directory, nil)
	require.NoError(t, err)
	return source
}

func newAuthority(t *testing.T) *certs.Authority {
	t.Helper()
	authority, err := certs.NewAuthority(hex.EncodeToString(clusterOne[:]))
	require.NoError(t, err)
	return authority
}

// startTLS starts a node that uses TLS.
func startTLS(t *testing.T, authority *certs.Authority, change func(*rpc.Options)) *host {
	t.Helper()
	listener, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	return start(t, func(o *rpc.Options) {
		o.Listen, o.Listener, o.Advertise = "", listener, listener.Addr().String()
		o.Certificates = identity(t, authority, certs.Names{Addresses: []string{o.Advertise}})
		change(o)
	})
}

func TestUnauthenticatedCallersGetOnlyHealthChecks(t *testing.T) {
	synctest.Test(t, testUnauthenticatedCallersGetOnlyHealthChecks)
}

func testUnauthenticatedCallersGetOnlyHealthChecks(t *testing.T) {
	authority := newAuthority(t)
	h := startTLS(t, authority, func(*rpc.Options) {})
	for _, test := range []struct {
		who  string
		with credentials.TransportCredentials
		want string
	}{
		{"plaintext", insecure.NewCredentials(), "this node requires TLS"},
		{"a user", identity(t, authority, certs.Names{User: "ann"}).Client(certs.ClientOptions{}), ""},
	} {
		testutil.Step(t, test.who, func(t *testing.T) {
			connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(test.with), grpc.WithNoProxy())
			require.NoError(t, err)
			defer func() { require.NoError(t, connection.Close()) }()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err = healthpb.NewHealthClient(connection).Check(ctx, &healthpb.HealthCheckRequest{})
			require.NoError(t, err)
			_, unary := pb.NewAdminServiceClient(connection).NodeStatus(ctx, &pb.NodeStatusRequest{})
			stream, err := pb.NewSessionServiceClient(connection).Session(ctx)
			require.NoError(t, err)
			_ = stream.Send(&pb.SessionRequest{Version: rpc.StreamVersion}) // the response says why it failed
			_, streaming := stream.Recv()
			for _, err := range []error{unary, streaming} {
				if test.want == "" {
					require.NoError(t, err)
					continue
				}
				require.Equal(t, codes.Unauthenticated, status.Code(err))
				require.ErrorContains(t, err, test.want)
			}
		})
	}
}

// The client sends no request, so it gets a response only if the node does not wait for one.
func TestAnUnauthenticatedCallIsRejectedBeforeItsRequestIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var audit bytes.Buffer
		authority := newAuthority(t)
		h := startTLS(t, authority, func(o *rpc.Options) { o.Audit = slog.New(slog.NewJSONHandler(&audit, nil)) })
		anonymous := identity(t, authority, certs.Names{User: "ann"}).Client(certs.ClientOptions{Anonymous: true})
		connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(anonymous), grpc.WithNoProxy())
		require.NoError(t, err)
		defer func() { require.NoError(t, connection.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for want, ctx := range map[codes.Code]context.Context{
			codes.Unauthenticated: ctx,
			codes.Unavailable:     metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer vl_ann_5ec4e7"), // the node has no user table
		} {
			call, err := connection.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, pb.AdminService_Reconfigure_FullMethodName)
			require.NoError(t, err)
			require.Equal(t, want, status.Code(call.RecvMsg(&pb.ReconfigureResponse{})))
		}
		require.Contains(t, audit.String(), `"audit":"members","who":"stranger"`)
	})
}

func TestNodeNeedsItsOwnCertificate(t *testing.T) { synctest.Test(t, testNodeNeedsItsOwnCertificate) }

func testNodeNeedsItsOwnCertificate(t *testing.T) {
	authority := newAuthority(t)
	for _, test := range []struct {
		names certs.Names
		want  string
	}{
		{certs.Names{User: "ann"}, "the certificate belongs to user ann"},
		{certs.Names{Addresses: []string{"127.0.0.1:2"}}, "belongs to node 127.0.0.1:2, but this node's address is 127.0.0.1:1"},
	} {
		_, err := rpc.Open(rpc.Options{Listen: "127.0.0.1:1", Cluster: clusterOne, Certificates: identity(t, authority, test.names)})
		require.ErrorIs(t, err, rpc.ErrOptions)
		require.ErrorContains(t, err, test.want)
	}
	_, err := rpc.Open(rpc.Options{
		Listen: "0.0.0.0:1", Cluster: clusterOne, PreferTLS: true, Certificates: identity(t, authority, certs.Names{Addresses: []string{"0.0.0.0:1"}}),
	})
	var insecure *rpc.InsecureListenError
	require.ErrorAs(t, err, &insecure, "it takes plaintext from other machines")
}
