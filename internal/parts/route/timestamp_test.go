package route_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// oracle holds timestamp requests until the test releases them.
type oracle struct {
	mu     sync.Mutex
	next   uint64
	held   []received
	counts []uint32
}

func (o *oracle) handle(r received) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held = append(o.held, r)
	o.counts = append(o.counts, r.GetTimestamps().GetCount())
}

// answer responds to all delayed requests; the timestamps are issued at this moment.
func (o *oracle) answer() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.held {
		count := r.GetTimestamps().GetCount()
		r.answer(&pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: o.next + 1, Count: count}}})
		o.next += uint64(count)
	}
	o.held = nil
}

// serve responds at once.
func (o *oracle) serve(r received) {
	o.handle(r)
	o.answer()
}

func (o *oracle) asked() []uint32 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return append([]uint32(nil), o.counts...)
}

// TestTimestampRequestsAreBatched: one request is in flight at a time. Callers that arrive meanwhile share the next
// one, which fetches as many timestamps as there are callers. No caller gets a timestamp from a request that was sent
// before its call.
func TestTimestampRequestsAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, r := start(t, "", nil)
		o := &oracle{next: 1000}
		c.handler(o.handle)
		var mu sync.Mutex
		got := map[txn.Timestamp]bool{}
		var working sync.WaitGroup
		ask := func(above uint64) {
			working.Go(func() {
				timestamp, err := r.Timestamp(t.Context())
				mu.Lock()
				defer mu.Unlock()
				require.NoError(t, err)
				require.Greater(t, uint64(timestamp), above)
				require.False(t, got[timestamp], "no other caller gets the same timestamp")
				got[timestamp] = true
			})
			synctest.Wait()
		}
		ask(1000)
		for range 10 {
			ask(1001)
		}
		ctx, cancel := context.WithCancel(t.Context())
		working.Go(func() {
			_, err := r.Timestamp(ctx)
			require.ErrorIs(t, err, context.Canceled)
		})
		synctest.Wait()
		cancel()
		synctest.Wait()
		require.Equal(t, []uint32{1}, o.asked())
		o.answer()
		synctest.Wait()
		require.Equal(t, []uint32{1, 10}, o.asked())
		ask(1011)
		o.answer()
		synctest.Wait()
		o.answer()
		working.Wait()
		require.Equal(t, []uint32{1, 10, 1}, o.asked())
		require.Len(t, got, 12)
		require.Equal(t, txn.Timestamp(1012), r.Bound(), "the bound is never below a timestamp")
	})
}

// startWithShardAt returns a Router that has found the coordinator's primary at c1, and the shard's at an address.
// The timestamps up to 100 are issued, and handle gets the requests for further ones.
func startWithShardAt(t *testing.T, address string, handle func(received)) (*fakeNode, *route.Router) {
	w, c1, r := start(t, address, nil)
	w.node("a", echo)
	c1.handler((&oracle{next: 99}).serve)
	_, err := r.Timestamp(t.Context())
	require.NoError(t, err)
	c1.handler(func(q received) {
		if q.GetRead() != nil {
			echo(q)
		} else {
			handle(q)
		}
	})
	return c1, r
}

// Six transactions prefetch a timestamp and read, while the first request for timestamps has no response.
func TestTimestampRequestsShareFramesWithReads(t *testing.T) {
	for name, c := range map[string]struct {
		shard       string
		early, late []uint32
		frames      []int // the number of requests in each frame to c1, after the first two
	}{
		"the same node": {shard: "c1", early: []uint32{1, 1, 1, 1}, late: []uint32{3}, frames: []int{2, 2, 2, 1, 1, 1, 1}},
		"another node":  {shard: "a", early: []uint32{1}, late: []uint32{6}, frames: []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &oracle{next: 100}
				c1, r := startWithShardAt(t, c.shard, o.handle)
				r.PrefetchTimestamp()
				synctest.Wait()
				for range 6 {
					r.PrefetchTimestamp()
					require.NoError(t, (<-send(r, read("x"))).err)
					synctest.Wait()
				}
				require.Equal(t, c.early, o.asked())
				o.answer()
				synctest.Wait()
				require.Equal(t, c.late, o.asked()[len(c.early):])
				var frames []int
				for _, frame := range c1.frames[2:] {
					frames = append(frames, len(frame.GetRequests()))
				}
				require.Equal(t, c.frames, frames)
			})
		})
	}
}

// Requests for a slow coordinator, such as retries, must not cause further ones.
func TestTimestampRequestsShareNoFrameOfTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &oracle{next: 100}
		_, r := startWithShardAt(t, "c1", o.handle)
		r.PrefetchTimestamp()
		synctest.Wait()
		r.PrefetchTimestamp()
		call := read("x")
		call.Group = route.CoordinatorGroup
		require.NoError(t, (<-send(r, call)).err)
		synctest.Wait()
		require.Len(t, o.asked(), 1)
	})
}

// The coordinator delays, reorders and drops requests and responses, and some callers give up.
func TestOverlappingRequestsGetNewTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var issued atomic.Uint64
		issued.Store(100)
		_, r := startWithShardAt(t, "c1", func(q received) {
			time.AfterFunc(rand.N(time.Millisecond), func() {
				count := q.GetTimestamps().GetCount()
				body := &pb.TimestampsResponse{First: issued.Add(uint64(count)) - uint64(count) + 1, Count: count}
				if time.Sleep(rand.N(time.Millisecond)); rand.N(50) > 0 {
					q.answer(&pb.Response{Body: &pb.Response_Timestamps{Timestamps: body}})
				}
			})
		})
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		var seen sync.Map
		var callers sync.WaitGroup
		for range 16 {
			callers.Go(func() {
				for range 20 {
					time.Sleep(rand.N(time.Millisecond))
					_, _ = r.PrefetchTimestamp().Wait(cancelled)
					before := issued.Load()
					pending := r.PrefetchTimestamp()
					assert.NoError(t, (<-send(r, read("x"))).err)
					timestamp, err := pending.Wait(t.Context())
					assert.NoError(t, err)
					assert.Greater(t, uint64(timestamp), before)
					_, repeated := seen.LoadOrStore(timestamp, true)
					assert.False(t, repeated, "two callers got %v", timestamp)
				}
			})
		}
		callers.Wait()
		require.NoError(t, r.Close())
		time.Sleep(time.Second) // for the delayed responses
	})
}

// TestABatchIsOpenUntilItIsWritten: callers join and leave a request that is only queued, here because the coordinator
// is down.
func TestABatchIsOpenUntilItIsWritten(t *testing.T) {
	for _, c := range []struct {
		name             string
		staying, leaving int
		asked            uint32
	}{
		{name: "a burst", staying: 16, asked: 16},
		{name: "the first callers leave", staying: 2, leaving: 3, asked: 2},
		{name: "all leave", leaving: 3, asked: 1}, // the coordinator would reject a count of 0
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, coordinator, r := start(t, "", nil)
				coordinator.stop()
				synctest.Wait()
				var callers []route.PendingTimestamp
				for range c.leaving + c.staying {
					callers = append(callers, r.PrefetchTimestamp())
					synctest.Wait()
				}
				for _, caller := range callers[:c.leaving] {
					caller.Discard()
				}
				o := &oracle{next: 100}
				w.node("c1", o.serve)
				time.Sleep(time.Minute)
				require.Equal(t, []uint32{c.asked}, o.asked())
				for i, caller := range callers[c.leaving:] {
					timestamp, err := caller.Wait(t.Context())
					require.NoError(t, err)
					require.Equal(t, txn.Timestamp(101+i), timestamp)
				}
			})
		})
	}
}

// TestARetriedBatchStaysClosed: the coordinator may have served the first attempt before a later caller began.
func TestARetriedBatchStaysClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "", nil)
		r.PrefetchTimestamp()
		synctest.Wait()
		require.Len(t, coordinator.requests(), 1)
		coordinator.stop()
		synctest.Wait()
		r.PrefetchTimestamp()
		r.PrefetchTimestamp()
		o := &oracle{next: 100}
		w.node("c1", o.serve)
		time.Sleep(time.Minute)
		require.Equal(t, []uint32{1, 2}, o.asked())
	})
}

// TestALateResponseServesNoLaterCaller: the attempts of one batch are answered while the next batch is open.
func TestALateResponseServesNoLaterCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, coordinator, r := start(t, "", nil)
		o := &oracle{next: 100}
		coordinator.handler(o.handle)
		early := r.PrefetchTimestamp()
		for began := time.Now(); len(o.asked()) < 2; time.Sleep(time.Millisecond) {
			require.Less(t, time.Since(began), time.Minute, "the request is retried")
		}
		late := r.PrefetchTimestamp()
		o.answer() // issues 101 and 102
		synctest.Wait()
		require.True(t, early.Ready())
		require.False(t, late.Ready())
		o.answer()
		timestamp, err := late.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, txn.Timestamp(103), timestamp)
	})
}

// TestAnUnwrittenBatchFailsAllItsCallers also checks that a later caller does not join the failed batch.
func TestAnUnwrittenBatchFailsAllItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, coordinator, r := start(t, "", nil)
		coordinator.stop()
		synctest.Wait()
		callers := []route.PendingTimestamp{r.PrefetchTimestamp(), r.PrefetchTimestamp()}
		r.Close()
		for _, caller := range callers {
			_, err := caller.Wait(t.Context())
			require.ErrorIs(t, err, route.ErrClosed)
		}
		_, err := r.Timestamp(t.Context())
		require.ErrorIs(t, err, route.ErrClosed)
		synctest.Wait()
	})
}

// TestConcurrentCallersGetNewTimestamps lets calls race with the writes of their requests.
func TestConcurrentCallersGetNewTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, coordinator, r := start(t, "", nil)
		var issued atomic.Uint64
		coordinator.handler(func(q received) {
			count := q.GetTimestamps().GetCount()
			first := issued.Add(uint64(count)) - uint64(count) + 1
			q.answer(&pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: first, Count: count}}})
		})
		var seen sync.Map
		var callers sync.WaitGroup
		for caller := range 16 {
			callers.Go(func() {
				for range 100 {
					if caller%4 == 0 {
						r.PrefetchTimestamp().Discard()
					}
					before := issued.Load()
					timestamp, err := r.Timestamp(t.Context())
					assert.NoError(t, err)
					assert.Greater(t, uint64(timestamp), before)
					_, repeated := seen.LoadOrStore(timestamp, true)
					assert.False(t, repeated, "two callers got %v", timestamp)
				}
			})
		}
		callers.Wait()
	})
}

// TestTimestampRequestsAreRetried: a lost request is retried, if necessary at another replica.
func TestTimestampRequestsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, c, r := start(t, "", nil)
		c.handler(never)
		o := &oracle{next: 50}
		next := w.node("c2", nil)
		next.handler(o.serve)
		began := time.Now()
		timestamp, err := r.Timestamp(t.Context())
		require.NoError(t, err)
		require.Equal(t, txn.Timestamp(51), timestamp)
		require.Less(t, time.Since(began), time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		next.handler(never)
		_, err = r.Timestamp(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestInvalidTimestampResponses(t *testing.T) {
	for _, c := range []struct {
		name   string
		answer *pb.Response
	}{
		{"zero", &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{Count: 1}}}},
		{"another count", &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: 20, Count: 2}}}},
		{"already issued", &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: 10, Count: 1}}}},
		{"another body", &pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: 20}}}},
		{"no body", &pb.Response{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, node, r := start(t, "", nil)
				o := &oracle{next: 9}
				node.handler(o.serve)
				timestamp, err := r.Timestamp(t.Context())
				require.NoError(t, err)
				require.Equal(t, txn.Timestamp(10), timestamp)
				node.handler(func(q received) { q.answer(c.answer) })
				_, err = r.Timestamp(t.Context())
				require.ErrorIs(t, err, route.ErrInternal)
			})
		})
	}
}

func TestRefreshBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, r := start(t, "", nil)
		c.handler(func(q received) {
			q.answer(&pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: 77}}})
		})
		bound, err := r.RefreshBound(t.Context())
		require.NoError(t, err)
		require.Equal(t, txn.Timestamp(77), bound)
		require.Equal(t, txn.Timestamp(77), r.Bound())
	})
}

func TestReportPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, r := start(t, "", nil)
		c.handler(func(q received) {
			q.answer(&pb.Response{Body: &pb.Response_ReportPrimary{ReportPrimary: &pb.ReportPrimaryResponse{}}})
		})
		members := []route.Member{{Replica: 4, Address: "x"}, {Replica: 5, Address: "y", Witness: true}}
		require.NoError(t, r.ReportPrimary(t.Context(), route.Primary{Group: 1, Epoch: 2, View: 3, Replica: 4, Address: "x"}, members))
		got := c.requests()[0].GetReportPrimary().GetPrimary()
		require.Equal(t, uint32(1), got.GetGroup())
		require.Equal(t, []uint64{2, 3, 4}, []uint64{got.GetEpoch(), got.GetView(), uint64(got.GetReplica())})
		require.Equal(t, "x", got.GetAddress())
		group := c.requests()[0].GetReportPrimary().GetGroup()
		require.Equal(t, []uint64{1, 2}, []uint64{uint64(group.GetId()), group.GetEpoch()})
		require.Len(t, group.GetMembers(), 2)
		require.True(t, group.GetMembers()[1].GetWitness())
		require.Equal(t, "y", group.GetMembers()[1].GetAddress())
		require.NoError(t, r.ReportPrimary(t.Context(), route.Primary{Group: 1, View: 3, Replica: 4, Address: "x"}, nil))
		require.Nil(t, c.requests()[1].GetReportPrimary().GetGroup(), "the field is not set")
	})
}

// TestPrefetchTimestamp: a prefetch counts as a waiting caller until it is cancelled.
func TestPrefetchTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, r := start(t, "", nil)
		o := &oracle{next: 100}
		c.handler(o.handle)
		first := r.PrefetchTimestamp()
		synctest.Wait()
		second, third := r.PrefetchTimestamp(), r.PrefetchTimestamp()
		synctest.Wait()
		require.Equal(t, []uint32{1}, o.asked())
		second.Discard()
		o.answer()
		synctest.Wait()
		require.Equal(t, []uint32{1, 1}, o.asked(), "no other caller is waiting")
		third.Discard()
		fourth := r.PrefetchTimestamp()
		o.answer()
		synctest.Wait()
		o.answer()
		for asked, want := range map[route.PendingTimestamp]txn.Timestamp{first: 101, fourth: 103} {
			timestamp, err := asked.Wait(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, timestamp)
		}
		r.PrefetchTimestamp().Discard()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := r.PrefetchTimestamp().Wait(ctx)
		require.ErrorIs(t, err, context.Canceled)
		route.PendingTimestamp{}.Discard()
	})
}

// Timestamp 100 is issued for a caller that gives up, and the response is delayed. Another client gets 101 and commits.
// A caller that starts after that commit gets a timestamp above 101, although 100 arrives first and is unused.
func TestATimestampIsIssuedAfterTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, r := start(t, "", nil)
		issued, answers := uint64(99), make(chan func(), 10)
		c.handler(func(q received) {
			issued++
			first := issued
			answers <- func() {
				q.answer(&pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: first, Count: 1}}})
			}
		})
		gaveUp := r.PrefetchTimestamp()
		synctest.Wait()
		gaveUp.Discard()
		issued++ // the other client's
		asked := r.PrefetchTimestamp()
		(<-answers)()
		synctest.Wait()
		for len(answers) > 0 {
			(<-answers)()
		}
		timestamp, err := asked.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, txn.Timestamp(102), timestamp)
	})
}

// A call's priority is the cluster time of its start, also if its first timestamp has taken long.
func TestClusterTimeAfterADelayedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clusterMillis, delay = 1_000_000, 800 * time.Millisecond
		_, c, r := start(t, "", nil)
		o := &oracle{next: uint64(txn.TimestampAt(clusterMillis + uint64(delay.Milliseconds())))}
		c.handler(o.handle)
		began := time.Now()
		time.AfterFunc(delay, o.answer)
		_, err := r.Timestamp(t.Context())
		require.NoError(t, err)

		priority, fallback := r.ClusterTime(began)
		require.False(t, fallback)
		require.Equal(t, txn.TimestampAt(clusterMillis), priority)
	})
}
