package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// lagModel logs a mark every markPause, as a primary does for a busy watch.
type lagModel struct {
	markLag
	now, mark time.Time
}

func (m *lagModel) pass(d time.Duration) {
	for end := m.now.Add(d); m.now.Before(end); {
		m.now = m.now.Add(min(markPause, end.Sub(m.now)))
		if mark := m.now.Add(-m.distance(m.now)); mark.After(m.mark) {
			m.mark = mark
		}
	}
}

// attempt sends a transaction that takes some time to arrive, and reports whether it is admitted.
func (m *lagModel) attempt(takes time.Duration) bool {
	m.pass(time.Millisecond)
	stamp := m.now
	m.pass(takes)
	admitted := stamp.After(m.mark)
	m.observe(m.now, takes, !admitted)
	return admitted
}

// TestMarkLagAdmitsTheThirdAttempt, however slow the link is, and then every later commit. Afterwards the marks get close again.
func TestMarkLagAdmitsTheThirdAttempt(t *testing.T) {
	for takes := 40 * time.Millisecond; takes < time.Minute; takes += takes / 2 {
		m := &lagModel{now: time.Unix(1000, 0)}
		require.False(t, m.attempt(takes), "%v", takes)
		require.Equal(t, markBehind, m.distance(m.now), "one late transaction delays no watch")
		m.attempt(takes)
		for range 10 {
			require.True(t, m.attempt(takes), "%v", takes)
		}
		m.pass(15*time.Second + 6*takes)
		require.Equal(t, markBehind, m.distance(m.now), "%v", takes)
	}
}

// TestMarkLagIgnoresAPausedClient, all of whose transactions arrive late at once.
func TestMarkLagIgnoresAPausedClient(t *testing.T) {
	m := &lagModel{now: time.Unix(1000, 0)}
	for range 100 {
		m.pass(time.Millisecond)
		m.observe(m.now, 30*time.Second, true)
	}
	require.Equal(t, markBehind, m.distance(m.now))
}

// TestMarksWaitForASlowUndatedCommit: its shard-assigned timestamp is new, but the one that it came with is too old for a close mark.
func TestMarksWaitForASlowUndatedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) { newest(o); o.PeriodicMarks = true })
		defer c.close()
		server, s := c.shards[1].primary(), &sequence{}
		for _, want := range []pb.Status{pb.Status_STATUS_REFUSED, pb.Status_STATUS_COMMITTED} {
			request := onePhaseRequest(s.transaction(c.stamp(), []txn.ShardID{1}, "slow", "x"))
			pass(9 * time.Second)
			response := ask(t, server, &pb.Request{Body: &pb.Request_CommitNow{CommitNow: request.GetCommitOnePhase()}})
			require.Equal(t, want, response.GetVerdict().GetStatus())
		}
	})
}

// TestPeriodicMarks: an idle shard logs one operation a second, and its backups can always answer a read as of 1.6 seconds ago.
func TestPeriodicMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, func(o *Options) { newest(o); o.PeriodicMarks = true })
		defer c.close()
		(&sequence{}).put(t, c, 1, "a", "1")
		pass(3 * time.Minute)
		member := c.shards[1].group.members[0]
		before := member.submissions()
		for range 100 {
			pass(100 * time.Millisecond)
			requireValue(t, "1", ask(t, c.shards[1].servers[1], anywhere(c.stamp().Before(1600), "a")))
		}
		require.InDelta(t, 10, member.submissions()-before, 2)
	})
}

// TestEstimatedTimestampIsReadOnlyWhenResolved, also at the primary: it may not have been issued.
func TestEstimatedTimestampIsReadOnlyWhenResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		(&sequence{}).put(t, c, 1, "a", "1")
		server, ts := c.shards[1].primary(), c.stamp()
		read := anywhere(ts, "a")
		read.GetSnapshot().Estimated = true
		scan := &pb.Request{Body: &pb.Request_Scan{Scan: &pb.ScanRequest{Timestamp: uint64(ts), Anywhere: true, Estimated: true}}}
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, read))
		requireCode(t, pb.Code_CODE_UNAVAILABLE, ask(t, server, scan))
		pass(100 * time.Millisecond)
		requireValue(t, "1", ask(t, server, read))
		require.Len(t, ask(t, server, scan).GetScan().GetOids(), 1)
	})
}
