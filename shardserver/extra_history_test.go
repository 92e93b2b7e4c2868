package shardserver

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func TestExtraHistoryGivesWayAndGrowsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ExtraHistory = true
			o.MemoryMax = 1 << 20
		})
		defer c.close()
		server, s, key := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		run := func(seconds int, value string) map[string]uint64 {
			for range seconds {
				s.put(t, c, 1, key, value)
				pass(time.Second)
			}
			status := &pb.ReplicaStatus{}
			server.Describe(status, false)
			return status.Counters
		}
		first := s.put(t, c, 1, key, "first")
		slow := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "slow", c.key(1, 1))
		counters := run(200, "small")
		requireValue(t, "first", ask(t, server, snapshotRequest(first, key)))
		requireStatus(t, txn.StatusRefused, txn.TooOld, ask(t, server, onePhaseRequest(slow)))
		require.EqualValues(t, 120_000, counters["history_milliseconds"]-counters["extra_history_milliseconds"])
		require.NotZero(t, counters["extra_history_bytes"])

		large := string(make([]byte, 100<<10))
		run(9, large)
		counters = run(3, "small")
		requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, snapshotRequest(first, key)))
		require.Zero(t, counters["history_shortened"], "only extra history is gone")
		require.EqualValues(t, 1, run(10, large)["history_shortened"])

		counters = run(200, "small")
		require.Zero(t, counters["history_shortened"])
		refusal := requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, snapshotRequest(first, key)))
		require.InDelta(t, 200_000, refusal.GetLimit(), 5000)
	})
}

func TestExtraHistoryEndsAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ExtraHistory = true
			o.AdvanceInterval = time.Minute
			o.scanInterval = time.Hour
			o.reportInterval = time.Hour
		})
		defer c.close()
		server, s, key := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		first := s.put(t, c, 1, key, "first")
		s.put(t, c, 1, key, "second")
		pass(24*time.Hour - time.Minute)
		requireValue(t, "first", ask(t, server, snapshotRequest(first, key)))
		pass(3 * time.Minute)
		requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, server, snapshotRequest(first, key)))
		require.Equal(t, 1, sizesOf(server).Versions)
	})
}

func TestALargeExtraHistoryGivesWayInQuickSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.ExtraHistory = true
			o.ExtraHistoryBytesMax = func() int64 { return math.MaxInt64 }
			o.MemoryMax = 1 << 30
			o.MayRest = func() bool { return true }
		})
		defer c.close()
		server, s, keys := c.shards[1].primary(), &sequence{}, make([]string, 1000)
		for i := range keys {
			keys[i] = fmt.Sprintf("%04d", i)
		}
		for range 100 {
			request := onePhaseRequest(s.transaction(c.newTimestamp(), []txn.ShardID{1}, "v", keys...))
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, request))
		}
		pass(3 * time.Minute)
		versions := sizesOf(server).Versions
		require.Equal(t, 100_000, versions)

		server.SetMemoryMax(1 << 20)
		for range 1500 {
			pass(time.Millisecond)
			left := sizesOf(server).Versions
			require.Less(t, versions-left, 35_000)
			versions = left
		}
		require.Len(t, keys, versions)
		require.False(t, inStep(server, server.isHistoryShortened))
	})
}
