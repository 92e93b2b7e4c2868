package shardserver

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func inTwoShards(t *testing.T, play func(t *testing.T, c *cluster, s *sequence)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 2, nil)
		defer c.close()
		play(t, c, &sequence{})
	})
}

// A transaction first waits for its clerk, and then for the unreachable shard.
func TestUndecidedTxns(t *testing.T) {
	inTwoShards(t, func(t *testing.T, c *cluster, s *sequence) {
		server := c.shards[1].primary()
		require.Equal(t, &pb.UndecidedTxnsResponse{}, server.UndecidedTxns())
		c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 2 })
		oids := []string{c.key(1, 0), c.key(1, 1), c.key(1, 2), c.key(1, 3)}
		slices.Sort(oids)
		left := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", oids...)
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(left)))
		pass(time.Second)
		seen := server.UndecidedTxns()
		require.Equal(t, uint64(1), seen.GetCount())
		require.Equal(t, []any{left.String(), uint32(1), uint64(left.TS), []uint32{1, 2}, uint32(4)},
			[]any{seen.Txns[0].GetId(), seen.Txns[0].GetAttempt(), seen.Txns[0].GetTimestamp(), seen.Txns[0].GetParticipants(), seen.Txns[0].GetWrites()})
		require.Equal(t, byteOIDs(oids[:undecidedKeysMax]), seen.Txns[0].GetOids())
		require.InDelta(t, 1000, seen.Txns[0].GetAgeMillis(), 100)
		require.Empty(t, seen.Txns[0].GetWaitsFor(), "its clerk has not timed out")
		for range 10 {
			pass(defaultInDoubtAge)
			require.Equal(t, []uint32{2}, server.UndecidedTxns().Txns[0].GetWaitsFor())
		}
		require.Nil(t, c.shards[1].servers[1].UndecidedTxns(), "a backup")
		c.setLose(nil)
		pass(time.Minute)
		require.Zero(t, server.UndecidedTxns().GetCount())
	})
}

// The oldest transactions are listed, and all are counted.
func TestUndecidedTxnsAreBounded(t *testing.T) {
	inTwoShards(t, func(t *testing.T, c *cluster, s *sequence) {
		first := prepared(t, c, s, 0)
		for n := range undecidedMax + 6 {
			prepared(t, c, s, n+1)
		}
		seen := c.shards[1].primary().UndecidedTxns()
		require.Equal(t, uint64(undecidedMax+7), seen.GetCount())
		require.Len(t, seen.GetTxns(), undecidedMax)
		require.Equal(t, first.String(), seen.GetTxns()[0].GetId())
		pass(time.Minute)
	})
}

func TestDescribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, func(o *Options) { o.hashVersionsMax = 4 })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		s.put(t, c, 1, c.key(1, 0), "value")
		prepared(t, c, s, 1)
		ask(t, server, readRequest(updateMode, c.key(1, 0)))
		ask(t, server, readRequest(latestMode, c.key(1, 0)))
		ask(t, server, snapshotRequest(c.newTimestamp(), c.key(1, 0)))
		late := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "late", c.key(1, 0))
		late.Reads = []txn.ReadEntry{{OID: c.key(1, 0), Shard: 1}}
		requireStatus(t, txn.StatusRefused, txn.StaleRead, ask(t, server, onePhaseRequest(late)))

		status := &pb.ReplicaStatus{Counters: map[string]uint64{"fsyncs": 3}}
		server.Describe(status, true)
		require.True(t, status.GetServing())
		require.Equal(t, uint64(inStep(server, server.state.Applied)), status.GetApplied())
		hash := inStep(server, server.state.Hash)
		require.Equal(t, hash[:], status.GetStateHash())
		for name, want := range map[string]uint64{
			"fsyncs": 3, "txn_committed": 1, "txn_prepared": 1, "prepared": 1, "versions": 1, "decisions": 2, "lead_number": 1,
			"reads_update": 1, "reads_latest": 1, "reads_snapshot": 1, "txn_refused.stale_read": 1, "invariant_breaks": 0, "in_flight": 0,
		} {
			got, there := status.GetCounters()[name]
			require.True(t, there, name)
			require.Equal(t, want, got, name)
		}
		again := &pb.ReplicaStatus{}
		server.Describe(again, true)
		require.Equal(t, status.GetStateHash(), again.GetStateHash())
		for i := range 3 {
			s.put(t, c, 1, c.key(1, 2+i), "value")
		}
		server.Describe(again, true)
		hash = inStep(server, server.state.Hash)
		require.Equal(t, hash[:], again.GetStateHash())
		require.NotEqual(t, status.GetStateHash(), again.GetStateHash())
		backup := &pb.ReplicaStatus{}
		c.shards[1].servers[2].Describe(backup, true)
		require.False(t, backup.GetServing())
		require.Equal(t, again.GetApplied(), backup.GetApplied())
		require.Equal(t, again.GetStateHash(), backup.GetStateHash())
		s.put(t, c, 1, c.key(1, 5), "value")
		large := &pb.ReplicaStatus{}
		server.Describe(large, true)
		require.Empty(t, large.GetStateHash(), "the state is too large to hash")
	})
}

// TestOldestPreparedIsDescribed: the status has the age of a transaction that a clerk left prepared, and none after
// its decision.
func TestOldestPreparedIsDescribed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		age := func() uint64 {
			status := &pb.ReplicaStatus{}
			c.shards[1].primary().Describe(status, false)
			require.Contains(t, status.Counters, "oldest_prepared_milliseconds")
			return status.Counters["oldest_prepared_milliseconds"]
		}
		require.Zero(t, age())
		for dieAt := 0; sizesOf(c.shards[1].primary()).Prepared == 0; dieAt++ {
			require.False(t, newClerk(c, uint64(dieAt+1), "new", dieAt).run(), "it never left anything prepared")
			synctest.Wait()
		}
		before := age()
		pass(time.Second)
		require.InDelta(t, before+1000, age(), 100)
		pass(defaultInDoubtAge + time.Second)
		require.Zero(t, age())
	})
}

// TestOldestPreparedWhereTimestampsAreAhead: after a coordinator's clock was eight hours ahead, timestamps stay
// ahead for a while. The age is then the time by which they have advanced, and not zero for eight hours.
func TestOldestPreparedWhereTimestampsAreAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		ahead := func() txn.Timestamp { return txn.TimestampAt(uint64(time.Now().Add(8 * time.Hour).UnixMilli())) }
		c.mu.Lock()
		c.last = ahead()
		c.bound = c.last
		c.mu.Unlock()
		c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 2 })
		server, s := c.shards[1].primary(), &sequence{}
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "value", c.key(1, 0)))))
		pass(time.Minute)
		c.mu.Lock()
		c.bound = ahead()
		c.mu.Unlock()
		status := &pb.ReplicaStatus{}
		server.Describe(status, false)
		require.InDelta(t, time.Minute.Milliseconds(), status.Counters["oldest_prepared_milliseconds"], timeouts.BoundAheadMillis)
	})
}
