package vr_test

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

var errDisk = errors.New("the disk is gone")

// gatedDisk is a storage whose entry writes can be blocked, and then made to fail.
type gatedDisk struct {
	vr.Storage

	mu      sync.Mutex
	opens   chan struct{} // nil while writes are not blocked
	failure error
}

func (g *gatedDisk) Write(batch vr.Batch) error {
	g.mu.Lock()
	opens := g.opens
	g.mu.Unlock()
	if opens != nil && len(batch.Entries) > 0 {
		<-opens
	}
	g.mu.Lock()
	failure := g.failure
	g.mu.Unlock()
	if failure != nil {
		return failure
	}
	return g.Storage.Write(batch)
}

func (g *gatedDisk) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.opens = make(chan struct{})
}

// open unblocks all writes. If failure is not nil, they return it.
func (g *gatedDisk) open(failure error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failure = failure
	if g.opens != nil {
		close(g.opens)
		g.opens = nil
	}
}

// newGatedGroup returns a group of three with a stable primary, and the primary's storage, which is blocked.
func newGatedGroup(t *testing.T) (*group, *vr.Replica, replication.ViewNumber, *gatedDisk) {
	t.Helper()
	storages, gates := make([]vr.Storage, 3), make([]*gatedDisk, 3)
	for i := range storages {
		gates[i] = &gatedDisk{Storage: storage.NewMemory()}
		storages[i] = gates[i]
	}
	g := newGroupOver(t, storages, func(o *vr.Options) { o.ViewChangeTimeoutMin = time.Minute })
	leader, view := g.primary()
	g.eventually("all are in the view", func() bool {
		for _, replica := range g.replicas {
			if status := replica.Status(); status.View != view || status.Protocol != "normal" {
				return false
			}
		}
		return true
	})
	require.NoError(t, replication.Propose(t.Context(), g.replicas[leader], view, []byte("first")).Err)
	g.eventually("the primary's own disk has it", func() bool { return g.replicas[leader].Status().Counters["entries_persisted"] == 1 })
	gate := gates[leader]
	gate.shut()
	t.Cleanup(func() { gate.open(nil) }) // before the replicas are closed
	return g, g.replicas[leader], view, gate
}

// Operations commit as soon as both backups have them on disk. When the primary's deferred writes reach their limit,
// the next operation waits, and nothing is lost.
func TestAPrimaryDoesNotWaitForItsOwnDisk(t *testing.T) {
	synctest.Test(t, testAPrimaryDoesNotWaitForItsOwnDisk)
}

func testAPrimaryDoesNotWaitForItsOwnDisk(t *testing.T) {
	g, primary, view, gate := newGatedGroup(t)
	before := primary.Status().Counters["entries_persisted"]
	for range vr.DeferredBatchesMax {
		require.NoError(t, replication.Propose(t.Context(), primary, view, []byte("answered")).Err)
	}
	require.Equal(t, before, primary.Status().Counters["entries_persisted"])
	results := make(chan replication.Result, 2*vr.DeferredBatchesMax)
	for range cap(results) {
		primary.Submit(view, []byte("waits"), func(result replication.Result) { results <- result })
	}
	gate.open(nil)
	for range cap(results) {
		require.NoError(t, (<-results).Err)
	}
	g.eventually("the primary's disk has everything", func() bool {
		return primary.Status().Counters["entries_persisted"] == before+3*vr.DeferredBatchesMax
	})
	require.True(t, primary.Status().Leading)
}

// A failed deferred write stops the primary, although its operations were acknowledged.
func TestAFailedDeferredWriteStopsThePrimary(t *testing.T) {
	synctest.Test(t, testAFailedDeferredWriteStopsThePrimary)
}

func testAFailedDeferredWriteStopsThePrimary(t *testing.T) {
	g, primary, view, gate := newGatedGroup(t)
	require.NoError(t, replication.Propose(t.Context(), primary, view, []byte("answered")).Err)
	gate.open(errDisk)
	g.eventually("it stops", func() bool { return primary.Status().Failure != nil })
	require.ErrorIs(t, primary.Status().Failure, errDisk)
	require.ErrorIs(t, replication.Propose(t.Context(), primary, view, []byte("refused")).Err, replication.ErrClosed)
}

// After Close, the primary's log contains every operation that it applied.
func TestCloseFlushesDeferredWrites(t *testing.T) { synctest.Test(t, testCloseFlushesDeferredWrites) }

func testCloseFlushesDeferredWrites(t *testing.T) {
	g, primary, view, gate := newGatedGroup(t)
	for range 3 {
		require.NoError(t, replication.Propose(t.Context(), primary, view, []byte("answered")).Err)
	}
	closed := make(chan error, 1)
	go func() { closed <- primary.Close() }()
	gate.open(nil)
	require.NoError(t, <-closed)
	loaded, err := gate.Load()
	require.NoError(t, err)
	require.Len(t, loaded.Entries, 4)
	g.eventually("the others have it too", func() bool {
		for _, replica := range g.replicas {
			if replica != primary && replica.Status().Op < 4 {
				return false
			}
		}
		return true
	})
}

// orderedIO is a replica's transport and storage. It records flushes and writes of entries, and sent PREPAREs.
type orderedIO struct {
	vr.Transport
	vr.Storage
	events chan string
}

func (o orderedIO) Flush() {
	time.Sleep(time.Microsecond)
	o.events <- "flushed"
}

func (o orderedIO) Write(batch vr.Batch) error {
	if len(batch.Entries) > 0 {
		o.events <- "write"
	}
	return o.Storage.Write(batch)
}

func (o orderedIO) trace(event vr.TraceEvent) {
	if event.Kind == vr.TraceSent && event.Message.Kind == core.KindPrepare {
		o.events <- "PREPARE"
	}
}

func TestPreparesLeaveBeforeThePrimaryWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, events := newNetwork(), map[*vr.Replica]chan string{}
		for id := range core.ReplicaID(3) {
			ordered := orderedIO{network.join(id + 1), storage.NewMemory(), make(chan string, 100)}
			replica, err := vr.Open(vr.Options{
				Self: replication.ReplicaID(id + 1), Members: []replication.ReplicaID{1, 2, 3},
				Transport: ordered, Storage: ordered, Trace: ordered.trace, StateMachine: &counter{},
			})
			require.NoError(t, err)
			defer replica.Close()
			events[replica] = ordered.events
		}
		primary, event := leading(slices.Collect(maps.Keys(events)))
		time.Sleep(time.Second) // both backups join the view
		require.NoError(t, replication.Propose(t.Context(), primary, event.View, []byte{1}).Err)
		for _, want := range []string{"PREPARE", "PREPARE", "flushed", "write"} {
			require.Equal(t, want, <-events[primary])
		}
	})
}
