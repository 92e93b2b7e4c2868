package raft_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// slowLine is a Transport whose messages go to each other replica one after the other, 6.3 MB a second.
type slowLine struct {
	raft.Transport
	lines map[replication.ReplicaID]chan []byte
}

func (s *slowLine) Send(to replication.ReplicaID, payload []byte) {
	select {
	case s.lines[to] <- payload:
	default:
	}
}

func (s *slowLine) SendAhead(to replication.ReplicaID, payload []byte) {
	s.Transport.Send(to, payload)
}

func (s *slowLine) carry(to replication.ReplicaID) {
	for payload := range s.lines[to] {
		time.Sleep(time.Duration(len(payload)) * time.Second / 6_300_000)
		s.Transport.Send(to, payload)
	}
}

// TestLargeOperationsKeepTheLeader: if the transmission of one operation takes longer than any time-out, operations
// still succeed, one after the other, and the leader stays: heartbeats overtake them, and no replica gives up a
// message that is still in flight.
func TestLargeOperationsKeepTheLeader(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		members, network := []replication.ReplicaID{1, 2, 3}, rafttest.NewNetwork()
		var carrying, watching, writing sync.WaitGroup
		var leaders, done atomic.Int64
		leading := make(chan func(context.Context) error, 1)
		var replicas []*raft.Replica
		var ways []*slowLine
		for _, id := range members {
			line := &slowLine{network.Join(id), map[replication.ReplicaID]chan []byte{}}
			for _, to := range members {
				line.lines[to] = make(chan []byte, 1000)
			}
			for _, to := range members {
				carrying.Go(func() { line.carry(to) })
			}
			replica, err := raft.Open(raft.Options{
				Self: id, Members: members, Transport: line, Storage: raft.NewMemoryStorage(), StateMachine: &lines{},
			})
			require.NoError(t, err)
			replicas, ways = append(replicas, replica), append(ways, line)
			watching.Go(func() {
				for event := range replica.Events() {
					if event.Leading && leaders.Add(1) == 1 {
						leading <- func(ctx context.Context) error {
							return replication.Propose(ctx, replica, event.View, make([]byte, 8<<20)).Err
						}
					}
				}
			})
		}
		propose := <-leading
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		for range 4 {
			writing.Go(func() {
				for propose(ctx) == nil {
					done.Add(1)
				}
			})
		}
		writing.Wait()
		require.Greater(t, done.Load(), int64(15))
		require.EqualValues(t, 1, leaders.Load())
		for _, replica := range replicas {
			require.NoError(t, replica.Close())
		}
		for _, line := range ways {
			for _, to := range members {
				close(line.lines[to])
			}
		}
		carrying.Wait()
		watching.Wait()
	})
}
