package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/lineage/era"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// force elects the first member in the view of a forced group.
func (g *group) force() {
	g.mu.Lock()
	g.view = replication.ViewNumber(era.ForcedView(uint64(g.view))) - 1
	g.mu.Unlock()
	g.elect(g.members[0])
}

// requireNoStaleRead checks that no replica of shard 1 serves a timestamp by itself.
func requireNoStaleRead(t *testing.T, c *cluster, ts txn.Timestamp) {
	t.Helper()
	request := snapshotRequest(ts, c.key(1, 9))
	request.GetSnapshot().Anywhere = true
	for _, server := range c.shards[1].servers {
		require.NotNil(t, ask(t, server, request).GetError())
	}
}

// requireReset checks that shard 1 refuses the readers of a timestamp, and serves new ones.
func requireReset(t *testing.T, c *cluster, ts txn.Timestamp) {
	t.Helper()
	primary := c.shards[1].primary()
	requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, primary, snapshotRequest(ts, c.key(1, 9))))
	requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, ask(t, primary, watchRequest(ts, 0)))
	requireNoStaleRead(t, c, ts)
	requireAbsent(t, ask(t, primary, snapshotRequest(c.newTimestamp(), c.key(1, 9))))
}

func requireSnapshotSurvivesFailover(t *testing.T, c *cluster) {
	t.Helper()
	ts := c.newTimestamp()
	g := c.shards[1].group
	g.elect(g.members[2])
	requireAbsent(t, ask(t, c.shards[1].primary(), snapshotRequest(ts, c.key(1, 9))))
}

// The first primary after a force fails when it has logged nothing, its term, or also the version horizon.
func TestResetSurvivesAFailoverAtEachStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		g := c.shards[1].group
		for logged := range 3 {
			earlier := c.newTimestamp()
			g.members[0].hold(true, false)
			g.force()
			for range logged {
				require.Nil(t, termOf(c.shards[1].primary()))
				g.members[0].round()
				synctest.Wait()
				requireNoStaleRead(t, c, earlier)
			}
			g.elect(g.members[1])
			g.members[0].lose()
			requireReset(t, c, earlier)
			requireSnapshotSurvivesFailover(t, c)
		}
	})
}

// Two forced shards have a prepared transaction, which they cannot decide until they reach each other.
func TestResetWithAPreparedTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		c.setLose(func(txn.ShardID, *pb.Request) bool { return true })
		undecided := prepared(t, c, &sequence{}, 0)
		earlier := c.newTimestamp()
		g := c.shards[1].group
		g.force()
		c.shards[2].group.force()
		requireReset(t, c, earlier)
		refusal := ask(t, c.shards[1].primary(), watchRequest(earlier, 0)).GetError()
		require.Contains(t, refusal.GetLimitName(), "shard 1 was forced")
		pass(5 * time.Second)
		g.elect(g.members[1])
		require.True(t, isPreparedAt(c.shards[1].primary(), undecided.Attempt))
		requireReset(t, c, earlier)

		c.setLose(nil)
		pass(15 * time.Second)
		requireValue(t, "new", ask(t, c.shards[1].primary(), snapshotRequest(c.newTimestamp(), c.key(1, 0))))
		requireSnapshotSurvivesFailover(t, c)
		requireReset(t, c, earlier)
	})
}

// failOverToAnOlderRelease logs the term of a primary that knows nothing of eras, as soon as a forced shard serves.
func failOverToAnOlderRelease(t *testing.T, c *cluster) (wrong string) {
	earlier := c.newTimestamp()
	g := c.shards[1].group
	g.force()
	first := termOf(c.shards[1].primary())
	next := history.BeginTerm{Number: first.number + 1, View: uint64(first.view), Floor: c.newTimestamp(), ID: 1}
	encoded, err := encodeOperation(beginTermOperation(next))
	require.NoError(t, err)
	g.append(nil, encoded, func(replication.Result) {})
	g.elect(g.members[1])
	if ask(t, c.shards[1].primary(), snapshotRequest(earlier, c.key(1, 0))).GetError() == nil {
		return "a snapshot continued across a force"
	}
	return ""
}
