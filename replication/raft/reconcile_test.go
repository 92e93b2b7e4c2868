package raft

import (
	"bytes"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// configurationOf returns a configuration with these voters. A negative id is a non-voter.
func configurationOf(ids ...int) hraft.Configuration {
	var configuration hraft.Configuration
	for _, id := range ids {
		suffrage := hraft.Voter
		if id < 0 {
			suffrage, id = hraft.Nonvoter, -id
		}
		p := peer{id: replication.ReplicaID(id)}
		configuration.Servers = append(configuration.Servers, hraft.Server{Suffrage: suffrage, ID: p.server(), Address: p.address()})
	}
	return configuration
}

func TestNextStep(t *testing.T) {
	for _, test := range []struct {
		name          string
		self          replication.ReplicaID
		members       []replication.ReplicaID
		configuration []int
		silent, slow  []replication.ReplicaID
		learners      []replication.ReplicaID
		want          string
	}{
		{name: "nothing to do", self: 1, members: three(), configuration: []int{1, 2, 3}, want: "none"},
		{name: "a member is missing", self: 1, members: three(), configuration: []int{1, 2}, want: "add 3"},
		{name: "a caught-up nonvoter is promoted", self: 1, members: three(), configuration: []int{1, 2, -3}, want: "promote 3"},
		{name: "a lagging nonvoter is not promoted", self: 1, members: three(), configuration: []int{1, 2, -3}, slow: []replication.ReplicaID{3}, want: "none"},
		{name: "a removed member stays until its replacement has caught up", self: 1, members: []replication.ReplicaID{1, 4}, configuration: []int{1, 2, -4}, slow: []replication.ReplicaID{4}, want: "none"},
		{name: "an unreachable removed member is dropped at once", self: 1, members: []replication.ReplicaID{1, 4}, configuration: []int{1, 2, -4}, silent: []replication.ReplicaID{2}, want: "remove 2"},
		{name: "a removed member is dropped last", self: 1, members: []replication.ReplicaID{1, 4}, configuration: []int{1, 2, 4}, want: "remove 2"},
		{name: "a removed leader transfers leadership", self: 1, members: []replication.ReplicaID{2, 3}, configuration: []int{1, 2, 3}, slow: []replication.ReplicaID{2}, want: "hand over 3"},
		{name: "a removed leader first promotes a successor", self: 1, members: []replication.ReplicaID{4, 5}, configuration: []int{1, 2, 3, -4}, want: "promote 4"},
		{name: "a learner is added", self: 1, members: three(), configuration: []int{1, 2, 3}, learners: []replication.ReplicaID{4}, want: "add 4"},
		{name: "an active learner stays", self: 1, members: three(), configuration: []int{1, 2, 3, -4}, learners: []replication.ReplicaID{4}, want: "none"},
		{name: "an idle learner is removed", self: 1, members: three(), configuration: []int{1, 2, 3, -4}, want: "remove 4"},
		{name: "a learner cannot reuse an id", self: 1, members: three(), configuration: []int{1, 2, 3}, learners: []replication.ReplicaID{2}, want: "none"},
	} {
		is := func(ids []replication.ReplicaID) func(peer) bool {
			return func(p peer) bool { return !slices.Contains(ids, p.id) }
		}
		s := &reconcileState{
			self: peer{id: test.self}, members: firstMembership(test.members), configuration: configurationOf(test.configuration...),
			heard: is(test.silent), caughtUp: is(append(test.slow, test.silent...)),
		}
		for _, id := range test.learners {
			s.learners = append(s.learners, peer{id: id})
		}
		got := nextStep(s)
		text := got.kind.String()
		if got.kind != stepNone {
			text += " " + string(got.server.server())
		}
		require.Equal(t, test.want, text, test.name)
	}
	members := firstMembership(three())
	members.Members[1].Incarnation = 3
	s := &reconcileState{self: peer{id: 1}, members: members, configuration: configurationOf(1, 2, 3), heard: func(peer) bool { return true }}
	require.Equal(t, step{stepRemove, peer{id: 2}}, nextStep(s), "the old incarnation is removed before the new one is added")
	s.configuration = configurationOf(1, 3)
	require.Equal(t, step{stepAdd, peer{2, 3}}, nextStep(s))
}

// Replicas 3 and 5 have just crashed. Without 4, the voters would have no majority, although the members have one.
func TestTheFormerMemberThatWasHeardLastIsRemovedLast(t *testing.T) {
	all, now := func(peer) bool { return true }, time.Now()
	s := &reconcileState{
		self: peer{id: 1}, members: firstMembership(three()), configuration: configurationOf(1, 2, 3, 4, 5),
		heard: all, caughtUp: all, heardAt: map[peer]time.Time{{id: 4}: now, {id: 5}: now.Add(-time.Millisecond)},
	}
	require.Equal(t, step{stepRemove, peer{id: 5}}, nextStep(s))
}

// TestStepsConverge checks that from any configuration the steps reach the membership if all members are up, and that
// there are never fewer voters than both before and after.
func TestStepsConverge(t *testing.T) {
	sets := [][]int{{1}, {1, 2}, {1, 2, 3}, {4, 5, 6}, {1, 4}, {2, 3, 4}, {1, 2, 3, 4, 5}, {5}, {3, 6}}
	for _, from := range sets {
		for _, to := range sets {
			var ids []replication.ReplicaID
			for _, id := range to {
				ids = append(ids, replication.ReplicaID(id))
			}
			all := func(peer) bool { return true }
			s := &reconcileState{self: peer{id: replication.ReplicaID(from[0])}, members: firstMembership(ids), configuration: configurationOf(from...), heard: all, caughtUp: all}
			for n := 0; !votersAre(s.members, s.configuration); n++ {
				require.Less(t, n, 30, "%v to %v", from, to)
				s.take(t, nextStep(s))
				require.GreaterOrEqual(t, len(voters(s.configuration)), min(len(from), len(to)))
			}
			require.Equal(t, step{}, nextStep(s))
		}
	}
}

// take applies a step as the library would.
func (s *reconcileState) take(t *testing.T, next step) {
	t.Helper()
	at := slices.IndexFunc(s.configuration.Servers, func(server hraft.Server) bool { return server.ID == next.server.server() })
	switch next.kind {
	case stepAdd:
		s.configuration.Servers = append(s.configuration.Servers, hraft.Server{Suffrage: hraft.Nonvoter, ID: next.server.server()})
	case stepPromote:
		s.configuration.Servers[at].Suffrage = hraft.Voter
	case stepRemove:
		require.NotEqual(t, s.self, next.server, "a leader never removes itself")
		s.configuration.Servers = slices.Delete(s.configuration.Servers, at, at+1)
	case stepHandOver:
		require.Equal(t, hraft.Voter, s.configuration.Servers[at].Suffrage)
		s.self = next.server
	default:
		require.Fail(t, "there is nothing to do", "%v", s.configuration)
	}
}

func TestPeerNamesRoundTrip(t *testing.T) {
	for _, p := range []peer{{1, 0}, {3, 1}, {1 << 31, 1 << 62}} {
		require.Equal(t, p, peerOf(p.server()))
	}
	require.Equal(t, hraft.ServerID("3.1"), peer{3, 1}.server())
	for _, name := range []hraft.ServerID{"", "x", "3.", "3.x", "-1", "4294967296"} {
		require.Zero(t, peerOf(name), name)
	}
}

// FuzzMemberships checks that the decoder never panics, and that accepted input round-trips.
func FuzzMemberships(f *testing.F) {
	f.Add(firstMembership(three()).encode())
	f.Add([]byte{0x12, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := decodeMembership(data)
		if err != nil {
			return
		}
		again, err := decodeMembership(m.encode())
		require.NoError(t, err)
		require.Equal(t, m, again)
		require.LessOrEqual(t, len(m.encode()), membersBytesMax)
	})
}

// TestEpochsAreConsecutive checks that a command that starts any epoch but the next has no effect.
func TestEpochsAreConsecutive(t *testing.T) {
	m := newTestMachine(&recordingMachine{})
	apply := func(index, term uint64, view replication.ViewNumber, epoch uint64, ids ...replication.ReplicaID) any {
		next := firstMembership(ids)
		next.Epoch = epoch
		return m.ApplyBatch([]*hraft.Log{{Index: index, Term: term, Type: hraft.LogCommand, Data: next.encode(), Extensions: extensionOf(extensionMembers, view)}})[0]
	}
	require.Equal(t, applyResult{stale: true}, apply(2, 3, 3, 2, 1, 2))
	require.Equal(t, applyResult{stale: true}, apply(3, 3, 2, 1, 1, 2), "the change was proposed in another view")
	require.Equal(t, applyResult{began: true}, apply(4, 3, 3, 1, 1, 2))
	require.Equal(t, applyResult{stale: true}, apply(5, 3, 3, 1, 1, 3), "the epoch has already begun")
	require.Equal(t, []replication.ReplicaID{1, 2}, m.members.Load().IDs())
	require.EqualValues(t, 4, m.members.Load().index)
	garbage := m.ApplyBatch([]*hraft.Log{{Index: 6, Term: 3, Type: hraft.LogCommand, Data: []byte{0xff}, Extensions: extensionOf(extensionMembers, 3)}})[0]
	require.Equal(t, applyResult{stale: true}, garbage)
}

// TestPeerRestartFailsPendingCalls checks that calls from before a restart fail early. Otherwise, if a follower died
// after fetching a snapshot, the leader would send it nothing for a minute.
func TestPeerRestartFailsPendingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedTransport(t)
		o := Options{Self: 1, Members: three(), Transport: p}.withDefaults()
		r := newRPC(o, newReadQuorum(1), &lostLog{}, telemetry.NewNotices(slog.New(slog.DiscardHandler)), &counters{})
		defer r.disconnect()
		r.receive(2, mustMarshal(t, &pb.RaftMessage{
			Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Answer: true, Opened: 1,
		}))
		ended := make(chan error, 1)
		go func() {
			request := &hraft.InstallSnapshotRequest{Term: 1, LastLogIndex: 9, Size: 5}
			ended <- r.InstallSnapshot("2", "2", request, &hraft.InstallSnapshotResponse{}, bytes.NewReader([]byte("state")))
		}()
		var chunks replication.ChunkReader
		testutil.Within(t, func() bool {
			r.mu.Lock()
			number := r.last
			r.mu.Unlock()
			var err error
			_, chunks, err = r.openOffer(2, replication.CheckpointRequest{Resume: callToken(number)})
			return err == nil
		}, waitTimeout, time.Millisecond)
		_, err := chunks.Next()
		require.NoError(t, err)
		_, err = chunks.Next()
		require.ErrorIs(t, err, io.EOF)
		r.receive(2, mustMarshal(t, &pb.RaftMessage{
			Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Answer: true, Opened: 2,
		}))
		select {
		case err := <-ended:
			require.ErrorContains(t, err, "peer restarted")
		case <-time.After(waitTimeout):
			require.Fail(t, "the call is still blocked")
		}
	})
}
