package raft_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// delayedMachine takes some time for each operation, and counts them.
type delayedMachine struct {
	lineMachine
	delay   time.Duration
	applied atomic.Uint64
}

func (m *delayedMachine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	time.Sleep(time.Duration(len(operations)) * m.delay)
	m.applied.Store(uint64(first) + uint64(len(operations)) - 1)
	return make([][]byte, len(operations))
}

// largestBacklog returns the most operations of 10 kB that the followers had committed but not applied. Both are slow,
// so each commit needs one of them.
func largestBacklog(t *testing.T, bytesMax int) (largest uint64) {
	members, network := []replication.ReplicaID{1, 2, 3}, rafttest.NewNetwork()
	machines := []*delayedMachine{{}, {delay: 10 * time.Millisecond}, {delay: 10 * time.Millisecond}}
	var replicas []*raft.Replica
	var watching sync.WaitGroup
	defer watching.Wait()
	leading := make(chan replication.ViewNumber, 1)
	for i, id := range members {
		replica, err := raft.Open(raft.Options{
			Self: id, Members: members, FirstPrimary: 1, Transport: network.Join(id), Storage: raft.NewMemoryStorage(),
			StateMachine: machines[i], BacklogBytesMax: bytesMax,
		})
		require.NoError(t, err)
		defer replica.Close()
		replicas = append(replicas, replica)
		watching.Go(func() {
			for event := range replica.Events() {
				if event.Leading && id == 1 {
					leading <- event.View
				}
			}
		})
	}
	view := <-leading
	for range 100 {
		require.NoError(t, replication.Propose(t.Context(), replicas[0], view, make([]byte, 10_000)).Err)
		largest = max(largest, machines[0].applied.Load()-max(machines[1].applied.Load(), machines[2].applied.Load()))
	}
	time.Sleep(5 * time.Second)
	for _, machine := range machines {
		require.Equal(t, machines[0].applied.Load(), machine.applied.Load())
	}
	return largest
}

func TestFollowersAcceptEntriesAsFastAsTheyApplyThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { require.Greater(t, largestBacklog(t, 0), uint64(80)) })
	synctest.Test(t, func(t *testing.T) { require.Less(t, largestBacklog(t, 100_000), uint64(20)) })
}
