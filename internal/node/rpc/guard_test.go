package rpc

import (
	"context"
	"crypto/sha256"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/grants"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// fakeAuthInfo is a credentials.AuthInfo with a given identity.
type fakeAuthInfo struct {
	credentials.CommonAuthInfo
	identity access.Identity
}

func (fakeAuthInfo) AuthType() string { return "test" }

func (i fakeAuthInfo) Identity() access.Identity { return i.identity }

// calls returns the context of a call over a connection with this identity.
func calls(identity access.Identity, level credentials.SecurityLevel, token string) context.Context {
	ctx := peer.NewContext(context.Background(), &peer.Peer{AuthInfo: fakeAuthInfo{credentials.CommonAuthInfo{SecurityLevel: level}, identity}})
	if token != "" {
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", "Bearer "+token))
	}
	return ctx
}

func as(kind access.Kind, name string) context.Context {
	return calls(access.Identity{Kind: kind, Name: name}, credentials.PrivacyAndIntegrity, "")
}

func tableOf(t *testing.T, version uint64, users ...grants.User) *grants.Table {
	t.Helper()
	table, err := grants.NewTable(version, users)
	require.NoError(t, err)
	return table
}

func readOf(oid string) *pb.Request {
	return &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Oids: [][]byte{[]byte(oid)}}}}
}

// TestAuthorizeCall has each kind of caller call a method of each role.
func TestAuthorizeCall(t *testing.T) {
	const health, clientStream, reconfigure, exchange = "/grpc.health.v1.Health/Check", pb.SessionService_Session_FullMethodName,
		pb.AdminService_Reconfigure_FullMethodName, pb.PeerService_Exchange_FullMethodName
	g := NewGuard([]string{"root"}, nil)
	g.Renew(tableOf(t, 1, grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Administer}), grants.User{Name: "bob"}), time.Now())
	for name, row := range map[string]struct {
		ctx     context.Context
		allowed []bool // health, stream, reconfigure, exchange, and a method that nobody knows
		code    codes.Code
	}{
		"plaintext, where that is allowed": {context.Background(), []bool{true, true, true, true, true}, codes.OK},
		"a node":                           {as(access.Node, ""), []bool{true, true, true, true, false}, codes.PermissionDenied},
		"named in the node's file":         {as(access.User, "root"), []bool{true, true, true, false, false}, codes.PermissionDenied},
		"who administers":                  {as(access.User, "alice"), []bool{true, true, true, false, false}, codes.PermissionDenied},
		"another user":                     {as(access.User, "bob"), []bool{true, true, false, false, false}, codes.PermissionDenied},
		"a user who is not in the table":   {as(access.User, "carol"), []bool{true, true, false, false, false}, codes.PermissionDenied},
		"a stranger":                       {as(access.Stranger, ""), []bool{true, false, false, false, false}, codes.Unauthenticated},
	} {
		t.Run(name, func(t *testing.T) {
			for i, method := range []string{health, clientStream, reconfigure, exchange, "/other/Method"} {
				err := g.callerOf(row.ctx).authorizeCall(method, nil)
				require.Equal(t, row.allowed[i], err == nil, "%s: %v", method, err)
				if err != nil {
					require.Equal(t, row.code, status.Code(deniedStatus(err)), method)
					require.Equal(t, pb.Code_CODE_DENIED, denialFromStatus(deniedStatus(err)).GetCode())
				}
			}
		})
	}
	refused := access.Identity{Kind: access.Stranger, Refusal: "its certificate ended on Monday"}
	require.ErrorContains(t, g.callerOf(calls(refused, credentials.PrivacyAndIntegrity, "")).authorizeCall(clientStream, nil), "its certificate ended on Monday")
}

// Any user may read a node's status, but only an administrator may make it hash its whole state.
func TestStateHashRequiresAdministrator(t *testing.T) {
	g := NewGuard([]string{"root"}, nil)
	g.Renew(tableOf(t, 1, grants.User{Name: "bob"}.Grant(grants.Grant{Right: grants.Write})), time.Now())
	const method = pb.AdminService_NodeStatus_FullMethodName
	for _, who := range []context.Context{context.Background(), as(access.Node, ""), as(access.User, "root")} {
		require.NoError(t, g.callerOf(who).authorizeCall(method, &pb.NodeStatusRequest{StateHash: true}))
	}
	bob := g.callerOf(as(access.User, "bob"))
	require.NoError(t, bob.authorizeCall(method, &pb.NodeStatusRequest{}))
	require.ErrorContains(t, bob.authorizeCall(method, &pb.NodeStatusRequest{StateHash: true}), "viewline user grant bob administer")
}

func TestReportingABackupRequiresReadingAllKeys(t *testing.T) {
	g := NewGuard([]string{"root"}, nil)
	g.Renew(tableOf(t, 1,
		grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Read}),
		grants.User{Name: "bob"}.Grant(grants.Grant{Right: grants.Write, Prefix: "a"}),
	), time.Now())
	report := func(kind access.Kind, name string) error {
		return g.callerOf(as(kind, name)).authorizeCall(pb.AdminService_ReportBackup_FullMethodName, nil)
	}
	require.NoError(t, report(access.User, "root"))
	require.NoError(t, report(access.User, "alice"))
	require.ErrorContains(t, report(access.User, "bob"), "may not report a backup (viewline user grant bob read:)")
	require.ErrorContains(t, report(access.User, "carol"), "viewline user add carol read:")
	require.ErrorIs(t, report(access.Stranger, ""), errUnauthenticated)
}

// A user can access only the granted keys, and a change applies from the next request. After ten seconds without a fresh user
// table, only nodes and the administrators in node.toml are served.
func TestGrantsInAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard([]string{"root"}, nil)
		alice, root, node := g.callerOf(as(access.User, "alice")), g.callerOf(as(access.User, "root")), g.callerOf(as(access.Node, ""))
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, alice.authorizeRequest(readOf("a/1")).GetCode(), "the node has not heard of any user yet")

		reader := grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Read, Prefix: "a/"})
		g.Renew(tableOf(t, 1, reader), time.Now())
		require.Nil(t, alice.authorizeRequest(readOf("a/1")))
		refusal := alice.authorizeRequest(readOf("b/1"))
		require.Equal(t, pb.Code_CODE_DENIED, refusal.GetCode())
		require.Equal(t, `user alice may not read "b/1" (viewline user grant alice read:b/)`, refusal.GetMessage())

		g.Renew(tableOf(t, 2, reader.Revoke(reader.Grants...)), time.Now().Add(time.Millisecond))
		require.Equal(t, pb.Code_CODE_DENIED, alice.authorizeRequest(readOf("a/1")).GetCode())
		g.Renew(tableOf(t, 3, reader), time.Now().Add(2*time.Millisecond))
		time.Sleep(grants.ValidMillis * time.Millisecond)
		require.Nil(t, alice.authorizeRequest(readOf("a/1")))
		time.Sleep(2 * time.Millisecond)
		refusal = alice.authorizeRequest(readOf("a/1"))
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, refusal.GetCode())
		require.Contains(t, refusal.GetMessage(), "has not reached the coordinator for 10 s")
		require.Nil(t, alice.authorizeRequest(&pb.Request{Body: &pb.Request_Timestamps{}}))
		require.Nil(t, root.authorizeRequest(readOf("a/1")))
		require.Nil(t, node.authorizeRequest(readOf("a/1")))
	})
}

// A user gets the same limit errors as an administrator.
func TestUserGetsLimitErrors(t *testing.T) {
	g := NewGuard(nil, nil)
	g.Renew(tableOf(t, 1, grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Write})), time.Now())
	mark := grants.Owner("alice")
	transaction := &pb.Transaction{
		Attempt: &pb.Attempt{Id: &pb.TxnID{Clerk: append(mark[:], mark[:]...), Sequence: 1, Home: 1}, Number: 1, Timestamp: 5}, Participants: []uint32{1},
		Ranges: make([]*pb.RangeEntry, txn.TxnScansMax+1),
	}
	refusal := g.callerOf(as(access.User, "alice")).authorizeRequest(&pb.Request{Body: &pb.Request_CommitOnePhase{
		CommitOnePhase: &pb.CommitOnePhaseRequest{Transaction: transaction},
	}})
	require.Equal(t, pb.Code_CODE_LIMIT, refusal.GetCode())
	require.EqualValues(t, txn.TxnScansMax, refusal.GetLimit())
}

// A token is valid on an encrypted connection until it expires or is revoked.
func TestTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(nil, nil)
		const clientStream = pb.SessionService_Session_FullMethodName
		secret := grants.TokenText("alice", "5ec4e7")
		alice := grants.User{Name: "alice", Tokens: []grants.Token{{Hash: sha256.Sum256([]byte("5ec4e7")), Ends: uint64(time.Now().Add(5 * time.Second).UnixMilli())}}}
		alice = alice.Grant(grants.Grant{Right: grants.Write})
		g.Renew(tableOf(t, 1, alice), time.Now())
		outsider := access.Identity{Kind: access.Stranger}
		with := func(token string) *caller { return g.callerOf(calls(outsider, credentials.PrivacyAndIntegrity, token)) }
		require.NoError(t, with(secret).authorizeCall(clientStream, nil))
		require.Nil(t, with(secret).authorizeRequest(readOf("a")))
		for _, wrong := range []string{"vl_alice_5ec4e8", "vl_bob_5ec4e7", "vl_alice_", "alice", "vl__x"} {
			require.Equal(t, codes.Unauthenticated, status.Code(deniedStatus(with(wrong).authorizeCall(clientStream, nil))), wrong)
		}
		plain := g.callerOf(calls(outsider, credentials.NoSecurity, secret))
		require.Error(t, plain.authorizeCall(clientStream, nil), "a token that everybody could read on its way")

		open := with(secret)
		time.Sleep(5 * time.Second)
		require.Equal(t, pb.Code_CODE_DENIED, open.authorizeRequest(readOf("a")).GetCode(), "it has ended")
		alice.Tokens[0].Ends = 0
		g.Renew(tableOf(t, 2, alice), time.Now())
		require.Nil(t, open.authorizeRequest(readOf("a")))
		alice.Tokens = nil
		g.Renew(tableOf(t, 3, alice), time.Now().Add(time.Millisecond))
		require.Equal(t, pb.Code_CODE_DENIED, open.authorizeRequest(&pb.Request{Body: &pb.Request_Timestamps{}}).GetCode(), "it was revoked")
	})
}

func TestOnlyTheCertificateOfAnAdministratorHasFullAccess(t *testing.T) {
	g := NewGuard([]string{"admin"}, nil)
	admin := grants.User{Name: "admin", Tokens: []grants.Token{{Hash: sha256.Sum256([]byte("5ec4e7"))}}}
	g.Renew(tableOf(t, 1, admin.Grant(grants.Grant{Right: grants.Read, Prefix: "public/"})), time.Now())
	require.Nil(t, g.callerOf(as(access.User, "admin")).authorizeRequest(readOf("secret/1")))

	stranger := access.Identity{Kind: access.Stranger}
	token := g.callerOf(calls(stranger, credentials.PrivacyAndIntegrity, grants.TokenText("admin", "5ec4e7")))
	require.Nil(t, token.authorizeRequest(readOf("public/1")))
	require.Equal(t, pb.Code_CODE_DENIED, token.authorizeRequest(readOf("secret/1")).GetCode())
	require.ErrorContains(t, token.authorizeCall(pb.AdminService_Reconfigure_FullMethodName, nil), "may not change")
}
