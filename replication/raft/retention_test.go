package raft_test

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

// blockingMachine is a state machine whose Restore blocks until the test releases it.
type blockingMachine struct {
	*lineMachine
	begun, goOn chan struct{}
}

func (m *blockingMachine) Restore(r io.Reader) error {
	m.begun <- struct{}{}
	<-m.goOn
	return m.lineMachine.Restore(r)
}

// catchUp has a replica fetch a snapshot while many more are written, and returns how many it fetched until it had everything.
func catchUp(t *testing.T, retained int) uint64 {
	begun, goOn := make(chan struct{}, 100), make(chan struct{})
	g := newChanging(t, 3, func(o *raft.Options) {
		o.RetainedBytesMax = retained
		o.StateMachine = &blockingMachine{o.StateMachine.(*lineMachine), begun, goOn}
	})
	g.commit("first")
	leader, _ := g.primary()
	late := (leader + 1) % 3
	g.stop(late)
	write := func(name string) {
		for n := range 5 {
			g.commit(fmt.Sprint(name, n))
			leader, _ := g.primary()
			require.NoError(t, g.replicas[leader].Checkpoint(g.ctx))
		}
	}
	write("while it is away ")
	g.start(late)
	<-begun
	write("while it restores ")
	leader, _ = g.primary()
	if retained > 1 {
		require.NotZero(t, g.replicas[leader].Status().Counters["log_retained_bytes"])
	}
	close(goOn)
	g.has("while it restores 4", late)
	write("afterwards ")
	g.eventually("the log is kept no longer", func() bool { return g.replicas[leader].Status().Counters["log_retained_bytes"] == 0 })
	return g.replicas[late].Status().Counters["checkpoint_fetches"]
}

// TestLogIsRetainedDuringSlowRestore checks that the follower gets the log above its snapshot, within the retention
// limit. Another snapshot would be stale again once restored, so under load the follower would never catch up.
func TestLogIsRetainedDuringSlowRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.EqualValues(t, 1, catchUp(t, 0))
		require.Greater(t, catchUp(t, 1), uint64(1), "the log was kept beyond the bound")
	})
}

// slowRestoreMachine is a state machine whose Restore takes three minutes.
type slowRestoreMachine struct{ lineMachine }

func (s *slowRestoreMachine) Restore(r io.Reader) error {
	time.Sleep(3 * time.Minute)
	return s.lineMachine.Restore(r)
}

// TestAFollowerMayRestoreForMinutes checks that a follower that reports being busy is not sent another snapshot.
func TestAFollowerMayRestoreForMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := rafttest.Start(3, func() replication.StateMachine { return &slowRestoreMachine{} })
		require.NoError(t, err)
		defer func() { require.NoError(t, g.Close()) }()
		write := func() {
			require.NoError(t, g.Propose(t.Context(), []byte("a")).Err)
			primary, _, err := g.Primary(t.Context())
			require.NoError(t, err)
			require.NoError(t, g.Replica(primary).Checkpoint(t.Context()))
		}
		write()
		primary, _, err := g.Primary(t.Context())
		require.NoError(t, err)
		late := primary%3 + 1
		require.NoError(t, g.Kill(late))
		for range 3 {
			write()
		}
		time.Sleep(10 * time.Second)
		require.NoError(t, g.Restart(late))
		time.Sleep(time.Minute)
		for range 3 {
			write()
		}
		time.Sleep(3 * time.Minute)
		require.Len(t, g.StateMachine(late).(*slowRestoreMachine).read(), 7)
		require.EqualValues(t, 1, g.Replica(late).Status().Counters["checkpoint_fetches"])
	})
}
