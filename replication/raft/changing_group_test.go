package raft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/raft"
	"github.com/viewline/viewline/replication/raft/rafttest"
)

const waitTimeout = 30 * time.Second

// lineMachine is a state machine that remembers its operations.
type lineMachine struct {
	mu  sync.Mutex
	all []string // guarded by mu
}

func (l *lineMachine) Apply(_ replication.OpNumber, operations [][]byte) [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, operation := range operations {
		l.all = append(l.all, string(operation))
	}
	return operations
}

func (l *lineMachine) read() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.all)
}

func (l *lineMachine) Snapshot() (replication.Snapshot, error) {
	return byteSnapshot(strings.Join(l.read(), "\n")), nil
}

func (l *lineMachine) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = strings.Split(string(data), "\n")
	return err
}

// changingGroup is a group whose membership changes. Replica i has index i-1.
type changingGroup struct {
	t       *testing.T
	ctx     context.Context
	network *rafttest.Network
	first   []replication.ReplicaID
	options func(*raft.Options)

	stores       []*raft.Storage
	incarnations []uint64
	ask          [][]replication.ReplicaID // the first members that each replica was given
	machines     []*lineMachine
	replicas     []*raft.Replica // nil: not running
}

func newChanging(t *testing.T, n int, options func(*raft.Options)) *changingGroup {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	t.Cleanup(cancel)
	g := &changingGroup{t: t, ctx: ctx, network: rafttest.NewNetwork(), options: options}
	for i := range n {
		g.first = append(g.first, replication.ReplicaID(i+1))
	}
	t.Cleanup(func() {
		for _, replica := range g.replicas {
			if replica != nil {
				require.NoError(t, replica.Close())
			}
		}
	})
	for range n {
		g.start(g.grow())
	}
	return g
}

// grow adds a slot for one more replica and returns its index.
func (g *changingGroup) grow() int {
	g.stores, g.incarnations, g.ask = append(g.stores, raft.NewMemoryStorage()),
		append(g.incarnations, 0), append(g.ask, g.first)
	g.machines, g.replicas = append(g.machines, nil), append(g.replicas, nil)
	return len(g.replicas) - 1
}

// join starts a learner that contacts the current members.
func (g *changingGroup) join() int {
	i := g.grow()
	leader, _ := g.primary()
	g.ask[i] = g.replicas[leader].Status().Members
	g.start(i)
	return i
}

func (g *changingGroup) start(i int) {
	g.t.Helper()
	id := replication.ReplicaID(i + 1)
	g.machines[i] = &lineMachine{}
	options := raft.Options{
		Self: id, Members: g.ask[i], Joining: i >= len(g.first), Incarnation: g.incarnations[i], Storage: g.stores[i], StateMachine: g.machines[i],
		Transport: g.network.Join(id), ViewChangeTimeout: 300 * time.Millisecond, RequestTimeout: 300 * time.Millisecond, Logger: testLogger(),
		Leases: true,
	}
	if g.options != nil {
		g.options(&options)
	}
	replica, err := raft.Open(options)
	require.NoError(g.t, err)
	g.replicas[i] = replica
	bubble.Settle()
}

func (g *changingGroup) stop(i int) {
	g.t.Helper()
	g.network.Join(replication.ReplicaID(i + 1)) // disconnects the old endpoint
	require.NoError(g.t, g.replicas[i].Close())
	g.replicas[i] = nil
	bubble.Settle()
}

// wipe restarts a replica with an empty storage and its next incarnation.
func (g *changingGroup) wipe(i int) {
	leader, _ := g.primary()
	g.ask[i] = g.replicas[leader].Status().Members
	g.stores[i] = raft.NewMemoryStorage()
	g.incarnations[i]++
}

// show reports each replica's status, for a failed test.
func (g *changingGroup) show() string {
	var all strings.Builder
	for i, replica := range g.replicas {
		if replica != nil {
			s := replica.Status()
			fmt.Fprintf(&all, "%d: %s epoch %d members %v view %d primary %d op %d commit %d leading %v failure %v\n", i+1, s.Protocol, s.Epoch, s.Members, s.View, s.Primary, s.Op, s.Commit, s.Leading, s.Failure)
		}
	}
	return all.String()
}

func (g *changingGroup) eventually(what string, is func() bool) {
	g.t.Helper()
	for end := time.Now().Add(waitTimeout); !testutil.Holds(is); {
		if time.Now().After(end) {
			require.Fail(g.t, what, g.show())
			g.t.FailNow()
		}
		<-time.After(time.Millisecond) // retried
	}
}

// primary waits until there is a primary.
func (g *changingGroup) primary() (place int, view replication.ViewNumber) {
	g.t.Helper()
	g.eventually("a leader is elected", func() bool {
		for i, replica := range g.replicas {
			if replica == nil {
				continue
			}
			if status := replica.Status(); status.Leading && status.View >= view {
				place, view = i, status.View
			}
		}
		return view > 0
	})
	return place, view
}

// commit executes an operation at the leading replica, and repeats it until it succeeds; it may be executed twice.
func (g *changingGroup) commit(operation string) {
	g.t.Helper()
	g.eventually(operation, func() bool {
		leader, view := g.primary()
		return replication.Propose(g.ctx, g.replicas[leader], view, []byte(operation)).Err == nil
	})
}

// at returns the members at these indexes, with their addresses.
func (g *changingGroup) at(places ...int) []replication.Member {
	members := make([]replication.Member, len(places))
	for i, place := range places {
		members[i] = replication.Member{ID: replication.ReplicaID(place + 1), Incarnation: g.incarnations[place], Address: fmt.Sprintf("host-%d:1", place+1)}
	}
	return members
}

// become reconfigures to the members at these indexes, and waits until they have settled.
func (g *changingGroup) become(places ...int) replication.Report {
	g.t.Helper()
	report := g.change(places...)
	g.awaitEpoch(report.Epoch, places...)
	return report
}

// change reconfigures the group, waiting for learners and for a primary.
func (g *changingGroup) change(places ...int) (report replication.Report) {
	g.t.Helper()
	var err error
	g.eventually("the members change", func() bool {
		leader, _ := g.primary()
		before := g.replicas[leader].Membership()
		report, err = g.replicas[leader].Reconfigure(g.ctx, replication.Change{Epoch: before.Epoch + 1, Members: g.at(places...)})
		retry := errors.Is(err, replication.ErrNewcomer) || errors.Is(err, replication.ErrQuorum) || errors.Is(err, replication.ErrNotPrimary)
		require.True(g.t, err == nil || retry, "%v", err)
		return err == nil
	})
	return report
}

// awaitEpoch waits until all running replicas know this epoch and its members, and one member is the primary.
func (g *changingGroup) awaitEpoch(epoch uint64, places ...int) {
	g.t.Helper()
	var ids []replication.ReplicaID
	for _, place := range places {
		ids = append(ids, replication.ReplicaID(place+1))
	}
	slices.Sort(ids)
	g.eventually(fmt.Sprintf("epoch %d of %v", epoch, ids), func() bool {
		leading := false
		for _, place := range places {
			if g.replicas[place] == nil {
				continue
			}
			status := g.replicas[place].Status()
			if status.Epoch != epoch || status.Protocol != "normal" || !slices.Equal(status.Members, ids) {
				return false
			}
			leading = leading || status.Leading
		}
		return leading
	})
}

// has waits until the replicas at these indexes have applied an operation.
func (g *changingGroup) has(operation string, places ...int) {
	g.t.Helper()
	for _, place := range places {
		g.eventually(fmt.Sprintf("%d has %q", place+1, operation), func() bool { return slices.Contains(g.machines[place].read(), operation) })
	}
}

func (g *changingGroup) protocol(place int, want string) {
	g.t.Helper()
	g.eventually(fmt.Sprintf("%d is %s", place+1, want), func() bool { return g.replicas[place].Status().Protocol == want })
}

// load is a set of background clients, with the outcomes of their operations.
type load struct {
	name     string // no other has it
	stop     atomic.Bool
	done     atomic.Uint64
	callers  sync.WaitGroup
	mu       sync.Mutex
	answered []string        // acknowledged; guarded by mu
	unknown  map[string]bool // guarded by mu
	bad      []error         // guarded by mu
}

// underLoad starts clients that propose to the primary.
func (g *changingGroup) underLoad(name string, callers int) *load {
	l := &load{name: name, unknown: map[string]bool{}}
	replicas := slices.DeleteFunc(slices.Clone(g.replicas), func(r *raft.Replica) bool { return r == nil })
	for caller := range callers {
		l.callers.Go(func() {
			for n := 0; !l.stop.Load(); n++ {
				l.one(g.ctx, replicas, fmt.Sprintf("%s, caller %d operation %d", name, caller, n))
				time.Sleep(2 * time.Millisecond) // the network has no latency, so the virtual clock would stand still
			}
		})
	}
	return l
}

// one proposes one operation, until it is acknowledged or its outcome is unknown.
func (l *load) one(ctx context.Context, replicas []*raft.Replica, operation string) {
	for at := 0; ; at = (at + 1) % len(replicas) {
		status := replicas[at].Status()
		result := replication.Propose(ctx, replicas[at], status.View, []byte(operation))
		switch {
		case result.Err == nil:
			l.done.Add(1)
			l.mu.Lock()
			l.answered = append(l.answered, operation)
			l.mu.Unlock()
			return
		case errors.Is(result.Err, replication.ErrOutcomeUnknown):
			l.mu.Lock()
			l.unknown[operation] = true
			l.mu.Unlock()
			return
		case l.stop.Load(), ctx.Err() != nil:
			return
		case !errors.Is(result.Err, replication.ErrNotPrimary) && !errors.Is(result.Err, replication.ErrClosed):
			l.mu.Lock()
			l.bad = append(l.bad, result.Err)
			l.mu.Unlock()
			return
		}
		<-time.After(time.Millisecond) // try the next replica
	}
}

// more waits until so many more operations are done.
func (g *changingGroup) more(l *load, operations uint64) {
	g.t.Helper()
	before := l.done.Load()
	g.eventually("clients make progress", func() bool { return l.done.Load() >= before+operations })
}

// end stops the clients, and checks that these replicas have applied each acknowledged operation once.
func (g *changingGroup) end(l *load, places ...int) {
	g.t.Helper()
	l.stop.Store(true)
	l.callers.Wait()
	require.Empty(g.t, l.bad)
	require.NotEmpty(g.t, l.answered)
	last := "the last of " + l.name
	g.commit(last)
	g.has(last, places...)
	for _, place := range places {
		count := map[string]int{}
		for _, operation := range g.machines[place].read() {
			count[operation]++
		}
		for _, operation := range l.answered {
			require.Equal(g.t, 1, count[operation], "%s at %d", operation, place+1)
		}
		for operation := range l.unknown {
			require.LessOrEqual(g.t, count[operation], 1, operation)
		}
	}
}
