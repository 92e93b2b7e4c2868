package shardserver

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func prepareNowRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_PrepareNow{PrepareNow: &pb.PrepareTxnRequest{Transaction: wire.Transaction(t)}}}
}

// TestPrepareNow: both shards of a transaction without a timestamp get the same one, and say it. A fence and a late copy find what was decided.
func TestPrepareNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, newest)
		defer c.close()
		one, other, s, both := c.shards[1].primary(), c.shards[2].primary(), &sequence{}, []txn.ShardID{1, 2}
		first := s.transaction(c.stamp(), both, "1", c.key(1, 0))
		second := *first
		second.Writes = s.transaction(first.TS, both, "1", c.key(2, 0)).Writes
		between := c.stamp()
		prepared := requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, one, prepareNowRequest(first)))
		later := c.stamp()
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

		aborted := s.transaction(c.stamp(), both, "2", c.key(1, 0))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, one, fenceRequest(aborted.Attempt)))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, one, prepareNowRequest(aborted)))
	})
}

// TestPrepareNowWithoutATimestamp: a transaction that gets none is refused, and its clerk asks for one.
func TestPrepareNowWithoutATimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) {
			newest(o)
			o.WaitsMax = 2
		})
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		prepare := func() *pb.Request {
			return prepareNowRequest(s.transaction(c.stamp(), []txn.ShardID{1, 2}, "1", c.key(1, 0)))
		}
		late := prepare()
		c.mu.Lock()
		c.began = c.last + 1
		c.mu.Unlock()
		requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, ask(t, server, late))
		c.mu.Lock()
		c.older = &route.Error{Code: pb.Code_CODE_INVALID_ARGUMENT, Message: "the coordinator does not serve requests of this kind"}
		c.mu.Unlock()
		requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, ask(t, server, prepare()))
		server.turns.Turn(func() { require.Equal(t, uint64(2), server.counts.refusedFor[txn.NeedsNewerTimestamp]) })
		c.mu.Lock()
		c.older = errors.New("no primary")
		c.mu.Unlock()
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, prepare()))
		server.turns.Turn(func() { server.timestamps.waiting[waitTimestamp] = 2 }) // as if the coordinator did not answer
		requireCode(t, pb.Code_CODE_OVERLOADED, begin(server, prepare(), time.Time{}).await(t))
	})
}
