package raft_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
)

// sendTimes records when replicas send messages.
type sendTimes struct {
	mu    sync.Mutex
	count map[time.Duration]int // by offset within a heartbeat interval
}

const heartbeatInterval = 75 * time.Millisecond

type timedTransport struct {
	raft.Transport
	times *sendTimes
}

func (t timedTransport) Send(to replication.ReplicaID, payload []byte) {
	t.times.mu.Lock()
	t.times.count[time.Duration(time.Now().UnixNano())%heartbeatInterval]++
	t.times.mu.Unlock()
	t.Transport.Send(to, payload)
}

// take returns the counts since the last call.
func (s *sendTimes) take() map[time.Duration]int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	count := s.count
	s.count = map[time.Duration]int{}
	return count
}

// TestIdleGroupSendsOnlyAlignedHeartbeats also checks that reads and handovers do not wait for the next heartbeat, and
// that a restarted follower learns the commit index without a new entry.
func TestIdleGroupSendsOnlyAlignedHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		times := &sendTimes{count: map[time.Duration]int{}}
		g := newChanging(t, 3, func(o *raft.Options) { o.Transport = timedTransport{o.Transport, times} })
		g.commit("first")
		time.Sleep(time.Second)
		times.take()
		time.Sleep(40 * heartbeatInterval)
		require.Equal(t, map[time.Duration]int{0: 40 * 4}, times.take(), "a request and a response for each of two followers")

		leader, view := g.primary()
		for range 30 {
			time.Sleep(67 * time.Millisecond)
			before := time.Now()
			require.NoError(t, replication.AwaitReadBarrier(g.ctx, g.replicas[leader], view))
			require.Zero(t, time.Since(before))
		}

		follower := (leader + 1) % 3
		g.stop(follower)
		g.start(follower)
		g.has("first", follower)
		require.Equal(t, view, g.replicas[follower].Status().View)

		time.Sleep(time.Second)
		time.Sleep(heartbeatInterval - time.Duration(time.Now().UnixNano())%heartbeatInterval + 61*time.Millisecond) // a heartbeat is being delayed
		times.take()
		require.NoError(t, g.replicas[leader].TransferPrimary(g.ctx, replication.ReplicaID(follower+1)))
		require.GreaterOrEqual(t, times.take()[61*time.Millisecond], 4)
	})
}

// TestIdleLeaderLearnsOfALaterTerm checks that a follower that rejects heartbeats does not stay outside an idle group.
func TestIdleLeaderLearnsOfALaterTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transports := map[replication.ReplicaID]raft.Transport{}
		g := newChanging(t, 3, func(o *raft.Options) { transports[o.Self] = o.Transport })
		g.commit("first")
		time.Sleep(time.Second)
		leader, view := g.primary()
		follower, other := (leader+1)%3, (leader+2)%3
		heartbeat, err := proto.Marshal(&pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: uint64(view) + 1})
		require.NoError(t, err)
		transports[replication.ReplicaID(other+1)].Send(replication.ReplicaID(follower+1), heartbeat)
		time.Sleep(5 * time.Second)
		_, later := g.primary()
		require.Greater(t, later, view)
	})
}
