package vr_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
)

// While the operations since the last checkpoint are smaller than that checkpoint, the next one is postponed.
func TestCheckpointsOfALargeState(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		most, want uint64
	}{"no other limit": {0, 10}, "a later one": {60, 4}} { // after 20, 80, 140 and 200 operations
		testutil.RunVirtual(t, name, func(t *testing.T) {
			g := newGroup(t, 1, func(o *vr.Options) { o.CheckpointEvery, o.CheckpointEveryMax = 20, test.most })
			g.machines[0].Pad(1 << 20)
			for n := range 10 {
				g.mustCommit(20*n+1, 20*n+20)
				g.eventually("the checkpoint is written", func() bool { return g.value(0, "checkpoints") == g.value(0, "checkpoints_begun") })
			}
			require.Equal(t, test.want, g.value(0, "checkpoints"))
		})
	}
}

// slowSnapshotMachine is a state machine whose snapshots take a second to write.
type slowSnapshotMachine struct{ replication.StateMachine }

type slowSnapshot struct{ replication.Snapshot }

func (m slowSnapshotMachine) Snapshot() (replication.Snapshot, error) {
	snapshot, err := m.StateMachine.Snapshot()
	return slowSnapshot{snapshot}, err
}

func (s slowSnapshot) WriteTo(w io.Writer) (int64, error) {
	for range 100 {
		time.Sleep(10 * time.Millisecond)
		if _, err := w.Write(nil); err != nil {
			return 0, err
		}
	}
	return s.Snapshot.WriteTo(w)
}

// The checkpoint writer is throttled until a caller waits for it or the next checkpoint is due soon.
func TestCheckpointWriterIsThrottled(t *testing.T) {
	const every = 100
	for _, test := range []struct {
		name          string
		meanwhile     func(g *group)
		least, atMost time.Duration
	}{
		{"nothing else happens", func(*group) {}, 5 * time.Second, 5100 * time.Millisecond},
		{"a few operations", func(g *group) { g.mustCommit(every+1, every+every/4) }, 5 * time.Second, 5100 * time.Millisecond},
		{"the log grows", func(g *group) { g.mustCommit(every+1, every+every/2) }, time.Second, 1200 * time.Millisecond},
		{"a caller waits", func(g *group) {
			g.mustCommit(every+1, every+1)
			require.NoError(g.t, g.replicas[0].Checkpoint(g.t.Context()))
		}, 2 * time.Second, 2200 * time.Millisecond}, // the caller needs a second checkpoint
		{"the replica closes", func(g *group) { g.stop(0) }, 0, 20 * time.Millisecond},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newMemoryGroup(t, 1, func(o *vr.Options) { o.CheckpointEvery, o.StateMachine = every, slowSnapshotMachine{o.StateMachine} })
				g.mustCommit(1, every)
				began := time.Now()
				test.meanwhile(g)
				if g.replicas[0] != nil {
					g.eventually("it is written", func() bool { return g.replicas[0].Status().Checkpoint >= every })
				}
				require.GreaterOrEqual(t, time.Since(began), test.least)
				require.LessOrEqual(t, time.Since(began), test.atMost)
				g.closeAll()
			})
		})
	}
}
