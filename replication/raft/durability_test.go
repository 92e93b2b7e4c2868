package raft_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// byteMachine is a state machine that records one byte per operation.
type byteMachine struct {
	mu       sync.Mutex
	reported []byte // guarded by mu
}

func (m *byteMachine) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, operation := range operations {
		m.reported = append(m.reported, operation[0])
	}
	return operations
}

func (m *byteMachine) all() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return string(m.reported)
}

func (m *byteMachine) Snapshot() (replication.Snapshot, error) { return byteSnapshot(m.all()), nil }

func (m *byteMachine) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reported = data
	return err
}

type byteSnapshot string

func (s byteSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := io.WriteString(w, string(s))
	return int64(n), err
}

func (byteSnapshot) Release() {}

// memoryGroup is a group of three in memory.
type memoryGroup struct {
	t           *testing.T
	ctx         context.Context
	network     *rafttest.Network
	directories []string
	stores      []*raft.Storage
	machines    []*byteMachine
	replicas    []*raft.Replica
}

const forgetfulTimeout = 100 * time.Millisecond

func newForgetful(t *testing.T) *memoryGroup {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	g := &memoryGroup{
		t: t, ctx: ctx, network: rafttest.NewNetwork(), stores: make([]*raft.Storage, 3), machines: make([]*byteMachine, 3), replicas: make([]*raft.Replica, 3),
	}
	for range 3 {
		directory := tempdir.New(t)
		require.NoError(t, raft.Create(directory, raft.DurabilityMemory))
		g.directories = append(g.directories, directory)
	}
	t.Cleanup(func() {
		for _, replica := range g.replicas {
			if replica != nil {
				require.NoError(t, replica.Close())
			}
		}
	})
	for i := range 3 {
		g.start(i)
	}
	return g
}

func (g *memoryGroup) start(i int) {
	g.t.Helper()
	storage, err := raft.OpenUnsynced(g.directories[i], raft.DurabilityMemory)
	require.NoError(g.t, err)
	id := replication.ReplicaID(i + 1)
	g.machines[i] = &byteMachine{}
	replica, err := raft.Open(raft.Options{
		Self: id, Members: []replication.ReplicaID{1, 2, 3}, Storage: storage, Durability: raft.DurabilityMemory, StateMachine: g.machines[i],
		Transport: g.network.Join(id), ViewChangeTimeout: forgetfulTimeout, RequestTimeout: forgetfulTimeout, Logger: testLogger(),
	})
	require.NoError(g.t, err)
	g.stores[i], g.replicas[i] = storage, replica
}

func (g *memoryGroup) crash(i int) {
	g.t.Helper()
	g.stores[i].Crash()
	require.NoError(g.t, g.replicas[i].Close())
	g.replicas[i] = nil
}

// commit executes an operation at the leading one of the given replicas.
func (g *memoryGroup) commit(word byte, among ...int) int {
	g.t.Helper()
	for {
		require.NoError(g.t, g.ctx.Err())
		for _, i := range among {
			status := g.replicas[i].Status()
			if !status.Leading {
				continue
			}
			if replication.Propose(g.ctx, g.replicas[i], status.View, []byte{word}).Err == nil {
				return i
			}
		}
		<-time.After(time.Millisecond) // retried
	}
}

// TestReplicaWithLostLogNeitherVotesNorLeads checks that an acknowledged operation survives. Two of three replicas have
// it; one of them loses its log, and the other is partitioned. The remaining two are a majority, but must not continue
// without the operation.
func TestReplicaWithLostLogNeitherVotesNorLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newForgetful(t)
		g.commit('a', 0, 1, 2)
		testutil.Within(t, func() bool { // a replica that is partitioned too early never starts
			return !slices.ContainsFunc(g.machines, func(w *byteMachine) bool { return w.all() == "" })
		}, 30*time.Second, time.Millisecond)
		leader := g.commit('b', 0, 1, 2)
		away, forgets := (leader+1)%3, (leader+2)%3
		g.network.Isolate(replication.ReplicaID(away + 1))
		had := g.commit('x', leader, forgets)
		if had != leader { // on a busy machine the other replica may have won the election
			leader, forgets = forgets, leader
		}
		g.crash(forgets)
		g.network.Isolate(replication.ReplicaID(leader + 1))
		g.network.Heal()
		for _, other := range []int{away, forgets} {
			g.network.Cut(replication.ReplicaID(leader+1), replication.ReplicaID(other+1))
			g.network.Cut(replication.ReplicaID(other+1), replication.ReplicaID(leader+1))
		}
		g.start(forgets)
		require.Equal(t, "recovering", g.replicas[forgets].Status().Protocol)
		require.NotEmpty(t, g.replicas[forgets].Status().Reason)
		for end := time.Now().Add(15 * forgetfulTimeout); time.Now().Before(end); {
			require.False(t, g.replicas[away].Status().Leading)
			require.False(t, g.replicas[forgets].Status().Leading)
			<-time.After(time.Millisecond)
		}
		g.network.Heal()
		g.commit('c', 0, 1, 2)
		for i := range 3 {
			testutil.Within(t, func() bool {
				all := g.machines[i].all()
				return len(all) >= 4 && all[len(all)-1] == 'c'
			}, 30*time.Second, time.Millisecond)
			require.Contains(t, g.machines[i].all(), "x", "acknowledged operations survive")
			testutil.Within(t, func() bool { return g.replicas[i].Status().Reason == "" }, 30*time.Second, time.Millisecond)
		}
	})
}

// TestMajorityWithLostLogsElectsNoLeader checks that there is no leader, and no replica starts a new log.
func TestMajorityWithLostLogsElectsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newForgetful(t)
		g.commit('a', 0, 1, 2)
		for i := range 3 {
			g.crash(i)
		}
		for i := range 3 {
			g.start(i)
		}
		for end := time.Now().Add(10 * forgetfulTimeout); time.Now().Before(end); {
			for _, replica := range g.replicas {
				status := replica.Status()
				require.False(t, status.Leading)
				require.Equal(t, "recovering", status.Protocol)
				result := replication.Propose(g.ctx, replica, status.View, []byte{'b'})
				require.True(t, errors.Is(result.Err, replication.ErrNotPrimary), result.Err)
			}
			<-time.After(time.Millisecond)
		}
	})
}
