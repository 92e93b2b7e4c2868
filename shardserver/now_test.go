package shardserver

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func nowRequest(t *txn.Transaction) *pb.Request {
	return &pb.Request{Body: &pb.Request_CommitNow{CommitNow: &pb.CommitOnePhaseRequest{Transaction: wire.Transaction(t)}}}
}

// TestCommitNow: the shard asks for a timestamp after the commit has come, and says which one it is. Requests about the attempt have the
// earlier one.
func TestCommitNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		server, s, oid := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		earlier := c.stamp()
		first := s.transaction(earlier, []txn.ShardID{1}, "1", oid)
		between := c.stamp()
		committed := txn.Timestamp(requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, nowRequest(first))).GetTimestamp())
		require.Greater(t, committed, between)
		require.Equal(t, committed, txn.Timestamp(requireValue(t, "1", ask(t, server, readRequest(pb.ReadMode_READ_MODE_UPDATE, oid))).GetVersion()))
		for name, again := range map[string]*pb.Request{"another copy": nowRequest(first), "a fence": fenceRequest(first.Attempt)} {
			verdict := requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, again))
			require.Equal(t, committed, txn.Timestamp(verdict.GetTimestamp()), name)
		}
		fenced := s.transaction(earlier, []txn.ShardID{1}, "2", oid)
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, fenceRequest(fenced.Attempt)))
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, server, nowRequest(fenced)))
		requireCode(t, pb.Code_CODE_FUTURE_TIMESTAMP, ask(t, server, nowRequest(s.transaction(committed+txn.TimestampAt(1e9), []txn.ShardID{1}, "3", oid))))
		requireValue(t, "1", ask(t, server, readRequest(pb.ReadMode_READ_MODE_UPDATE, oid)))
	})
}

// TestCommitsNowWithoutTheCoordinator: commits wait for the coordinator for a limited time, and only so many at once. They certainly have no
// effect then.
func TestCommitsNowWithoutTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			newest(o)
			o.WaitsMax = 2
		})
		defer c.close()
		server, s, oid := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		earlier := c.stamp()
		commit := func() *pb.Request { return nowRequest(s.transaction(earlier, []txn.ShardID{1}, "1", oid)) }
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commit()))
		c.setSilent(errors.New("no primary"))
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, commit()))
		server.turns.Turn(func() { server.timestamps.commits.inFlight = true }) // as if the coordinator did not answer
		waiting := []*pending{begin(server, commit(), time.Time{}), begin(server, commit(), time.Time{})}
		require.Contains(t, requireCode(t, pb.Code_CODE_OVERLOADED, ask(t, server, commit())).GetMessage(), "wait for the coordinator to issue their commit timestamps")
		require.NoError(t, server.Close())
		for _, one := range waiting {
			require.NotNil(t, one.await(t).GetError(), "the end of the service")
		}
	})
}

// TestCommitNowInAnOldLog: in its first format, the log has what the clerk has sent, with its timestamp.
func TestCommitNowInAnOldLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, nil)
		defer c.close()
		s, oid := &sequence{}, c.key(1, 0)
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, ask(t, c.shards[1].primary(), nowRequest(s.transaction(c.stamp(), []txn.ShardID{1}, "1", oid))))
	})
}
