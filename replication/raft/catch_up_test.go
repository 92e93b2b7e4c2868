package raft

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testgroup"
)

// observedGroup has three replicas with default options, and counts what they send.
type observedGroup struct {
	*testing.T
	network  testgroup.Network[replication.ReplicaID]
	replicas []*Replica
	// rejections counts the responses that report a mismatch, and entries the entries in requests.
	rejections, entries atomic.Int64
	// hideTerms removes the terms from responses, as if the followers had compacted those entries.
	hideTerms, failFetches atomic.Bool
	// Fetches and restores block until these are closed.
	mayFetch, mayRestore chan struct{}
}

type observedLink struct {
	*testgroup.Endpoint[replication.ReplicaID]
	group *observedGroup
}

func (observedLink) Reach(map[replication.ReplicaID]string) {}

func (l observedLink) Send(to replication.ReplicaID, payload []byte) {
	m, _ := decode(payload)
	if l.Connected(to) {
		l.group.entries.Add(int64(len(m.GetEntries())))
	}
	if isMismatch(m) {
		l.group.rejections.Add(1)
		if l.group.hideTerms.Load() {
			m.IndexTerm = 0
			payload, _ = proto.Marshal(m)
		}
	}
	l.Endpoint.Send(to, payload)
}

func (l observedLink) FetchCheckpoint(
	ctx context.Context, from replication.ReplicaID, request replication.CheckpointRequest,
) ([]byte, replication.ChunkReader, error) {
	if l.group.failFetches.Load() {
		return nil, nil, errors.New("no fetch today")
	}
	select {
	case <-l.group.mayFetch:
	case <-ctx.Done():
	}
	return l.Endpoint.FetchCheckpoint(ctx, from, request)
}

type gatedMachine struct {
	recordingMachine
	group *observedGroup
}

func (m *gatedMachine) Restore(from io.Reader) error {
	select {
	case <-m.group.mayRestore:
	case <-m.group.Context().Done():
	}
	return m.recordingMachine.Restore(from)
}

func newObservedGroup(t *testing.T) *observedGroup {
	g := &observedGroup{T: t, mayFetch: make(chan struct{}), mayRestore: make(chan struct{})}
	for _, id := range three() {
		replica, err := Open(Options{
			Self: id, Members: three(), Storage: NewMemoryStorage(), StateMachine: &gatedMachine{group: g},
			Transport: observedLink{g.network.Join(id, errors.New("cut")), g},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = replica.Close() })
		g.replicas = append(g.replicas, replica)
	}
	return g
}

// leader returns the first replica that commits an operation.
func (g *observedGroup) leader() *Replica {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, r := range g.replicas {
			if replication.Propose(g.Context(), r, r.Status().View, []byte("a")).Err == nil {
				return r
			}
		}
	}
	require.FailNow(g, "no replica commits")
	return nil
}

func (g *observedGroup) submit(r *Replica, operations int) {
	for range operations {
		r.Submit(r.Status().View, []byte("a"), func(replication.Result) {})
	}
	time.Sleep(2 * time.Second)
}

// A leader is cut off with operations in flight. Later it returns, and its successor fails.
func TestDivergedLogIsRepairedInFewRoundTrips(t *testing.T) {
	const shared, diverged = 300, 200
	for name, test := range map[string]struct {
		hideTerms              bool
		rejections, entriesMax int64
	}{
		"both sides skip terms": {false, 1, 2 * diverged},
		// The follower's entries have the lower term, so it cannot skip them by itself.
		"the follower reports no term": {true, diverged + 1, diverged * diverged},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newObservedGroup(t)
				g.hideTerms.Store(test.hideTerms)
				first := g.leader()
				g.submit(first, shared)
				g.network.Isolate(first.options.Self)
				g.submit(first, diverged)
				second := g.leader()
				g.submit(second, diverged)
				g.network.Isolate(second.options.Self)
				time.Sleep(2 * time.Second)
				g.rejections.Store(0)
				g.entries.Store(0)
				g.network.Heal()
				g.network.Isolate(second.options.Self)
				third := g.leader()
				require.LessOrEqual(t, g.rejections.Load(), test.rejections)
				require.LessOrEqual(t, g.entries.Load(), test.entriesMax)
				time.Sleep(time.Second)
				require.Equal(t, third.Status().Applied, first.Status().Applied)
			})
		})
	}
}

// logOf returns a log with one entry for each term. Those below first are compacted.
func logOf(t *testing.T, first uint64, terms ...uint64) *catchUpLog {
	g, err := newGuard(NewMemoryStorage(), 1<<20, &lostLog{}, &counters{}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	for index := first; index <= uint64(len(terms)); index++ {
		require.NoError(t, g.StoreLog(&hraft.Log{Index: index, Term: terms[index-1]}))
	}
	return &catchUpLog{guard: g}
}

func TestRepairHintsSkipOnlyWhatCannotMatch(t *testing.T) {
	for name, test := range map[string]struct {
		leader, follower []uint64
		first            uint64 // of both logs
		hint, match      uint64 // after the follower's step; after the leader's
	}{
		"a shorter log":         {[]uint64{1, 1, 1, 2, 2}, []uint64{1, 1}, 1, 2, 2},
		"an older term":         {[]uint64{1, 1, 2, 2, 2, 2}, []uint64{1, 1, 1, 1, 1, 1, 1}, 1, 6, 2},
		"a newer term":          {[]uint64{1, 1, 1, 1, 1, 1}, []uint64{1, 1, 1, 2, 2, 2}, 1, 3, 3},
		"alternating terms":     {[]uint64{1, 3, 3, 3, 3}, []uint64{1, 2, 2, 4, 4}, 1, 3, 1},
		"nothing in common":     {[]uint64{2, 2, 2}, []uint64{3, 3, 3}, 1, 0, 0},
		"below the stored part": {[]uint64{1, 2, 2, 2, 2, 2}, []uint64{1, 1, 1, 1, 1, 1}, 4, 6, 3},
	} {
		t.Run(name, func(t *testing.T) {
			request := &pb.RaftMessage{Index: uint64(len(test.leader)), IndexTerm: test.leader[len(test.leader)-1]}
			response := &pb.RaftMessage{Index: uint64(len(test.follower)), NoRetryBackoff: true}
			logOf(t, test.first, test.follower...).addRepairHint(request, response)
			require.Equal(t, test.hint, response.GetIndex())
			require.Equal(t, test.match, logOf(t, test.first, test.leader...).lastPossibleMatch(response))
		})
	}
}

func TestFollowerIsTransferringUntilItHasRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newObservedGroup(t)
		leader := g.leader()
		follower := g.replicas[leader.options.Self%3]
		time.Sleep(time.Second)
		g.network.Isolate(follower.options.Self)
		for range 3 {
			g.submit(leader, 100)
			require.NoError(t, leader.Checkpoint(t.Context()))
		}
		requireState := func(state, when string) {
			leader.Submit(leader.Status().View, []byte("a"), func(replication.Result) {})
			time.Sleep(500 * time.Millisecond)
			status := follower.Status()
			require.Equal(t, state, status.Protocol, when)
			require.EqualValues(t, leader.Status().Commit-status.Applied, status.Counters["lag"], when)
			require.Equal(t, state == "transferring", follower.Measure().Values["transferring"] == 1, when)
		}
		g.failFetches.Store(true)
		g.network.Heal()
		time.Sleep(10 * time.Second) // the requests that were lost time out
		require.NotZero(t, follower.counters.fetchesFailed.Load())
		requireState("transferring", "between attempts")
		g.failFetches.Store(false)
		testutil.Within(t, func() bool { return follower.counters.fetchTotal.Load() > 0 }, time.Minute, 10*time.Millisecond)
		requireState("transferring", "during the fetch")
		close(g.mayFetch)
		requireState("transferring", "during the restore")
		require.EqualValues(t, 1, follower.counters.fetches.Load())
		close(g.mayRestore)
		requireState("normal", "afterwards")
	})
}
