package rpc_test

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/service"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// records is an audit log that a test reads while a node may write it.
type records struct {
	mu   sync.Mutex
	text strings.Builder
}

func (r *records) Write(record []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(record)
}

func (r *records) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

// Over TLS a user can access the granted keys, a waiting request fails when its grant is revoked, and attempts to change users
// are audited.
func TestUserStreamOverTLS(t *testing.T) { synctest.Test(t, testUserStreamOverTLS) }

func testUserStreamOverTLS(t *testing.T) {
	authority := newAuthority(t)
	guard := rpc.NewGuard(nil, nil)
	alice := grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Read, Prefix: "a/"})
	renew := func(version uint64, user grants.User) {
		table, err := grants.NewTable(version, []grants.User{user})
		require.NoError(t, err)
		guard.Renew(table, time.Now())
	}
	renew(1, alice)
	var audit records
	h := startTLS(t, authority, func(o *rpc.Options) {
		o.Guard, o.Audit = guard, slog.New(slog.NewJSONHandler(&audit, nil))
	})
	with := identity(t, authority, certs.Names{User: "alice"}).Client(certs.ClientOptions{})
	connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(with), grpc.WithNoProxy())
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	stream, err := pb.NewSessionServiceClient(connection).Session(t.Context())
	require.NoError(t, err)
	ask := func(id uint64, request *pb.Request) {
		request.Id, request.Group = id, 5
		require.NoError(t, stream.Send(&pb.SessionRequest{Version: rpc.StreamVersion, Requests: []*pb.Request{request}}))
	}
	answer := func(id uint64) *pb.Response {
		for {
			frame, err := stream.Recv()
			require.NoError(t, err)
			for _, response := range frame.GetResponses() {
				require.Equal(t, id, response.GetId())
				return response
			}
		}
	}
	read := func(oid string) *pb.Request {
		return &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Oids: [][]byte{[]byte(oid)}}}}
	}
	ask(1, read("a/1"))
	h.handler.take(1)[0].respond(&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{}}})
	require.NotNil(t, answer(1).GetRead())
	ask(2, read("b/1"))
	require.Equal(t, pb.Code_CODE_DENIED, answer(2).GetError().GetCode())
	ask(3, &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: &pb.ChangeUserRequest{User: &pb.User{Name: "alice"}}}})
	require.Equal(t, pb.Code_CODE_DENIED, answer(3).GetError().GetCode())
	require.Contains(t, audit.String(), `"audit":"user","who":"user alice","from":"127.0.0.1:`)
	require.Contains(t, audit.String(), `"result":"CODE_DENIED: user alice may not see or change the users`)

	ask(3, &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}) // with this a command that changes a user begins
	require.Equal(t, pb.Code_CODE_DENIED, answer(3).GetError().GetCode())
	require.Contains(t, audit.String(), `"audit":"see-users","who":"user alice","from":"127.0.0.1:`)

	ask(4, &pb.Request{Body: &pb.Request_Watch{Watch: &pb.WatchRequest{Ranges: []*pb.NameRange{{From: []byte("a/"), To: []byte("a0")}}}}})
	ask(5, read("a/1"))
	ask(6, &pb.Request{Body: &pb.Request_Lock{Lock: &pb.LockRequest{Claim: 1, Shared: [][]byte{[]byte("a/1")}, Reads: 1}}})
	waiting := h.handler.take(3)
	renew(2, grants.User{Name: "alice"})
	waiting[0].respond(&pb.Response{Body: &pb.Response_Watch{Watch: &pb.WatchResponse{Mark: 7}}})
	require.Equal(t, pb.Code_CODE_DENIED, answer(4).GetError().GetCode())
	waiting[1].respond(&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{}}})
	require.Equal(t, pb.Code_CODE_DENIED, answer(5).GetError().GetCode())
	waiting[2].respond(&pb.Response{Body: &pb.Response_Read{Read: &pb.ReadResponse{}}})
	require.Equal(t, pb.Code_CODE_DENIED, answer(6).GetError().GetCode())
}

// The audit log has the caller, the source address and the result of each change, whether it was allowed or denied.
func TestAdminCallsAreAudited(t *testing.T) { synctest.Test(t, testAdminCallsAreAudited) }

func testAdminCallsAreAudited(t *testing.T) {
	authority := newAuthority(t)
	var audit records
	guard := rpc.NewGuard([]string{"root"}, nil)
	guard.Renew(nil, time.Now()) // there are no users
	h := startTLS(t, authority, func(o *rpc.Options) { o.Guard, o.Audit = guard, slog.New(slog.NewJSONHandler(&audit, nil)) })
	for _, user := range []string{"root", "alice"} {
		with := identity(t, authority, certs.Names{User: user}).Client(certs.ClientOptions{})
		connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(with), grpc.WithNoProxy())
		require.NoError(t, err)
		admin := pb.NewAdminServiceClient(connection)
		_, _ = admin.TransferPrimary(t.Context(), &pb.TransferPrimaryRequest{Group: 5, To: 2})
		_, _ = admin.Reconfigure(t.Context(), &pb.ReconfigureRequest{Group: 5, Members: []*pb.GroupMember{{Replica: 2, Address: "b:1"}}})
		_, _ = admin.Reconfigure(t.Context(), &pb.ReconfigureRequest{Group: 5, DryRun: true})
		_, _ = admin.RaiseFormat(t.Context(), &pb.RaiseFormatRequest{Group: 5, Format: 2})
		require.NoError(t, connection.Close())
	}
	var got []string
	for line := range strings.Lines(audit.String()) {
		var record struct{ Audit, Who, Result string }
		require.NoError(t, json.Unmarshal([]byte(line), &record))
		result, _, _ := strings.Cut(record.Result, ":")
		got = append(got, record.Audit+" by "+record.Who+": "+result)
	}
	require.Equal(t, []string{
		"transfer-primary by user root: CODE_INVALID_ARGUMENT", "members by user root: CODE_INVALID_ARGUMENT", "format by user root: CODE_INVALID_ARGUMENT",
		"transfer-primary by user alice: CODE_DENIED", "members by user alice: CODE_DENIED", "members by user alice: CODE_DENIED", "format by user alice: CODE_DENIED",
	}, got)
}

// A stream may stay open for months, so it delivers updates only while its token is valid.
func TestStreamEndsWithItsToken(t *testing.T) { synctest.Test(t, testStreamEndsWithItsToken) }

func testStreamEndsWithItsToken(t *testing.T) {
	authority := newAuthority(t)
	guard := rpc.NewGuard(nil, nil)
	alice := grants.User{Name: "alice", Tokens: []grants.Token{{Hash: sha256.Sum256([]byte("5ec4e7"))}}}
	renew := func(users ...grants.User) {
		table, err := grants.NewTable(1, users)
		require.NoError(t, err)
		guard.Renew(table, time.Now())
	}
	renew(alice)
	h := startTLS(t, authority, func(o *rpc.Options) { o.Guard = guard })
	directory := t.TempDir()
	require.NoError(t, authority.Issue(directory, certs.Names{Cluster: authority.Cluster, User: "alice"}, false))
	require.NoError(t, errors.Join(os.Remove(filepath.Join(directory, certs.CertificateFile)), os.Remove(filepath.Join(directory, certs.KeyFile))))
	source, err := certs.Open(directory, nil)
	require.NoError(t, err)
	connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(source.Client(certs.ClientOptions{})), grpc.WithNoProxy(),
		grpc.WithPerRPCCredentials(access.Bearer(grants.TokenText("alice", "5ec4e7"))))
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	stream, err := reflectionpb.NewServerReflectionClient(connection).ServerReflectionInfo(t.Context())
	require.NoError(t, err)
	ask := func() error {
		_ = stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
		_, err := stream.Recv()
		return err
	}
	require.NoError(t, ask())
	renew()
	require.Equal(t, codes.Unauthenticated, status.Code(ask()))
}

// A client that sends the user agent of a node still counts against the client limit.
func TestUsersCannotUseNodeStreamLimit(t *testing.T) {
	synctest.Test(t, testUsersCannotUseNodeStreamLimit)
}

func testUsersCannotUseNodeStreamLimit(t *testing.T) {
	authority := newAuthority(t)
	h := startTLS(t, authority, func(o *rpc.Options) { o.SessionsMax = 1 })
	with := identity(t, authority, certs.Names{User: "alice"}).Client(certs.ClientOptions{})
	connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(with), grpc.WithNoProxy(),
		grpc.WithUserAgent(rpc.NodeUserAgent))
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	open := func() error {
		stream, err := pb.NewSessionServiceClient(connection).Session(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.Send(&pb.SessionRequest{Version: rpc.StreamVersion}))
		_, err = stream.Recv()
		return err
	}
	require.NoError(t, open())
	require.Equal(t, codes.ResourceExhausted, status.Code(open()))
}

// callerRecorder is a StreamHandler that reports the callers of its requests, and the streams that end.
type callerRecorder struct {
	callers chan service.Caller
	ended   chan uint64
}

func (r callerRecorder) HandleFrom(caller service.Caller, _ *pb.Request, _ time.Time, respond func(*pb.Response)) {
	r.callers <- caller
	respond(&pb.Response{Body: &pb.Response_Reserve{Reserve: &pb.ReserveResponse{}}})
}

func (r callerRecorder) EndSession(clientStream uint64) { r.ended <- clientStream }

// A shard learns the user of each request, whether that user currently has a write grant, and when the stream ends.
func TestStreamHandlerKnowsItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, guard := newAuthority(t), rpc.NewGuard(nil, nil)
		h := startTLS(t, authority, func(o *rpc.Options) { o.Guard = guard })
		recorder := callerRecorder{make(chan service.Caller, 1), make(chan uint64, 1)}
		require.NoError(t, h.AddReplica(rpc.Replica{Group: 6, Replica: 1, Handler: h.handler, StreamHandler: recorder, Replicator: h.replicator}))
		with := identity(t, authority, certs.Names{User: "alice"}).Client(certs.ClientOptions{})
		connection, err := grpc.NewClient("passthrough:///"+h.Addr(), network.DialOption(), grpc.WithTransportCredentials(with), grpc.WithNoProxy())
		require.NoError(t, err)
		stream, err := pb.NewSessionServiceClient(connection).Session(t.Context())
		require.NoError(t, err)
		for i, right := range []grants.Right{grants.Read, grants.Write, grants.Read} {
			table, err := grants.NewTable(uint64(i+1), []grants.User{grants.User{Name: "alice"}.Grant(grants.Grant{Right: right, Prefix: "a/"})})
			require.NoError(t, err)
			guard.Renew(table, time.Now())
			request := &pb.Request{Id: uint64(i + 1), Group: 6, Body: &pb.Request_Reserve{Reserve: &pb.ReserveRequest{Claim: 1}}}
			require.NoError(t, stream.Send(&pb.SessionRequest{Version: rpc.StreamVersion, Requests: []*pb.Request{request}}))
			caller := <-recorder.callers
			require.NotNil(t, caller.Parker)
			caller.Parker = nil
			require.Equal(t, service.Caller{Session: 1, User: "alice", ReadOnly: right == grants.Read}, caller)
		}
		require.Empty(t, recorder.ended)
		require.NoError(t, connection.Close())
		require.Equal(t, uint64(1), <-recorder.ended)
	})
}
