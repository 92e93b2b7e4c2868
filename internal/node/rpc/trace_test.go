package rpc_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A subscriber that has stopped reading blocks no replica, and still loses its stream with its grant.
func TestTraceEndsWithItsGrant(t *testing.T) { synctest.Test(t, testTraceEndsWithItsGrant) }

func testTraceEndsWithItsGrant(t *testing.T) {
	authority, guard, tap := newAuthority(t), rpc.NewGuard(nil, nil), trace.NewTap("node")
	renew := func(user grants.User) {
		table, err := grants.NewTable(1, []grants.User{user})
		require.NoError(t, err)
		guard.Renew(table, time.Now())
	}
	renew(grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Administer}))
	var audit records
	h := startTLS(t, authority, func(o *rpc.Options) {
		o.Guard, o.Tap, o.Audit = guard, tap, slog.New(slog.NewJSONHandler(&audit, nil))
	})
	with := identity(t, authority, certs.Names{User: "alice"}).Client(certs.ClientOptions{})
	connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(with), grpc.WithNoProxy(),
		grpc.WithStaticStreamWindowSize(64<<10))
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	open := func(request *pb.TraceRequest) (grpc.ServerStreamingClient[pb.TraceResponse], codes.Code) {
		stream, err := pb.NewAdminServiceClient(connection).Trace(t.Context(), request)
		require.NoError(t, err)
		_, err = stream.Recv()
		return stream, status.Code(err)
	}
	_, code := open(&pb.TraceRequest{Kinds: []string{"other"}})
	require.Equal(t, codes.InvalidArgument, code)
	_, code = open(&pb.TraceRequest{Cluster: []byte("another")})
	require.Equal(t, codes.FailedPrecondition, code)
	var stream grpc.ServerStreamingClient[pb.TraceResponse]
	for range trace.SubscribersMax {
		stream, code = open(&pb.TraceRequest{})
		require.Equal(t, codes.OK, code)
	}
	_, code = open(&pb.TraceRequest{})
	require.Equal(t, codes.ResourceExhausted, code)

	probe, start := tap.Probe(5, 1), time.Now()
	for range 40 { // far more than the window of a stream
		for range 20 {
			probe.Message(trace.Message{Type: strings.Repeat("x", 1000)})
		}
		time.Sleep(100 * time.Millisecond)
	}
	require.Equal(t, 4*time.Second, time.Since(start), "the replica never waits")

	renew(grants.User{Name: "alice"})
	time.Sleep(2 * time.Second)
	require.False(t, probe.Active())
	for err == nil {
		_, err = stream.Recv()
	}
	require.ErrorContains(t, err, "user alice may not trace the cluster")
	_, code = open(&pb.TraceRequest{})
	require.Equal(t, codes.PermissionDenied, code)
	require.Equal(t, trace.SubscribersMax, strings.Count(audit.String(), `"result":"done"`))
	require.Equal(t, trace.SubscribersMax+1, strings.Count(audit.String(), `"result":"CODE_DENIED: user alice may not trace`))
}
