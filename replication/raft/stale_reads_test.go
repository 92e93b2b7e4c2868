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

// pendingStaleRead is a ReadStale in flight.
type pendingStaleRead chan error

func askStale(t *testing.T, r *Replica, atMost time.Duration) pendingStaleRead {
	time.Sleep(time.Millisecond) // the virtual clock stands still otherwise, and an earlier response would have age 0
	waiting, ended := r.stale.load(), make(pendingStaleRead, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		staleness, err := r.ReadStale(ctx, atMost)
		if err == nil && staleness.Age > atMost {
			t.Errorf("a read within %v is of age %v", atMost, staleness.Age)
		}
		ended <- err
	}()
	testutil.Within(t, func() bool { return r.stale.load() > waiting }, waitTimeout, time.Millisecond)
	return ended
}

func (r pendingStaleRead) mustWait(t *testing.T) {
	t.Helper()
	select {
	case err := <-r:
		require.FailNow(t, "a stale read did not wait", "%v", err)
	case <-time.After(20 * time.Millisecond):
	}
}

// nextReadIndex returns the next read index request to the leader.
func (s *scriptedTransport) nextReadIndex() *pb.RaftMessage {
	s.t.Helper()
	select {
	case m := <-s.reads:
		return m
	case <-time.After(waitTimeout):
		require.FailNow(s.t, "no read index request was sent")
		return nil
	}
}

// tell sends replica 1's response to a read index request.
func (s *scriptedTransport) tell(nextReadIndex *pb.RaftMessage, index uint64, refusal string) {
	s.t.Helper()
	payload, err := proto.Marshal(&pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_READ, Answer: true, Call: nextReadIndex.GetCall(), Index: index, Error: refusal,
	})
	require.NoError(s.t, err)
	s.deliver(1, payload)
}

// TestAStaleReadWaitsForItsStateMachine checks that a read waits for operations, but not for entries that the state
// machine never receives.
func TestAStaleReadWaitsForItsStateMachine(t *testing.T) {
	synctest.Test(t, testAStaleReadWaitsForItsStateMachine)
}

func testAStaleReadWaitsForItsStateMachine(t *testing.T) {
	replica, p, machine := follower(t, left(t))
	p.extend(1, 1, 1, "a", "b") // 2 and 3
	read := askStale(t, replica, 0)
	p.tell(p.nextReadIndex(), 3, "")
	read.mustWait(t)
	p.extend(3, 3, 3)
	require.NoError(t, <-read)
	require.Equal(t, []string{"a", "b"}, machine.all())
	p.call(&pb.RaftMessage{
		Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 3, Index: 3, IndexTerm: 3, Commit: 5,
		Entries: []*pb.RaftEntry{{Term: 3, Type: uint32(hraft.LogNoop)}, {Term: 3, Type: uint32(hraft.LogBarrier)}},
	})
	read = askStale(t, replica, 0)
	p.tell(p.nextReadIndex(), 5, "")
	require.NoError(t, <-read)
}

// TestAStaleReadAfterASnapshot checks that a read completes if the snapshot's last entry is internal to the library and
// no entry follows.
func TestAStaleReadAfterASnapshot(t *testing.T) { synctest.Test(t, testAStaleReadAfterASnapshot) }

func testAStaleReadAfterASnapshot(t *testing.T) {
	replica, p, machine := follower(t, left(t))
	require.True(t, p.install(9, 2, "a", "b").GetAgree())
	p.extend(9, 2, 9)
	read := askStale(t, replica, 0)
	p.tell(p.nextReadIndex(), 9, "")
	require.NoError(t, <-read)
	require.Equal(t, []string{"a", "b"}, machine.all())
}

// TestReadIndexServesOnlyEarlierReads checks that a read that arrives after the read index request does not use its
// response, which may be too old.
func TestReadIndexServesOnlyEarlierReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, p, _ := follower(t, left(t))
		p.extend(1, 1, 2, "a")
		first := askStale(t, replica, 0)
		nextReadIndex := p.nextReadIndex()
		second := askStale(t, replica, 0)
		p.tell(nextReadIndex, 2, "")
		require.NoError(t, <-first)
		second.mustWait(t)
		p.tell(p.nextReadIndex(), 2, "")
		require.NoError(t, <-second)
		staleness, err := replica.ReadStale(t.Context(), time.Hour)
		require.NoError(t, err, "the known bound suffices")
		require.Positive(t, staleness.Age)
		require.Empty(t, p.reads, "no read index request is needed")
		values := replica.Measure().Values
		require.Equal(t, []uint64{1, 2, 0}, []uint64{values["stale_reads.at_once"], values["stale_reads.waited"], values["stale_reads.too_old"]})
	})
}

// TestReadIndexRequestIsRetried checks that the request is retried if its receiver is no longer the leader.
func TestReadIndexRequestIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, p, _ := follower(t, left(t))
		p.extend(1, 1, 2, "a")
		read := askStale(t, replica, 0)
		for range 3 {
			p.tell(p.nextReadIndex(), 0, "raft: not primary")
			read.mustWait(t)
		}
		p.tell(p.nextReadIndex(), 2, "")
		require.NoError(t, <-read)
	})
}

// TestWaitingStaleReadsAreBounded checks that the limit is enforced, and that a read that does not wait sends no
// request.
func TestWaitingStaleReadsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, p, _ := follower(t, left(t))
		ended, end := context.WithCancel(t.Context())
		end()
		_, err := replica.ReadStale(ended, time.Hour)
		var tooStale *replication.TooStaleError
		require.ErrorAs(t, err, &tooStale)
		require.ErrorIs(t, err, context.Canceled)
		require.Zero(t, tooStale.Age, "the age is unknown")
		p.extend(1, 1, 2, "a")
		require.Empty(t, p.reads)
		replica.stale.max = 2
		waiting := []pendingStaleRead{askStale(t, replica, 0), askStale(t, replica, time.Nanosecond)}
		_, err = replica.ReadStale(t.Context(), 0)
		require.ErrorIs(t, err, replication.ErrOverloaded)
		require.Equal(t, uint64(2), replica.Measure().Values["queue_stale_reads"])
		require.NoError(t, replica.Close())
		for _, read := range waiting {
			require.ErrorIs(t, <-read, replication.ErrClosed)
		}
		_, err = replica.ReadStale(t.Context(), time.Hour)
		require.ErrorIs(t, err, replication.ErrClosed)
	})
}

// blockingMachine is a state machine that waits before it applies.
type blockingMachine struct {
	recordingMachine
	gate chan struct{}
}

func (m *blockingMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	<-m.gate
	return m.recordingMachine.Apply(first, operations)
}

// TestReadIndexIsCommitIndex checks that the read index covers entries that the leader has not applied yet: a client
// may have read them at another replica.
func TestReadIndexIsCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine := &blockingMachine{gate: make(chan struct{})}
		replica, view := lone(t, NewMemoryStorage(), machine, nil)
		open := sync.OnceFunc(func() { close(machine.gate) })
		t.Cleanup(open)
		done := make(chan replication.Result, 1)
		before := replica.raft.CommitIndex()
		replica.Submit(view, []byte("a"), func(result replication.Result) { done <- result })
		testutil.Within(t, func() bool { return replica.raft.CommitIndex() > before }, waitTimeout, time.Millisecond)
		reported := make(chan uint64, 1)
		replica.readIndex(func(index uint64, err error) {
			require.NoError(t, err)
			reported <- index
		})
		require.Equal(t, before+1, <-reported)
		require.Empty(t, machine.all())
		read := askStale(t, replica, 0)
		read.mustWait(t)
		open()
		require.NoError(t, (<-done).Err)
		require.NoError(t, <-read)
		require.Equal(t, []string{"a"}, machine.all())
	})
}

// TestAgesAllowForClockDrift checks that ages are safe even if this replica's clock is slower by the whole margin.
func TestAgesAllowForClockDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStaleReads(1)
		_, known := s.age(time.Hour)
		require.False(t, known)
		s.advance(time.Second)
		s.advance(time.Millisecond) // that does not increase the age
		age, known := s.age(time.Second + 100*time.Millisecond)
		require.True(t, known)
		require.Equal(t, 110*time.Millisecond, age)
		read, err := s.add(2*time.Second, 110*time.Millisecond)
		require.NoError(t, err)
		s.advance(2*time.Second - 101*time.Millisecond)
		require.Empty(t, read.done)
		s.advance(2*time.Second - 100*time.Millisecond)
		require.Equal(t, 110*time.Millisecond, <-read.done)
	})
}

// TestAStaleReadAfterARestart checks that a read does not wait for log entries below the restored snapshot, which are
// not applied again.
func TestAStaleReadAfterARestart(t *testing.T) { synctest.Test(t, testAStaleReadAfterARestart) }

func testAStaleReadAfterARestart(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a", "b")
	require.NoError(t, replica.Checkpoint(t.Context()))
	require.NoError(t, replica.Close())
	machine := &recordingMachine{}
	replica, _ = lone(t, reopened(t, directory, DurabilitySync), machine, nil)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	_, err := replica.ReadStale(ctx, 0)
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b"}, machine.all())
}
