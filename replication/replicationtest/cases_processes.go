package replicationtest

import (
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
)

// pausedPrimary pauses the primary's process until another replica leads. After it resumes, it must have lost its view,
// and must fail every request that it received meanwhile.
func pausedPrimary(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{})
	g.mustCommit(1, 5)
	for round, last := 0, 5; round < 2; round++ {
		old, view := g.primary()
		results := g.newOutcomes(20)
		for i := range 10 {
			results.submit(old, view, operationOf("before it stood still", round, i))
		}
		g.pause(old)
		for i := range 10 {
			results.submit(old, view, operationOf("while it stood still", round, i))
		}
		read := make(chan error, 1)
		g.replicas[old].ReadBarrier(view, func(err error) { read <- err })
		g.mustCommit(last+1, last+10, old)
		_, later := g.primary(old)
		require.Greater(t, later, view)
		g.resume(old)
		outcomes := results.wait()
		require.Error(t, <-read, "the replica lacks acknowledged operations")
		require.Error(t, replication.AwaitReadBarrier(g.ctx, g.replicas[old], view))
		last += 10
		g.mustCommit(last+1, last+5)
		last += 5
		g.verify(last)
		g.checkOutcomes(g.read(), outcomes)
	}
}

// pausedBackup checks that the group does not wait for a paused backup, which catches up after it resumes.
func pausedBackup(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{CheckpointEvery: 20})
	g.mustCommit(1, 5)
	primary, _ := g.primary()
	still := g.backups(primary)[0]
	g.pause(still)
	g.mustCommit(6, 80, still)
	g.resume(still)
	g.mustCommit(81, 85)
	g.verify(85)
}

// pausedMajority checks that no request is served while a majority is paused, and that each has an outcome afterwards.
func pausedMajority(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{})
	g.mustCommit(1, 5)
	primary, view := g.primary()
	backups := g.backups(primary)
	g.pause(backups...)
	results := g.newOutcomes(10)
	for i := range 10 {
		results.submit(primary, view, operationOf("without a majority", 0, i))
	}
	g.awaitNoPrimary()
	require.Error(t, replication.AwaitReadBarrier(g.ctx, g.replicas[primary], view))
	g.resume(backups...)
	outcomes := results.wait()
	g.mustCommit(6, 10)
	g.verify(10)
	g.checkOutcomes(g.read(), outcomes)
}

// killedUnderLoad kills and restarts each replica's process in turn, under load.
func killedUnderLoad(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{CheckpointEvery: 50})
	l := g.underLoad(4)
	for i := range g.replicas {
		l.awaitMore(20)
		g.crash(i)
		l.awaitMore(20)
		g.start(i)
		g.awaitRecovered(i)
	}
	g.verifyLoad(l)
}

// killedPrimaries kills the current primary three times.
func killedPrimaries(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{})
	l := g.underLoad(4)
	for range 3 {
		l.awaitMore(20)
		primary, view := g.primary()
		g.crash(primary)
		l.awaitMore(20)
		_, later := g.primary()
		require.Greater(t, later, view)
		g.start(primary)
		g.awaitRecovered(primary)
	}
	g.verifyLoad(l)
}

// killedAll kills all processes at once. Acknowledged operations must survive, or, with a volatile backend, the group
// must stay unavailable.
func killedAll(t T, b Backend) {
	g := newProcesses(t, b, 3, Options{CheckpointEvery: 50})
	l := g.underLoad(4)
	l.awaitMore(60)
	for i := range g.replicas {
		g.instances[i].crash()
	}
	all := l.finish()
	for i := range g.replicas {
		g.stop(i)
	}
	g.startAll()
	if b.Volatile {
		g.requireUnavailable()
		return
	}
	g.mustCommit(1, 5)
	g.verify(5)
	require.NotZero(t, g.checkOutcomes(g.read(), all))
}
