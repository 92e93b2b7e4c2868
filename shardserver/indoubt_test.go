package shardserver

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Requests that end a transaction are accepted, however much capacity the reads that wait for it use. Its clerk has
// failed; the shards are healthy. The test retries refused reads, as clerks do.
func TestWaitingReadsDoNotStarveDecisions(t *testing.T) {
	for _, readers := range []int{10, 80, 400} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, func(o *Options) { o.underWayBytesMax = 64 << 10 })
			defer c.close()
			server := c.shards[1].primary()
			keys := make([]string, 20)
			for i := range keys {
				keys[i] = c.key(1, i)
			}
			writer := prepared(t, c, &sequence{}, 0)
			ctx, stop := context.WithCancel(t.Context())
			var reading sync.WaitGroup
			ts := c.newTimestamp()
			for i := range readers {
				reading.Go(func() {
					random := rand.New(rand.NewPCG(1, uint64(i)))
					for pause := 5 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, 100*time.Millisecond) {
						answers := make(chan *pb.Response, 1)
						server.Handle(snapshotRequest(ts, keys[:1+random.IntN(20)]...), time.Now().Add(500*time.Millisecond),
							func(r *pb.Response) { answers <- r })
						if response := <-answers; response.GetSnapshot() != nil {
							return
						}
						time.Sleep(pause/2 + time.Duration(random.IntN(int(pause/2))))
					}
				})
			}
			began := time.Now()
			for isPreparedAt(server, writer.Attempt) && time.Since(began) < time.Minute {
				pass(time.Millisecond)
			}
			require.Less(t, time.Since(began), 50*time.Millisecond, "with %d reads", readers)
			stop()
			reading.Wait()
			pass(deferDelayMax) // the requests that end the transaction may still be deferred
			require.Zero(t, requestBytesOf(server))
		})
	}
}

// Requests that end a transaction also have their own budget when they wait for the coordinator.
func TestDecisionsHaveOwnBudgetForBoundWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.waitsMax = 3 })
		defer c.close()
		server, late := c.shards[1].primary(), make(chan struct{})
		c.mu.Lock()
		c.refresh = late
		c.mu.Unlock()
		attempt := (&sequence{}).transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", c.key(1, 0)).Attempt
		ts := c.newTimestamp()
		var reads []*pending
		for range 8 {
			reads = append(reads, begin(server, snapshotRequest(ts, c.key(1, 0)), time.Time{}))
			synctest.Wait()
		}
		fence := begin(server, fenceRequest(attempt), time.Time{})
		require.False(t, fence.done(), "it waits for the coordinator")
		require.True(t, reads[7].done(), "the budget for reads is exhausted")
		refusal := requireCode(t, pb.Code_CODE_OVERLOADED, reads[7].await(t))
		require.Equal(t, "3 requests wait for the coordinator to confirm their timestamps", refusal.GetMessage())
		close(late)
		requireStatus(t, txn.StatusAborted, txn.Fenced, fence.await(t))
		requireNoCoordinatorWaits(t, server)
	})
}

// A read waits for a transaction to be decided, and finishes immediately after the decision. If that takes too long, it
// fails with a retryable error; later reads of that key then fail sooner.
func TestReadsBlockedByInDoubtTransactionTimeOut(t *testing.T) {
	for _, mode := range []string{"latest", "snapshot"} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1; o.InDoubtAge = time.Hour })
			defer c.close()
			server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
			read := func() *pb.Request {
				if mode == "latest" {
					return readRequest(latestMode, x)
				}
				return snapshotRequest(c.newTimestamp(), x)
			}
			writer := prepared(t, c, s, 0)
			soon := begin(server, read(), time.Time{})
			pass(defaultHandBackAfter - time.Millisecond)
			require.False(t, soon.done())
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
			require.True(t, soon.done(), "the request completes as soon as the transaction is decided")
			requireValue(t, "new", soon.await(t))

			writer = prepared(t, c, s, 0)
			first := defaultHandBackAfter
			if mode == "latest" {
				first *= latestTimeoutFactor
			}
			for _, takes := range []time.Duration{first, defaultHandBackAfter, defaultHandBackAfter} {
				waiting := begin(server, read(), time.Time{})
				pass(takes - time.Millisecond)
				require.False(t, waiting.done())
				pass(time.Millisecond)
				require.True(t, waiting.done())
				refusal := requireCode(t, pb.Code_CODE_DEADLINE, waiting.await(t))
				require.Contains(t, refusal.GetMessage(), writer.String())
				pass(2 * defaultScanInterval)
			}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(writer.Attempt)))
			requireValue(t, "new", ask(t, server, read()))
		})
	}
}

// Reads that wait for a transaction in doubt leave half of the capacity to reads that wait for other transactions.
func TestReadsBlockedByInDoubtTransactionLeaveCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1; o.InDoubtAge = time.Hour; o.waitsMax = 8 })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		prepared(t, c, s, 0)
		pass(defaultHandBackAfter + 2*defaultScanInterval)
		young := prepared(t, c, s, 1)
		handedBack := 0
		for range 30 {
			if begin(server, snapshotRequest(c.newTimestamp(), c.key(1, 0)), time.Time{}).done() {
				handedBack++
			}
		}
		require.Equal(t, 26, handedBack)
		read := begin(server, snapshotRequest(c.newTimestamp(), c.key(1, 1)), time.Time{})
		require.False(t, read.done(), "it waits")
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(young.Attempt)))
		requireValue(t, "new", read.await(t))
	})
}

// A transaction whose other part may still be in flight gets more time before termination, even if it blocks a request.
// The time depends on its size and its attempt number. The clerk reports the size; otherwise the size of the shard's
// own part counts.
func TestLargeTransactionsHaveLongerTimeouts(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	const mib = 1 << 20
	for _, test := range []struct {
		whole, part    uint64
		patience       time.Duration
		attempt        uint32
		age, hurriedAt time.Duration
	}{
		{0, 0, 0, 1, 2 * time.Second, 10 * time.Millisecond},
		{8 * mib, 0, 500 * time.Millisecond, 1, 4 * time.Second, 138 * time.Millisecond},
		{0, mib, 0, 1, 2250 * time.Millisecond, 26 * time.Millisecond},
		{0, 0, 0, 4, 8 * time.Second, 80 * time.Millisecond},
		{8 * mib, 0, 0, 2, 8 * time.Second, 276 * time.Millisecond},
		{0, 0, 20 * time.Second, 1, 20 * time.Second, 10 * time.Millisecond},
		{1 << 60, 0, 1000 * time.Hour, 1 << 30, time.Minute, time.Minute},
	} {
		for _, waited := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d,%d,%v,%d,%t", test.whole, test.part, test.patience, test.attempt, waited), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 2, 1, nil)
					defer c.close()
					server, s := c.shards[1].primary(), &sequence{}
					transaction := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, string(make([]byte, test.part)), c.key(1, 0))
					transaction.Number = test.attempt
					request := prepareRequest(transaction)
					request.GetPrepareTxn().WholeBytes = test.whole
					request.GetPrepareTxn().PatienceMillis = uint32(test.patience.Milliseconds())
					began, after := time.Now(), test.age
					requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, request))
					if waited {
						after = test.hurriedAt
						begin(server, snapshotRequest(c.newTimestamp(), c.key(1, 0)), time.Time{})
					}
					for isPreparedAt(server, transaction.Attempt) && time.Since(began) < 2*time.Minute {
						pass(time.Millisecond)
					}
					require.InDelta(t, after.Seconds(), time.Since(began).Seconds(), (2 * defaultScanInterval).Seconds())
					require.GreaterOrEqual(t, time.Since(began), after)
					pass(time.Second)
					require.Zero(t, inStep(server, func() int { return len(server.terminator.hints) }))
				})
			})
		}
	}
}

// Transactions that involve an unreachable shard cannot exhaust another shard's capacity, in number or in bytes. That
// shard still accepts transactions of healthy shards. It refuses the others with the reason, and accepts them again
// after the recovery.
func TestUnreachableShardDoesNotExhaustPreparedLimit(t *testing.T) {
	for name, tune := range map[string]func(*Options){
		"in number": func(o *Options) { o.PreparedMax = 100 },
		"in bytes":  func(o *Options) { o.PreparedBytesMax = 100 << 10 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, 1, tune)
				defer c.close()
				s, server := &sequence{}, c.shards[1].primary()
				prepare := func(other txn.ShardID, n int) *pb.Response {
					transaction := s.transaction(c.newTimestamp(), []txn.ShardID{1, other}, string(make([]byte, 1<<10)), c.key(1, n))
					return ask(t, server, prepareRequest(transaction))
				}
				c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 3 })
				refusal := (*pb.Response)(nil)
				for i := range 200 { // all at once, before anything is known about shard 3
					if response := prepare(3, i); response.GetVerdict() == nil {
						refusal = response
					}
				}
				require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, refusal).GetMessage(), "wait for shard 3")
				for i := range testutil.Size(12, 60) {
					requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare(2, 200+i%20))
					pass(10 * time.Second)
					require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, prepare(3, 300)).GetMessage(), "wait for shard 3")
				}
				c.setLose(nil)
				pass(time.Minute)
				require.Zero(t, sizesOf(server).Prepared)
				for i := range 40 { // shard 3 is back
					requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare(3, i))
				}
			})
		})
	}
}

// A shard that once failed to respond, and gets no more requests, does not count as unreachable forever.
func TestUnreachableStatusExpires(t *testing.T) {
	r := redriver{age: 10 * time.Second, unreachable: map[txn.ShardID]time.Time{}}
	now := time.Now()
	r.recordResponse(3, false, now)
	require.True(t, r.unreachableShards(now)[3])
	require.False(t, r.unreachableShards(now.Add(11 * time.Second))[3])
	r.recordResponse(3, true, now)
	require.False(t, r.unreachableShards(now)[3])
}

// While another shard is unreachable, one transaction that needs it keeps all old versions of this shard. Their
// size is limited, and `status` shows it. Above the limit, writes are refused, with the names of the transaction
// and its shards. Reads continue, and everything works again when the transaction is decided.
func TestVersionsRetainedByInDoubtTransactionAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.heldBackBytesMax = 1 << 20 })
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 2 })
		put := func() *pb.Response {
			pass(time.Second)
			return ask(t, server, onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, string(make([]byte, 10<<10)), c.key(1, 1))))
		}
		heldBack := func() uint64 {
			status := &pb.ReplicaStatus{}
			server.Describe(status, false)
			return status.GetCounters()["held_back_bytes"]
		}
		for range 300 { // 1.2 MB in two minutes are normal
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, put())
			require.Zero(t, heldBack())
		}
		stuck := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "stuck", c.key(1, 0))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(stuck)))
		committed := 0
		response := put()
		for ; response.GetVerdict() != nil; committed++ {
			require.Less(t, committed, 300)
			response = put()
		}
		require.Greater(t, committed, 200)
		require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, response).GetMessage(), stuck.String()+" of shards [1 2]")
		require.Greater(t, heldBack(), uint64(1<<20))
		require.True(t, ask(t, server, readRequest(latestMode, c.key(1, 1))).GetRead().GetValues()[0].GetPresent())
		c.setLose(nil)
		pass(20 * time.Second)
		require.Zero(t, heldBack())
		for range 300 {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, put())
		}
		require.Less(t, sizesOf(server).Versions, 140)
	})
}

// fakeParker counts the waits of a request.
type fakeParker struct {
	parks    int
	exceeded *txn.LimitError
}

func (p *fakeParker) Park(string) *txn.LimitError {
	p.parks++
	return p.exceeded
}

func TestOnlyARequestThatWaitsIsParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter = -1; o.InDoubtAge = time.Hour })
		defer c.close()
		server := c.shards[1].primary()
		read := func(parker *fakeParker, key int, timeout time.Duration) *pending {
			p, request := &pending{}, withShares(server, snapshotRequest(c.newTimestamp(), c.key(1, key)))
			server.HandleFrom(service.Caller{Parker: parker}, request, time.Now().Add(timeout), p.respond)
			return p
		}
		prepared(t, c, &sequence{}, 0)
		pass(defaultHandBackAfter + 2*defaultScanInterval)

		for timeout, takes := range map[time.Duration]time.Duration{
			time.Hour: defaultHandBackAfter, 100 * time.Millisecond: 50 * time.Millisecond,
		} {
			parker := &fakeParker{}
			waiting := read(parker, 0, timeout)
			pass(takes - 5*time.Millisecond)
			require.False(t, waiting.done())
			pass(10 * time.Millisecond)
			require.True(t, waiting.done())
			require.Contains(t, requireCode(t, pb.Code_CODE_DEADLINE, waiting.await(t)).GetMessage(), c.key(1, 0))
			require.Equal(t, 1, parker.parks)
		}

		full := &fakeParker{exceeded: &txn.LimitError{Name: "waits", Limit: 1, Actual: 2}}
		require.Nil(t, read(full, 1, time.Hour).await(t).GetError())
		refusal := requireCode(t, pb.Code_CODE_OVERLOADED, read(full, 0, time.Hour).await(t))
		require.Equal(t, "waits", refusal.GetLimitName())
	})
}
