package coordinator

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func alice() grants.User {
	return grants.User{Name: "alice", Tokens: []grants.Token{{Hash: [32]byte{1}, Ends: 99}}}.Grant(grants.Grant{Right: grants.Write, Prefix: "a/"})
}

func root() grants.User {
	return grants.User{Name: "root"}.Grant(grants.Grant{Right: grants.Administer})
}

// populated is a state with a layout and two users.
func populated(t testing.TB) *state.State {
	s := bootstrapped(t)
	require.NoError(t, s.Apply(state.RaiseFormat{}))
	for i, user := range []grants.User{alice(), root()} {
		require.NoError(t, s.Apply(state.ChangeUser{Change: grants.Change{Seen: uint64(i), User: user}}))
	}
	return s
}

// TestUsersAreStored has the expected bytes of format 5 of the coordinator's log and checkpoints.
func TestUsersAreStored(t *testing.T) {
	digest := func(bytes []byte) string {
		sum := sha256.Sum256(bytes)
		return hex.EncodeToString(sum[:8])
	}
	require.Equal(t, "08057200", hex.EncodeToString(operationBytes(t, state.RaiseFormat{})))
	change := operationBytes(t, state.ChangeUser{Change: grants.Change{Seen: 1, User: root()}})
	require.Equal(t, "08056a0e0801120a0a04726f6f7412020803", hex.EncodeToString(change))
	s := populated(t)
	checkpoint, err := encodeCheckpoint(s, 9)
	require.NoError(t, err)
	restored, _, err := decodeCheckpoint(checkpoint)
	require.NoError(t, err)
	require.Equal(t, s.Users(), restored.Users())
	require.Equal(t, s.Hash(), restored.Hash())
	require.Equal(t, "edddf196cbbd07b7", digest(checkpoint))
}

func changeUser(seen uint64, user grants.User, remove bool) *pb.Request {
	return &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: wire.ChangeUser(&grants.Change{Seen: seen, User: user, Remove: remove})}}
}

func usersSince(have ...uint64) *pb.Request {
	request := &pb.UsersRequest{}
	if len(have) > 0 {
		request.Have = &have[0]
	}
	return &pb.Request{Body: &pb.Request_Users{Users: request}}
}

// TestUsers: a change must be based on the current version of the users, and the last administrator
// cannot be removed.
func TestUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		m := g.members[0]
		g.elect(m, false)
		ask := func(request *pb.Request) *pb.Response { return <-m.ask(request, time.Time{}) }
		code := func(request *pb.Request) pb.Code { return ask(request).GetError().GetCode() }
		require.Empty(t, ask(usersSince()).GetUsers().GetUsers())

		require.EqualValues(t, 1, ask(changeUser(0, root(), false)).GetChangeUser().GetVersion())
		require.EqualValues(t, 2, ask(changeUser(1, alice(), false)).GetChangeUser().GetVersion())
		require.Equal(t, pb.Code_CODE_STALE, code(changeUser(1, alice(), true)))
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, code(changeUser(2, root(), true)), "the last administrator")
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, code(changeUser(2, grants.User{Name: "root"}, false)), "the last administrator's grant")
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, code(changeUser(2, grants.User{Name: "a b"}, false)))
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, code(changeUser(2, grants.User{Name: "bob"}, true)))
		require.Len(t, ask(usersSince()).GetUsers().GetUsers(), 2)
		require.Len(t, ask(usersSince(1)).GetUsers().GetUsers(), 2)
		require.Empty(t, ask(usersSince(2)).GetUsers().GetUsers(), "the caller has them")

		m.fails(errors.New("lost"))
		require.Equal(t, pb.Code_CODE_OUTCOME_UNKNOWN, code(changeUser(2, alice(), true)))
	})
}

// TestUsersNeedAReadBarrier: a deposed primary does not return its stale table of users, which a node would continue to
// use.
func TestUsersNeedAReadBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		m := g.members[0]
		g.elect(m, false)
		synctest.Wait()
		m.holds(true)
		answer := m.ask(usersSince(), time.Time{})
		time.Sleep(time.Second)
		select {
		case <-answer:
			require.Fail(t, "a response without a read barrier")
		default:
		}
		m.holds(false)
		require.NotNil(t, (<-answer).GetUsers())
	})
}

// For 1.5.0: its nodes name no holder, and so confirm nothing.
func TestNoVersionIsInForceBesideAnOlderNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		m := g.members[0]
		g.elect(m, false)
		ask := func(request *pb.Request) *pb.Response { return <-m.ask(request, time.Time{}) }
		command := &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{Holder: new(uint64(0))}}}
		ask(changeUser(0, root(), false))
		require.EqualValues(t, 1, ask(command).GetUsers().GetInForce())
		ask(usersSince(1))
		ask(changeUser(1, alice(), false))
		time.Sleep(grants.ValidMillis * time.Millisecond)
		require.Zero(t, ask(command).GetUsers().GetInForce())
		time.Sleep(time.Second)
		require.EqualValues(t, 2, ask(command).GetUsers().GetInForce())
	})
}
