package roles_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/access/roles"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func attemptOf(user string) txn.Attempt {
	mark := grants.Owner(user)
	id := txn.ClerkID{15: 7}
	copy(id[:], mark[:])
	return txn.Attempt{ID: txn.TxnID{Clerk: id, Sequence: 1, Home: 1}, Number: 1, TS: 5}
}

// onePhase returns a transaction of alice, encoded as clerks send it. change may modify it, including its user.
func onePhase(change func(*txn.Transaction)) *pb.Request {
	t := &txn.Transaction{Attempt: attemptOf("alice"), Participants: []txn.ShardID{1}}
	change(t)
	return &pb.Request{Body: &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(t)}}}
}

func write(oids ...string) func(*txn.Transaction) {
	return func(t *txn.Transaction) {
		for _, oid := range oids {
			t.Writes = append(t.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: []byte("v")})
		}
	}
}

func read(oids ...string) *pb.Request {
	body := &pb.ReadRequest{Mode: pb.ReadMode_READ_MODE_LATEST}
	for _, oid := range oids {
		body.Oids = append(body.Oids, []byte(oid))
	}
	return &pb.Request{Body: &pb.Request_Read{Read: body}}
}

func scan(from, to string) *pb.Request {
	return &pb.Request{Body: &pb.Request_Scan{Scan: &pb.ScanRequest{From: []byte(from), To: []byte(to)}}}
}

// TestRequestsAllowedToUsers: a request is denied entirely. The error names the user, the denied access, and the
// command that grants it.
func TestRequestsAllowedToUsers(t *testing.T) {
	rights := grants.NewRights([]grants.Grant{{Right: grants.Read, Prefix: "shared/"}, {Right: grants.Write, Prefix: "own/"}})
	bobs := wire.Attempt(attemptOf("bob"))
	for name, row := range map[string]struct {
		request *pb.Request
		refusal string
	}{
		"read":             {read("shared/a", "own/b"), ""},
		"one is not":       {read("shared/a", "acct/1"), `user alice may not read "acct/1" (viewline user grant alice read:acct/)`},
		"a name alone":     {read("acct 1"), `user alice may not read "acct 1" (viewline user grant alice "read:acct 1")`},
		"scan":             {scan("shared/", "shared0"), ""},
		"scan of more":     {scan("shared/", "shared1"), `user alice may not read all keys from "shared/" to "shared1" (viewline user grant alice read:shared)`},
		"scan of a prefix": {scan("acct/", "acct0"), `user alice may not read all keys that begin with "acct/" (viewline user grant alice read:acct/)`},
		"scan of all":      {scan("", ""), `user alice may not read all keys (viewline user grant alice read:)`},
		"scan of one name": {scan("acct/1", "acct/1\x00"), `user alice may not read "acct/1" (viewline user grant alice read:acct/)`},
		"watch": {
			&pb.Request{Body: &pb.Request_Watch{Watch: &pb.WatchRequest{Ranges: []*pb.NameRange{{From: []byte("own/"), To: []byte("own0")}, {From: []byte("z")}}}}},
			`user alice may not read all keys from "z" on (viewline user grant alice read:)`,
		},
		"write":      {onePhase(write("own/a", "own/b")), ""},
		"write more": {onePhase(write("own/a", "shared/b")), `user alice may not write "shared/b" (viewline user grant alice write:shared/)`},
		"what was read": {
			onePhase(func(t *txn.Transaction) { t.Reads = []txn.ReadEntry{{OID: "acct/1"}} }), `user alice may not read "acct/1" (viewline user grant alice read:acct/)`,
		},
		"a condition": {
			onePhase(func(t *txn.Transaction) { t.Conditions = []txn.Condition{{OID: "acct/1"}} }), `user alice may not read "acct/1" (viewline user grant alice read:acct/)`,
		},
		"a range": {
			onePhase(func(t *txn.Transaction) { t.Ranges = []txn.RangeEntry{{Range: txn.Range{From: "acct/", To: "acct0"}}} }),
			`user alice may not read all keys that begin with "acct/" (viewline user grant alice read:acct/)`,
		},
		"in the name of another": {
			onePhase(func(t *txn.Transaction) {
				t.Attempt, t.Writes = attemptOf("bob"), []txn.WriteEntry{{OID: "own/a", Kind: txn.Put}}
			}),
			`user alice may not decide about transaction 81b637d8fcd2c6da0000000000000007 of another user (viewline user grant alice administer)`,
		},
		"fence": {
			&pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: bobs}}},
			`user alice may not decide about transaction 81b637d8fcd2c6da0000000000000007 of another user (viewline user grant alice administer)`,
		},
		"own fence": {&pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: wire.Attempt(attemptOf("alice"))}}}, ""},
		"end": {
			&pb.Request{Body: &pb.Request_EndTxn{EndTxn: &pb.EndTxnRequest{Ids: []*pb.TxnID{wire.Attempt(attemptOf("alice")).GetId(), bobs.GetId()}}}},
			`user alice may not decide about transaction 81b637d8fcd2c6da0000000000000007 of another user (viewline user grant alice administer)`,
		},
		"timestamps": {&pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}, ""},
		"users":      {&pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}, `user alice may not see or change the users (viewline user grant alice administer)`},
		"a report":   {&pb.Request{Body: &pb.Request_ReportPrimary{}}, `user alice may not do what only nodes do`},
	} {
		t.Run(name, func(t *testing.T) {
			err := roles.Check("alice", rights, row.request)
			if row.refusal == "" {
				require.NoError(t, err)
				return
			}
			var denied *roles.DeniedError
			require.ErrorAs(t, err, &denied)
			require.Equal(t, row.refusal, err.Error())
		})
	}
	for _, request := range []*pb.Request{read("acct/1"), {Body: &pb.Request_Users{}}} {
		require.ErrorContains(t, roles.Check("carol", nil, request), "(viewline user add carol ", "a user must be added before it gets a grant")
	}
	all := grants.NewRights([]grants.Grant{{Right: grants.Administer}})
	require.NoError(t, roles.Check("alice", all, onePhase(write("acct/1"))))
	require.NoError(t, roles.Check("alice", all, &pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: bobs}}}))
	require.Error(t, roles.Check("alice", all, &pb.Request{Body: &pb.Request_ReportPrimary{}}))
	require.Error(t, roles.Check("alice", rights, onePhase(func(t *txn.Transaction) { t.Attempt = txn.Attempt{} })), "a malformed request is rejected")
}

// A fingerprint shows when a value changes, so it needs the same grant.
func TestComparedKeysNeedAGrant(t *testing.T) {
	rights := grants.NewRights([]grants.Grant{{Right: grants.Read, Prefix: "shared/"}})
	request := read("shared/a")
	request.GetRead().Compared = [][]byte{[]byte("shared/b")}
	require.NoError(t, roles.Check("alice", rights, request))
	request.GetRead().Compared = [][]byte{[]byte("acct/1")}
	require.ErrorContains(t, roles.Check("alice", rights, request), `user alice may not read "acct/1"`)
}

func TestADenialNamesTheAdministrativeAction(t *testing.T) {
	require.ErrorContains(t, roles.Check("alice", nil, &pb.Request{Body: &pb.Request_Nodes{}}), "may not see or change the nodes and their tokens")
	require.ErrorContains(t, roles.Check("alice", nil, &pb.Request{Body: &pb.Request_ChangeSlots{}}), "may not change the shards")
}

func TestLocksNeedTheRightsOfTheirKeys(t *testing.T) {
	rights := grants.NewRights([]grants.Grant{
		{Right: grants.Read, Prefix: "shared/"}, {Right: grants.Write, Prefix: "own/"},
	})
	lock := func(shared, exclusive string) error {
		body := &pb.LockRequest{Shared: [][]byte{[]byte(shared)}, Exclusive: [][]byte{[]byte(exclusive)}, Reads: 2}
		return roles.Check("alice", rights, &pb.Request{Body: &pb.Request_Lock{Lock: body}})
	}
	require.NoError(t, lock("shared/a", "own/b"))
	require.ErrorContains(t, lock("own/a", "shared/b"), `may not write "shared/b"`)
	require.ErrorContains(t, lock("acct/1", "own/b"), `may not read "acct/1"`)
}
