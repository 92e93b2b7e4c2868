package shardserver

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func watchKeyRequest(after txn.Timestamp, key string) *pb.Request {
	return &pb.Request{Body: &pb.Request_Watch{Watch: &pb.WatchRequest{
		After: uint64(after), Ranges: []*pb.NameRange{{From: []byte(key), To: []byte(txn.Successor(key))}},
	}}}
}

// TestIdleWatchesDoNotExamineUnrelatedChanges: the shard examines each change once, for all of them.
func TestIdleWatchesDoNotExamineUnrelatedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		server, s, now := c.shards[1].primary(), &sequence{}, c.stamp()
		var idle []*pending
		for i := range 100 {
			idle = append(idle, begin(server, watchKeyRequest(now, fmt.Sprint("idle", i)), time.Time{}))
		}
		var last txn.Timestamp
		for i := range 200 {
			last = s.put(t, c, 1, fmt.Sprint("busy", i), "v")
			pass(time.Millisecond)
		}
		pass(watchWait)
		for _, one := range idle {
			require.Greater(t, one.await(t).GetWatch().GetMark(), uint64(last))
		}
		require.Zero(t, locked(server, func() int { return server.watches.steps }))
	})
}

// TestWatchIsWokenByADecisionBelowOtherWatches: idle watches have passed the transaction's timestamp by then.
func TestWatchIsWokenByADecisionBelowOtherWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, newest)
		defer c.close()
		server, s, now := c.shards[1].primary(), &sequence{}, c.stamp()
		key, other := c.key(1, 0), c.key(1, 1)
		held, unrelated := begin(server, watchKeyRequest(now, key), time.Time{}), begin(server, watchKeyRequest(now, other), time.Time{})
		both := s.transaction(c.stamp(), []txn.ShardID{1, 2}, "v", key)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(both)))
		s.put(t, c, 1, other, "v")
		pass(100 * time.Millisecond)
		require.True(t, unrelated.answered())
		require.False(t, held.answered())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(both.Attempt)))
		pass(time.Millisecond)
		require.True(t, held.answered())
		require.Equal(t, uint64(both.TS), held.response.GetWatch().GetChanges()[0].GetTimestamp())
	})
}
