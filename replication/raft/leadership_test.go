package raft

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// agreeingTransport is the Transport of replica 2 of three. Replica 1 accepts everything, and responds to TimeoutNow
// when the test allows it. Replica 3 is dead, or responds only to heartbeats.
type agreeingTransport struct {
	*scriptedTransport
	thirdBeats bool
	mu         sync.Mutex
	term       uint64          // of the last message; guarded by mu
	held       *pb.RaftMessage // the TimeoutNow request; guarded by mu
	holding    bool            // responses to AppendEntries are delayed; guarded by mu
	late       []func()        // guarded by mu
}

func (a *agreeingTransport) Send(to replication.ReplicaID, payload []byte) {
	m, err := decode(payload)
	if err != nil || m.GetAnswer() || to != 1 && !(a.thirdBeats && isHeartbeat(m)) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.term = max(a.term, m.GetTerm())
	if m.GetKind() == pb.RaftKind_RAFT_KIND_TIMEOUT_NOW {
		a.held = m
		return
	}
	answer := &pb.RaftMessage{Kind: m.GetKind(), Answer: true, Call: m.GetCall(), Term: m.GetTerm(), Agree: true, Index: m.GetIndex() + uint64(len(m.GetEntries()))}
	if a.holding && len(m.GetEntries()) > 0 {
		a.late = append(a.late, func() { a.say(to, answer) })
		return
	}
	go a.say(to, answer)
}

func (a *agreeingTransport) say(from replication.ReplicaID, m *pb.RaftMessage) {
	payload, err := proto.Marshal(m)
	require.NoError(a.t, err)
	a.deliver(from, payload)
}

func (a *agreeingTransport) newest() (uint64, *pb.RaftMessage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.term, a.held
}

// TestFailedTransfersDoNotBlockWrites checks that repeated transfers to a replica that cannot take over are rejected,
// that the primary continues to accept operations, and that it can lead in a later view.
func TestFailedTransfersDoNotBlockWrites(t *testing.T) {
	for name, beats := range map[string]bool{"to one that is down": false, "to one that answers heartbeats only": true} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			transport := &agreeingTransport{scriptedTransport: newScriptedTransport(t), thirdBeats: beats}
			replica, err := Open(Options{
				Self: 2, Members: three(), Storage: left(t), StateMachine: &recordingMachine{}, Transport: transport,
				ViewChangeTimeout: 100 * time.Millisecond, RequestTimeout: 10 * time.Millisecond,
			})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, replica.Close()) })
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			propose := func() replication.ViewNumber {
				for {
					view := replication.ViewNumber(replica.leading.Load())
					result := replication.Propose(ctx, replica, view, []byte("a"))
					if result.Err == nil {
						return view
					}
					require.ErrorIs(t, result.Err, replication.ErrNotPrimary)
					require.NoError(t, ctx.Err(), "timed out before an operation was accepted")
					time.Sleep(time.Millisecond)
				}
			}
			view := propose()
			for range 3 {
				require.ErrorIs(t, replica.TransferPrimary(ctx, 3), replication.ErrBehind)
				view = propose()
			}
			transport.say(3, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_REQUEST_VOTE, Call: 1, Term: uint64(view) + 1, Transfer: true})
			testutil.Within(t, func() bool { return replica.raft.CurrentTerm() > uint64(view) }, waitTimeout, time.Millisecond)
			require.Greater(t, propose(), view)
		})
	}
}

// FetchCheckpoint delivers the delayed responses, so that they arrive between a snapshot's offer and its data.
func (a *agreeingTransport) FetchCheckpoint(ctx context.Context, from replication.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	a.mu.Lock()
	late := a.late
	a.mu.Unlock()
	for _, answer := range late {
		answer()
	}
	time.Sleep(50 * time.Millisecond) // the duration of the snapshot transfer
	return a.scriptedTransport.FetchCheckpoint(ctx, from, request)
}

// TestDeposedLeaderStopsCommittingOnInstallSnapshot checks that a deposed leader steps down before it fetches a
// snapshot. Operations that it committed during the fetch would be acknowledged, and then be missing from its state.
func TestDeposedLeaderStopsCommittingOnInstallSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport, machine := &agreeingTransport{scriptedTransport: newScriptedTransport(t)}, &recordingMachine{}
		replica, err := Open(Options{
			Self: 2, Members: three(), Storage: left(t), StateMachine: machine, Transport: transport, ViewChangeTimeout: 100 * time.Millisecond,
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, replica.Close()) })
		testutil.Within(t, func() bool { return replica.leading.Load() != 0 }, waitTimeout, time.Millisecond)
		view := replication.ViewNumber(replica.leading.Load())
		mustPropose(t, replica, view, "a")
		committed := replica.raft.LastIndex()
		transport.mu.Lock()
		transport.holding = true
		transport.mu.Unlock()
		results := make(chan replication.Result, 2)
		for _, operation := range []string{"b", "c"} {
			replica.Submit(view, []byte(operation), func(result replication.Result) { results <- result })
		}
		testutil.Within(t, func() bool { return replica.raft.LastIndex() == committed+2 },
			waitTimeout, time.Millisecond)

		transport.state = stateOf("a", "b")
		transport.say(3, &pb.RaftMessage{
			Kind: pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT, Call: 1, Term: uint64(view) + 1, Index: committed + 1, IndexTerm: uint64(view),
			Size: uint64(len(transport.state)), Configuration: hraft.EncodeConfiguration(bootstrap(three())), ConfigurationIndex: 1,
		})
		for range 2 {
			require.ErrorIs(t, (<-results).Err, replication.ErrOutcomeUnknown)
		}
		requireNotes(t, machine, "a", "b")
	})
}

// TestTransferWaitsForLateTimeoutNowResponse checks that no operation is accepted while the successor may be a
// candidate.
func TestTransferWaitsForLateTimeoutNowResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport := &agreeingTransport{scriptedTransport: newScriptedTransport(t)}
		replica, err := Open(Options{
			Self: 2, Members: three(), Storage: left(t), StateMachine: &recordingMachine{}, Transport: transport,
			ViewChangeTimeout: time.Hour, RequestTimeout: time.Millisecond,
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, replica.Close()) })
		answered := make(chan error, 1)
		go func() {
			answered <- replica.rpc.TimeoutNow(peer{id: 1}.server(), "",
				&hraft.TimeoutNowRequest{}, &hraft.TimeoutNowResponse{})
		}()
		called := func() bool { _, held := transport.newest(); return held != nil }
		testutil.Within(t, called, waitTimeout, time.Millisecond)
		require.Never(t, func() bool { return len(answered) > 0 }, 50*time.Millisecond, time.Millisecond)
		_, held := transport.newest()
		transport.say(1, &pb.RaftMessage{Kind: held.GetKind(), Answer: true, Call: held.GetCall()})
		require.NoError(t, <-answered)
	})
}
