package replicationtest

import (
	"errors"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
)

// journal returns the state machine of an in-process replica.
func (g *group) journal(i int) *testjournal.Journal { return g.machines[i].(*testjournal.Journal) }

// checkpointAll makes all running replicas write a checkpoint.
func (g *group) checkpointAll() {
	g.t.Helper()
	for _, replica := range g.running() {
		require.NoError(g.t, replica.Checkpoint(g.ctx))
	}
}

// advancePastLog commits enough operations after last that a replica which lacks them needs a checkpoint. It returns
// the last operation.
func (g *group) advancePastLog(last int, except ...int) int {
	g.t.Helper()
	for range 3 { // the log is kept back to the previous checkpoint
		g.mustCommit(last+1, last+10, except...)
		last += 10
		for i, replica := range g.replicas {
			if replica != nil && !(len(except) > 0 && except[0] == i) {
				require.NoError(g.t, replica.Checkpoint(g.ctx))
			}
		}
	}
	return last
}

// checkpointNow checks that Checkpoint makes the state durable across a restart.
func checkpointNow(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 20)
	g.awaitConverged(20)
	for i, replica := range g.replicas {
		require.NoError(t, replica.Checkpoint(g.ctx))
		require.NotZero(t, replica.Status().Checkpoint)
		require.NoError(t, replica.Checkpoint(g.ctx), "nothing was applied since")
		g.stop(i)
		g.start(i)
		require.NotZero(t, g.replicas[i].Status().Checkpoint)
	}
	g.mustCommit(21, 25)
	g.verify(25)
}

// restartFromACheckpoint checks that no operation is missing after a restart with a truncated log.
func restartFromACheckpoint(t T, b Backend) {
	g := newGroup(t, b, 3, Options{})
	last := g.advancePastLog(0)
	g.mustCommit(last+1, last+5)
	g.awaitConverged(last + 5)
	for i := range g.replicas {
		g.stop(i)
	}
	g.startAll()
	for i := range g.replicas {
		require.NotZero(t, g.journal(i).Restored(), "replica %d", g.id(i))
	}
	g.mustCommit(last+6, last+10)
	g.verify(last + 10)
}

// checkpointsUnderLoad checkpoints each replica in turn under load, and restarts them from their newest checkpoints.
func checkpointsUnderLoad(t T, b Backend) {
	g := newGroup(t, b, 3, Options{CheckpointEvery: 30})
	l := g.underLoad(4)
	for range 5 {
		l.awaitMore(20)
		g.checkpointAll()
	}
	all := g.verifyLoad(l)
	for i := range g.replicas {
		g.stop(i)
	}
	g.startAll()
	reader := g.read()
	require.NotZero(t, g.checkOutcomes(reader, all))
	require.NotZero(t, g.journal(reader).Restored())
	g.mustCommit(1, 5)
	g.verify(5)
}

// largeStateBytes is the size of a state that takes a while to fetch.
const largeStateBytes = 3 << 20

// groupWithLaggingReplica returns a group in which one replica is down and needs a large checkpoint, that replica, and
// the group's last operation.
func groupWithLaggingReplica(t T, b Backend) (g *group, late, last int) {
	t.Helper()
	g = newGroup(t, b, 3, Options{})
	g.mustCommit(1, 5)
	primary, _ := g.primary()
	late = g.backups(primary)[0]
	g.stop(late)
	for i := range g.machines {
		g.journal(i).Pad(largeStateBytes)
	}
	return g, late, g.advancePastLog(5)
}

// fetchUnderLoad fetches a large state while the group is under load.
func fetchUnderLoad(t T, b Backend) {
	g, late, last := groupWithLaggingReplica(t, b)
	l := g.underLoad(4)
	l.awaitMore(20)
	g.start(late)
	g.awaitRecovered(late)
	l.awaitMore(20)
	g.verifyLoad(l)
	g.requireApplied(late, last)
	require.NotZero(t, g.replicas[late].Status().Counters["checkpoint_fetches"])
	require.NotZero(t, g.journal(late).Restored())
	g.mustCommit(last+1, last+5)
	g.verify(last + 5)
}

// failingReader fails after a number of chunks, counted across all fetches.
type failingReader struct {
	replication.ChunkReader
	left, broken *atomic.Int64
}

var errBroken = errors.New("replicationtest: injected connection failure")

// Next returns the inner reader's chunk, or an error.
func (r *failingReader) Next() (replication.Chunk, error) {
	if r.left.Add(-1) < 0 {
		r.broken.Add(1)
		return replication.Chunk{}, errBroken
	}
	return r.ChunkReader.Next()
}

// interruptedFetch checks that a failed fetch is retried, repeatedly and after a restart.
func interruptedFetch(t T, b Backend) {
	g, late, last := groupWithLaggingReplica(t, b)
	var left, broken atomic.Int64
	left.Store(5) // of about 12 chunks
	g.network.setChunkWrapper(func(chunks replication.ChunkReader) replication.ChunkReader {
		return &failingReader{chunks, &left, &broken}
	})
	g.start(late)
	g.eventually("the fetch has failed twice", func() bool { return broken.Load() >= 2 })
	require.Zero(t, g.journal(late).Restored(), "a partial checkpoint was restored")
	g.stop(late)
	g.start(late)
	before := broken.Load()
	g.eventually("the fetch fails again", func() bool { return broken.Load() > before })
	require.Zero(t, g.journal(late).Restored(), "a partial checkpoint was restored")
	g.network.setChunkWrapper(nil)
	g.awaitRecovered(late)
	g.mustCommit(last+1, last+5)
	g.verify(last + 5)
	require.NotZero(t, g.journal(late).Restored())
}

// tailAboveTheCheckpoint sends a checkpoint to a replica that has uncommitted operations above it, which no other
// replica has.
func tailAboveTheCheckpoint(t T, b Backend) { tailAbove(t, b, func(*group, int) {}, (*group).heal) }

// tailAboveTheCheckpointAfterACrash is tailAboveTheCheckpoint with a crash of that replica.
func tailAboveTheCheckpointAfterACrash(t T, b Backend) {
	tailAbove(t, b, (*group).crash, func(g *group, old int) {
		g.heal(old)
		g.start(old)
	})
}

// heal ends all partitions.
func (g *group) heal(int) { g.network.heal() }

func tailAbove(t T, b Backend, away, back func(g *group, old int)) {
	g := newGroup(t, b, 3, Options{})
	g.mustCommit(1, 5)
	g.awaitConverged(5)
	old, view := g.primary()
	g.network.isolate(g.id(old))
	results, op := g.newOutcomes(500), g.replicas[old].Status().Op
	for i := range 500 {
		results.submit(old, view, operationOf("tail", 0, i))
	}
	g.eventually("the operations are in the old primary's log", func() bool {
		status := g.replicas[old].Status()
		return status.Op >= op+500 || !status.Leading
	})
	away(g, old)
	last := g.advancePastLog(5, old)
	back(g, old)
	g.awaitRecovered(old)
	g.mustCommit(last+1, last+5)
	g.verify(last + 5)
	for _, p := range results.wait() {
		require.Error(t, p.result.Err, "no other replica had the operation")
		require.Zero(t, g.machines[old].Times(p.operation))
	}
	require.NotZero(t, g.journal(old).Restored())
}
