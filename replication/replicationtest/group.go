package replicationtest

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
)

// progressTimeout is how long a test waits without any progress. It allows for a busy machine.
const progressTimeout = 30 * time.Second

// group is the test harness for one replication group. Replica i has the id i+1.
type group struct {
	t       T
	ctx     context.Context
	backend Backend
	network *Network
	options Options
	// launch opens a replica, in this process or in a separate one.
	launch func(i int, o Options) (instance, error)
	// wrap, if set, returns the state machine for a journal.
	wrap         func(i int, j *testjournal.Journal) replication.StateMachine
	first        int                             // the number of initial members; later replicas join
	contacts     map[int][]replication.ReplicaID // the replicas that each learner contacts
	incarnations map[int]uint64                  // how often a replica has lost its storage

	directories []string
	instances   []instance // the current or last run of each replica
	machines    []machine

	mu       sync.Mutex               // for clients, which run while replicas are started and stopped
	replicas []replication.Replicator // nil if stopped

	views viewChecker
}

// machine is the tests' view of a replica's state machine.
type machine interface {
	State() (applied, hash uint64)
	Times(operation []byte) int
	All() []string
}

// instance is one run of a replica.
type instance struct {
	replica replication.Replicator
	machine machine
	crash   func()
}

// newGroup creates and starts a group. It sets the per-replica options itself.
func newGroup(t T, b Backend, n int, options Options) *group {
	t.Helper()
	g := makeGroup(t, b, n, options)
	g.launch = g.open
	g.startAll()
	return g
}

// makeGroup makes a group without starting a replica.
func makeGroup(t T, b Backend, n int, options Options) *group {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*progressTimeout)
	t.Cleanup(cancel)
	g := &group{t: t, ctx: ctx, backend: b, network: newNetwork(), options: options, first: n, contacts: map[int][]replication.ReplicaID{}, incarnations: map[int]uint64{}}
	for range n {
		g.grow()
	}
	t.Cleanup(g.closeAll) // after the directories were made, because cleanups run in reverse order
	return g
}

// grow adds one more replica and returns its index.
func (g *group) grow() int {
	g.t.Helper()
	directory := tempdir.New(g.t)
	require.NoError(g.t, g.backend.Create(directory))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.directories, g.instances, g.machines = append(g.directories, directory), append(g.instances, instance{}), append(g.machines, nil)
	g.replicas = append(g.replicas, nil)
	return len(g.replicas) - 1
}

// id returns the id of a replica.
func (g *group) id(i int) replication.ReplicaID { return replication.ReplicaID(i + 1) }

// optionsOf returns the options for a start of a replica, without transport and state machine.
func (g *group) optionsOf(i int) Options {
	options := g.options
	options.Self = g.id(i)
	options.BatchMax = cmp.Or(options.BatchMax, g.backend.batchMax)
	if i >= g.first {
		options.Joining, options.Members = true, g.contacts[i]
		return options
	}
	options.Incarnation = g.incarnations[i]
	options.Joining = g.incarnations[i] > 0
	for member := range g.first {
		options.Members = append(options.Members, g.id(member))
	}
	return options
}

// open opens a replica in this process.
func (g *group) open(i int, options Options) (instance, error) {
	journal := &testjournal.Journal{Gaps: true, Errorf: g.t.Errorf}
	options.StateMachine, options.Transport = journal, g.network.join(g.id(i), options.Members)
	if g.wrap != nil {
		options.StateMachine = g.wrap(i, journal)
	}
	replica, crash, err := g.backend.Open(g.directories[i], options)
	return instance{replica: replica, machine: journal, crash: crash}, err
}

// start starts a replica from what it has stored.
func (g *group) start(i int) {
	g.t.Helper()
	opened, err := g.launch(i, g.optionsOf(i))
	require.NoError(g.t, err)
	g.views.watch(g.t, g.id(i), opened.replica)
	defer bubble.Settle()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.instances[i], g.machines[i], g.replicas[i] = opened, opened.machine, opened.replica
}

func (g *group) startAll() {
	g.t.Helper()
	for i := range g.replicas {
		g.start(i)
	}
}

// stop stops a replica cleanly.
func (g *group) stop(i int) {
	g.t.Helper()
	g.mu.Lock()
	g.replicas[i] = nil
	g.mu.Unlock()
	require.NoError(g.t, g.instances[i].replica.Close())
	bubble.Settle()
}

// crash stops a replica as if its process were killed.
func (g *group) crash(i int) {
	g.t.Helper()
	g.network.leave(g.id(i))
	g.instances[i].crash()
	g.stop(i)
}

// closeAll stops all running replicas.
func (g *group) closeAll() {
	g.t.Helper()
	for i, replica := range g.replicas {
		if replica != nil {
			g.stop(i)
		}
	}
	g.views.wait()
}

// running returns the running replicas, for clients.
func (g *group) running() []replication.Replicator {
	g.mu.Lock()
	defer g.mu.Unlock()
	var running []replication.Replicator
	for _, replica := range g.replicas {
		if replica != nil {
			running = append(running, replica)
		}
	}
	return running
}

// eventually waits for a condition, which it evaluates on the test's goroutine. It fails after progressTimeout without
// progress, or when the group's context ends.
func (g *group) eventually(what string, condition func() bool) {
	g.t.Helper()
	pause := time.NewTicker(2 * time.Millisecond)
	defer pause.Stop()
	limit, moved := time.Now().Add(progressTimeout), g.progress()
	for ; !testutil.Holds(condition); <-pause.C {
		given := g.ctx.Err() != nil || g.t.Failed()
		if !given && time.Now().After(limit) {
			before := moved
			limit, moved = time.Now().Add(progressTimeout), g.progress()
			given = moved == before
		}
		if given {
			g.logStatus()
			require.FailNow(g.t, "timed out waiting until: "+what)
		}
	}
}

// progress returns a number that changes whenever a replica makes progress or changes its view.
func (g *group) progress() (sum uint64) {
	for _, replica := range g.running() {
		status := replica.Status()
		sum += uint64(status.View) + uint64(status.Op) + uint64(status.Applied) + status.Counters["checkpoint_fetch_done_bytes"]
	}
	return sum
}

// logStatus logs the state of every replica.
func (g *group) logStatus() {
	g.t.Helper()
	for i, replica := range g.replicas {
		if replica != nil {
			g.t.Logf("%+v", replica.Status())
			applied, hash := g.machines[i].State()
			g.t.Logf("  state at %d is %x", applied, hash)
		}
	}
}

// primary waits until a replica leads, and returns the one with the latest view, and the view.
func (g *group) primary(except ...int) (int, replication.ViewNumber) {
	g.t.Helper()
	leader, view := -1, replication.ViewNumber(0)
	g.eventually("a replica leads", func() bool {
		leader, view = -1, 0
		for i, replica := range g.replicas {
			if replica == nil || len(except) > 0 && except[0] == i {
				continue
			}
			if status := replica.Status(); status.Leading && status.View > view {
				leader, view = i, status.View
			}
		}
		return leader >= 0
	})
	return leader, view
}

// backups returns the running replicas except the primary.
func (g *group) backups(primary int) []int {
	var backups []int
	for i, replica := range g.replicas {
		if replica != nil && i != primary {
			backups = append(backups, i)
		}
	}
	return backups
}

// awaitNoPrimary waits until no running replica leads.
func (g *group) awaitNoPrimary() {
	g.t.Helper()
	g.eventually("no replica leads", func() bool {
		for _, replica := range g.replicas {
			if replica != nil && replica.Status().Leading {
				return false
			}
		}
		return true
	})
}

// awaitRecovered commits operations until a replica has recovered.
func (g *group) awaitRecovered(i int) {
	g.t.Helper()
	g.eventually("the replica has recovered", func() bool {
		g.commit(fmt.Appendf(nil, "keeps the group busy"))
		status := g.replicas[i].Status()
		return status.Protocol == "normal" && status.Reason == ""
	})
}

// requireUnavailable checks that no replica serves, for several times as long as a healthy group needs to start.
func (g *group) requireUnavailable() {
	g.t.Helper()
	pause := time.NewTicker(20 * time.Millisecond)
	defer pause.Stop()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); <-pause.C {
		for i, replica := range g.replicas {
			status := replica.Status()
			require.False(g.t, status.Leading, "replica %d leads", g.id(i))
			result := replication.Propose(g.ctx, replica, status.View, []byte("nobody does this"))
			require.True(g.t, replication.DidNotHappen(result.Err), "replica %d: %v", g.id(i), result.Err)
			require.Error(g.t, replication.AwaitReadBarrier(g.ctx, replica, status.View), "replica %d", g.id(i))
		}
	}
}
