package shardserver

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func commitNowRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{Transaction: wire.Transaction(t)}}}
}

// The shard fetches a timestamp after the commit has arrived, and reports it. Later requests identify the attempt by
// its placeholder.
func TestShardAssignsCommitTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		server, s, oid := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		earlier := c.newTimestamp()
		first := s.transaction(earlier, []txn.ShardID{1}, "1", oid)
		between := c.newTimestamp()
		committed := txn.Timestamp(requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitNowRequest(first))).GetTimestamp())
		require.Greater(t, committed, between)
		require.Equal(t, committed, txn.Timestamp(requireValue(t, "1", ask(t, server, readRequest(pb.ReadMode_READ_MODE_UPDATE, oid))).GetVersion()))
		for name, again := range map[string]*pb.Request{"another copy": commitNowRequest(first), "a fence": fenceRequest(first.Attempt)} {
			verdict := requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, again))
			require.Equal(t, committed, txn.Timestamp(verdict.GetTimestamp()), name)
		}
		fenced := s.transaction(earlier, []txn.ShardID{1}, "2", oid)
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, fenceRequest(fenced.Attempt)))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, commitNowRequest(fenced)))
		requireCode(t, pb.Code_CODE_FUTURE_TIMESTAMP, ask(t, server, commitNowRequest(s.transaction(committed+txn.TimestampAt(1e9), []txn.ShardID{1}, "3", oid))))
		requireValue(t, "1", ask(t, server, readRequest(pb.ReadMode_READ_MODE_UPDATE, oid)))
	})
}

// Commits wait for the coordinator for a bounded time and in bounded numbers. Those that fail have no effect.
func TestShardAssignedCommitFailsWithoutCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.waitsMax = 2
		})
		defer c.close()
		server, s, oid := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		earlier := c.newTimestamp()
		commit := func() *pb.Request { return commitNowRequest(s.transaction(earlier, []txn.ShardID{1}, "1", oid)) }
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commit()))
		c.setCoordinatorErr(errors.New("no primary"))
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, commit()))
		server.loop.Step(func() { server.timestamps.commits.inFlight = true }) // as if the coordinator did not respond
		waiting := []*pending{begin(server, commit(), time.Time{}), begin(server, commit(), time.Time{})}
		require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, commit())).GetMessage(), "wait for the coordinator to issue their commit timestamps")
		require.NoError(t, server.Close())
		for _, one := range waiting {
			require.NotNil(t, one.await(t).GetError(), "the server has closed")
		}
		requireNoCoordinatorWaits(t, server)
	})
}

func prepareNowRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_PrepareNow{PrepareNow: &pb.PrepareTxnRequest{Transaction: wire.Transaction(t)}}}
}

// Both shards of a transaction without a timestamp get the same one, and report it. A fence and a late duplicate find
// the decision.
func TestParticipantsShareAssignedTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, keepInDoubt)
		defer c.close()
		one, other, s, both := c.shards[1].primary(), c.shards[2].primary(), &sequence{}, []txn.ShardID{1, 2}
		first := s.transaction(c.newTimestamp(), both, "1", c.key(1, 0))
		second := *first
		second.Writes = s.transaction(first.TS, both, "1", c.key(2, 0)).Writes
		between := c.newTimestamp()
		prepared := requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, one, prepareNowRequest(first)))
		later := c.newTimestamp()
		attempt := first.Attempt
		attempt.TS = txn.Timestamp(prepared.GetTimestamp())
		require.Greater(t, attempt.TS, between)
		require.Less(t, attempt.TS, later)
		for _, request := range []*pb.Request{prepareNowRequest(&second), prepareNowRequest(&second), fenceRequest(first.Attempt)} {
			same := requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, other, request))
			require.Equal(t, prepared.GetTimestamp(), same.GetTimestamp(), "the other part, a copy of it, and a fence")
		}
		for _, server := range []*Server{one, other} {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(attempt)))
		}
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, other, prepareNowRequest(&second)))
		requireValue(t, "1", ask(t, other, readRequest(pb.ReadMode_READ_MODE_UPDATE, c.key(2, 0))))

		aborted := s.transaction(c.newTimestamp(), both, "2", c.key(1, 0))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, one, fenceRequest(aborted.Attempt)))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, one, prepareNowRequest(aborted)))
	})
}

// A transaction for which the coordinator issues no timestamp is refused, so that its clerk fetches one.
func TestPrepareIsRejectedWithoutCommonTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) {
			o.InDoubtAge = time.Hour
			o.waitsMax = 2
		})
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		prepare := func() *pb.Request {
			return prepareNowRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "1", c.key(1, 0)))
		}
		late := prepare()
		c.mu.Lock()
		c.commonFrom = c.last + 1
		c.mu.Unlock()
		requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, ask(t, server, late))
		c.mu.Lock()
		c.commonErr = &route.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the coordinator does not serve requests of this kind"}
		c.mu.Unlock()
		requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, ask(t, server, prepare()))
		server.loop.Step(func() { require.Equal(t, uint64(2), server.counters.rejectedFor[txn.NeedsNewerTimestamp]) })
		c.mu.Lock()
		c.commonErr = errors.New("no primary")
		c.mu.Unlock()
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, prepare()))
		requireNoCoordinatorWaits(t, server)
		server.loop.Step(func() { server.timestamps.waiting[waitTimestamp] = 2 }) // as if the coordinator did not respond
		requireCode(t, pb.Code_CODE_OVERLOADED, begin(server, prepare(), time.Time{}).await(t))
	})
}

// A pooled timestamp is used once, only while it is recent, and only if it was requested after the transaction began to
// wait. Otherwise a commit could be ordered before a transaction that finished before it began.
func TestTimestampBlockIsFreshAndBounded(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server := c.shards[1].primary()
		take := func(above txn.Timestamp, since time.Time) txn.Timestamp {
			return inStep(server, func() txn.Timestamp { return server.timestamps.takePrefetched(above, since) })
		}
		order := func(count int) {
			inStep(server, func() any {
				for range count {
					server.timestamps.prefetch()
				}
				return nil
			})
			pass(time.Millisecond)
		}
		before := c.newTimestamp()
		order(1)
		later := time.Now()
		require.Zero(t, take(0, later), "they were requested earlier")
		first := take(before, time.Time{})
		require.Greater(t, first, before)
		second := take(first, time.Time{})
		require.Greater(t, second, first)
		require.Zero(t, take(second+1, time.Time{}), "the keys have a later timestamp")
		order(1)
		require.Greater(t, take(0, later), second+1)
		for range blockSize - 1 {
			require.NotZero(t, take(0, later))
		}
		require.Zero(t, take(0, later), "the coordinator has issued no more")
		order(1)
		pass(blockAgeMax)
		require.Zero(t, take(0, time.Time{}))
		require.Equal(t, prefetchesMax, inStep(server, func() int {
			for range 2 * prefetchesMax {
				server.timestamps.prefetch()
			}
			return server.timestamps.prefetches
		}))
	})
}

// In any order of issues and responses, a block never has a timestamp from before the time that it claims.
func TestTimestampBlockWithReorderedResponses(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var block timestampBlock
		var requested, issued [6]time.Time // by the order of issue
		for i := range issued {
			issued[i] = time.Unix(int64(100+10*i), 0)
			requested[i] = issued[i].Add(-time.Duration(random.IntN(40)) * time.Second)
		}
		for _, i := range random.Perm(len(issued)) {
			before := block.next
			first := txn.Timestamp(i * blockSize)
			block.replace(timestampBlock{next: first, end: first + blockSize, requested: requested[i]})
			require.GreaterOrEqual(t, block.next, before)
			require.False(t, issued[block.next/blockSize].Before(block.requested))
			require.False(t, block.requested.Before(requested[i]))
		}
	}
}

func TestBatcherAddsWaitersToTheNextRequest(t *testing.T) {
	var sent [][]int
	b := batcher[int]{limit: 2, send: func(batch []int) { sent = append(sent, batch) }}
	for waiter := range 4 {
		b.add(waiter)
	}
	require.Equal(t, [][]int{{0}}, sent, "one request is in flight at a time")
	b.done()
	b.add(4)
	require.Equal(t, [][]int{{0}, {1, 2}}, sent)
	require.Equal(t, []int{3, 4}, b.drain())
	b.done()
	require.Len(t, sent, 2, "no request without waiters")
	b.add(5)
	require.Equal(t, [][]int{{0}, {1, 2}, {5}}, sent)
}

func currentRequest(oid string) *pb.Request {
	request := snapshotRequest(0, oid)
	request.GetSnapshot().Current = true
	return request
}

func readCurrentAfterAnotherShard(t *testing.T, c *cluster) (wrong string) {
	finished := (&sequence{}).put(t, c, 2, c.key(2, 0), "new")
	response := ask(t, c.shards[1].primary(), currentRequest(c.key(1, 0)))
	requireValue(t, "old", response)
	if txn.Timestamp(response.GetSnapshot().GetTimestamp()) < finished {
		return "a snapshot precedes a commit that had finished before it"
	}
	return ""
}

// A read at the shard's timestamp rejects earlier writers, and a replaced primary does not serve it.
func TestCurrentReadIsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		server, group, s, oid := c.shards[1].servers[0], c.shards[1].group, &sequence{}, c.key(1, 0)
		s.put(t, c, 1, oid, "old")
		slow := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", oid)
		requireValue(t, "old", ask(t, server, currentRequest(oid)))
		requireStatus(t, txn.StatusRefused, txn.ReadByLater, ask(t, server, onePhaseRequest(slow)))
		ambiguous := currentRequest(oid)
		ambiguous.GetSnapshot().Timestamp = uint64(slow.TS)
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, ask(t, server, ambiguous))

		group.members[0].lag()
		group.elect(group.members[1], group.members[0])
		s.put(t, c, 1, oid, "new")
		stale := begin(server, currentRequest(oid), time.Time{})
		require.True(t, !stale.done() || stale.await(t).GetError() != nil)
	})
}

func TestCurrentReadIsDeclinedWithoutCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { o.waitsMax = 1 })
		defer c.close()
		server, oid := c.shards[1].primary(), c.key(1, 0)
		requireDeclined := func() {
			response := ask(t, server, currentRequest(oid)).GetSnapshot()
			require.NotNil(t, response)
			require.Empty(t, response.GetValues())
			require.Zero(t, response.GetTimestamp())
		}
		c.setCoordinatorErr(errors.New("no primary"))
		requireDeclined()
		server.loop.Step(func() { server.timestamps.reads.inFlight = true }) // as if the coordinator did not respond
		waiting := begin(server, currentRequest(oid), time.Time{})
		requireDeclined()
		require.NoError(t, server.Close())
		require.NotNil(t, waiting.await(t).GetError())
	})
}

// After a commit above the block, the next turn fetches a block, from which the turn after it gets its timestamp.
// Runs that also wait at other shards each fetch their own.
func TestAMissedBlockIsReplaced(t *testing.T) {
	for _, isLastWait := range []bool{true, false} {
		read := func(r *run) *pending {
			request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
			request.GetRead().Claim = r.claim
			if isLastWait {
				request.RunFlags = wire.RunLastWait
			}
			return r.send(request)
		}
		withCluster(t, func(t *testing.T, c *cluster) {
			runs := newRuns(t, c, 3)
			runs[0].mustRead(t)
			second := read(runs[1])
			require.False(t, second.done())
			third := read(runs[2])
			require.False(t, third.done())
			runs[0].mustCommit(t, "a")
			runs[1].got(second.await(t).GetRead())
			later := c.newTimestamp()
			runs[1].mustCommit(t, "b")
			runs[2].got(third.await(t).GetRead())
			require.NotZero(t, runs[2].ts)
			require.Equal(t, isLastWait, runs[2].ts < later)
			runs[2].mustCommit(t, "c")
		})
	}
}

// slowRouter issues each timestamp after a delay.
type slowRouter struct {
	Router
	delay time.Duration
}

func (r slowRouter) Timestamp(ctx context.Context) (txn.Timestamp, error) {
	return r.Timestamps(ctx, 1)
}

func (r slowRouter) Timestamps(ctx context.Context, count int) (txn.Timestamp, error) {
	select {
	case <-time.After(r.delay):
		return r.Router.Timestamps(ctx, count)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func TestAnOvertakenCommitIsOfferedATimestamp(t *testing.T) {
	for name, test := range map[string]struct {
		delay                time.Duration
		readIsLater, offered bool
	}{
		"the block is above the read": {0, false, true},
		"the block is below the read": {0, true, false},
		"the block is in flight":      {prefetchWaitMax / 2, true, true},
		"the coordinator hangs":       {time.Hour, true, false},
	} {
		withCluster(t, func(t *testing.T, c *cluster) {
			server, runs := c.shards[1].primary(), newRuns(t, c, 2)
			server.loop.Step(func() { server.options.Router = slowRouter{server.options.Router, test.delay} })
			runs[0].mustRead(t)
			commit := runs[0].request("a")
			commit.GetCommitOnePhase().Prefetched = true
			readAt := c.newTimestamp()
			require.False(t, runs[1].read().done()) // it prefetches the block
			if test.readIsLater {
				readAt = c.newTimestamp()
			}
			requireValue(t, "0", ask(t, server, snapshotRequest(readAt, runs[0].oid)))
			rejection := runs[0].send(commit)
			pass(prefetchWaitMax)
			require.True(t, rejection.done(), name)
			requireStatus(t, txn.StatusRefused, txn.ReadByLater, rejection.await(t))
			runs[0].ts = txn.Timestamp(rejection.await(t).GetNewest().GetTimestamp())
			require.Equal(t, test.offered, runs[0].ts != 0, name)
			runs[0].mustCommit(t, "a")
		})
	}
}

func TestBlockedCurrentReadReturnsItsTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) {
			keepInDoubt(o)
			o.HandBackAfter = time.Millisecond
		})
		defer c.close()
		writer := prepared(t, c, &sequence{}, 0)
		response := ask(t, c.shards[1].primary(), currentRequest(c.key(1, 0))).GetSnapshot()
		require.Empty(t, response.GetValues())
		require.Greater(t, txn.Timestamp(response.GetTimestamp()), writer.TS)
	})
}

func TestCurrentReadIsDeclinedBeforeItsClerkRetries(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server, deadline := c.shards[1].primary(), time.Now().Add(timeouts.RequestMin)
		server.loop.Step(func() { server.options.Router = slowRouter{server.options.Router, time.Hour} })
		first := begin(server, currentRequest(c.key(1, 0)), deadline)
		second := begin(server, currentRequest(c.key(1, 0)), deadline)
		require.NotNil(t, first.await(t).GetSnapshot())
		require.NotNil(t, second.await(t).GetSnapshot())
	})
}
