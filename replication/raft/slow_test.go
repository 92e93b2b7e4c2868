package raft_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// slowTransport is a Transport that sends the messages to each peer in order, at a fixed rate.
type slowTransport struct {
	raft.Transport
	lines          map[replication.ReplicaID]chan []byte
	bytesPerSecond int
}

func (s *slowTransport) Send(to replication.ReplicaID, payload []byte) {
	select {
	case s.lines[to] <- payload:
	default:
	}
}

func (s *slowTransport) SendAhead(to replication.ReplicaID, payload []byte) {
	s.Transport.Send(to, payload)
}

func (s *slowTransport) carry(to replication.ReplicaID) {
	for payload := range s.lines[to] {
		time.Sleep(time.Duration(len(payload)) * time.Second / time.Duration(s.bytesPerSecond))
		s.Transport.Send(to, payload)
	}
}

// TestLargeOperationsKeepTheLeader checks that operations succeed without an election even if transmitting one takes
// longer than any timeout: heartbeats overtake them, and no request in flight is abandoned.
func TestLargeOperationsKeepTheLeader(t *testing.T) {
	testutil.SkipUnlessFull(t)
	requireProgress(t, 6_300_000, 8<<20)
}

func TestSlowLinkCarriesEntriesOnce(t *testing.T) { requireProgress(t, 64_000, 100_000) }

// requireProgress expects 16 operations in 30 seconds, and no election.
func requireProgress(t *testing.T, bytesPerSecond, operationBytes int) {
	synctest.Test(t, func(t *testing.T) {
		members, network := []replication.ReplicaID{1, 2, 3}, rafttest.NewNetwork()
		var carrying, watching, writing sync.WaitGroup
		var leaders, done atomic.Int64
		leading := make(chan func(context.Context) error, 1)
		var replicas []*raft.Replica
		var ways []*slowTransport
		for _, id := range members {
			line := &slowTransport{network.Join(id), map[replication.ReplicaID]chan []byte{}, bytesPerSecond}
			for _, to := range members {
				line.lines[to] = make(chan []byte, 1000)
			}
			for _, to := range members {
				carrying.Go(func() { line.carry(to) })
			}
			replica, err := raft.Open(raft.Options{
				Self: id, Members: members, Transport: line, Storage: raft.NewMemoryStorage(), StateMachine: &lineMachine{},
			})
			require.NoError(t, err)
			replicas, ways = append(replicas, replica), append(ways, line)
			watching.Go(func() {
				for event := range replica.Events() {
					if event.Leading && leaders.Add(1) == 1 {
						leading <- func(ctx context.Context) error {
							return replication.Propose(ctx, replica, event.View, make([]byte, operationBytes)).Err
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
