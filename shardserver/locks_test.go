package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// lock asks for the exclusive lock and the value of the run's key, under wait-die.
func (r *run) lock() *pending {
	return r.send(&pb.Request{Body: &pb.Request_Lock{Lock: &pb.LockRequest{
		Claim: r.claim, Start: r.claim, Wait: true, Exclusive: byteOIDs([]string{r.oid}), Reads: 1,
	}}})
}

func (r *run) unlock() *pending {
	return r.send(&pb.Request{Body: &pb.Request_Lock{Lock: &pb.LockRequest{Claim: r.claim}}})
}

// withLock runs a scenario in which the younger of two runs holds a lock, and checks that no lock outlives it.
func withLock(t *testing.T, play func(t *testing.T, c *cluster, older, holder *run)) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 2)
		runs[0].priority, runs[1].priority, runs[1].caller.Session = 0, 0, 7
		runs[1].got(runs[1].lock().await(t).GetRead())
		play(t, c, runs[0], runs[1])
		pass(timeouts.ReservationMax)
		for _, server := range c.shards[1].servers {
			require.Zero(t, inStep(server, func() int { return len(server.locks.holders) }))
		}
	})
}

func TestWaitDie(t *testing.T) {
	withLock(t, func(t *testing.T, _ *cluster, older, holder *run) {
		younger := *older
		younger.claim = 3
		require.Equal(t, holder.oid, string(younger.lock().await(t).GetHotKey()))
		require.True(t, older.lock().await(t).GetBlocked())
		waiting := older.lock()
		require.False(t, waiting.done())
		holder.mustCommit(t, "a")
		requireValue(t, "0a", waiting.await(t))
	})
}

func TestLocksEnd(t *testing.T) {
	for name, end := range map[string]func(*Server, *run){
		"release": func(_ *Server, holder *run) { holder.unlock() },
		"stream":  func(s *Server, holder *run) { s.EndSession(holder.caller.Session) },
		"term":    func(s *Server, _ *run) { s.loop.Step(func() { s.endTerm(s.term) }) },
		"timeout": func(*Server, *run) { pass(timeouts.ReservationMax) },
	} {
		t.Run(name, func(t *testing.T) {
			withLock(t, func(t *testing.T, c *cluster, older, holder *run) {
				c.shards[1].primary().EndSession(holder.caller.Session + 1)
				require.True(t, older.lock().await(t).GetBlocked())
				older.unlock()
				end(c.shards[1].primary(), holder)
				pass(time.Millisecond)
				requireValue(t, "0", older.lock().await(t))
			})
		})
	}
}

// A cancelled call releases its locks while its commit is in progress.
func TestLocksLastUntilTheDecision(t *testing.T) {
	t.Run("one shard", func(t *testing.T) {
		withLock(t, func(t *testing.T, c *cluster, older, holder *run) {
			primary := c.shards[1].group.members[0]
			primary.hold(true, false)
			holder.commit("a")
			holder.unlock().await(t)
			waiting := older.lock()
			require.False(t, waiting.done())
			primary.release()
			requireValue(t, "0a", waiting.await(t))
		})
	})
	t.Run("two shards", func(t *testing.T) {
		withLock(t, func(t *testing.T, _ *cluster, older, holder *run) {
			prepare, attempt := holder.prepare("a")
			holder.unlock().await(t)
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
			waiting := older.lock()
			require.False(t, waiting.done())
			holder.send(commitRequest(attempt))
			requireValue(t, "0a", waiting.await(t))
		})
	})
}

// handOverLock releases a lock between the two halves of its holder's commit, and reports a stale read of the next
// holder.
func handOverLock(t *testing.T, c *cluster, beginCommit func(holder *run) (finish func())) string {
	runs := newRuns(t, c, 2)
	next, holder := runs[0], runs[1]
	next.priority, holder.priority = 0, 0
	holder.got(holder.lock().await(t).GetRead())
	waiting, finish := next.lock(), beginCommit(holder)
	holder.unlock().await(t)
	finish()
	if value := string(requireOne(t, waiting.await(t)).GetValue()); value != "0a" {
		return "the next holder has read " + value
	}
	return ""
}

// unlockDuringACommit releases the lock while the commit waits for its timestamp.
func unlockDuringACommit(t *testing.T, c *cluster) string {
	return handOverLock(t, c, func(holder *run) func() {
		c.timestampDelay.Store(int64(10 * time.Millisecond))
		holder.send(&pb.Request{Body: &pb.Request_CommitNow{CommitNow: holder.request("a").GetCommitOnePhase()}})
		return func() { pass(30 * time.Millisecond) }
	})
}

func unlockBeforeTheDecision(t *testing.T, c *cluster) string {
	return handOverLock(t, c, func(holder *run) func() {
		prepare, attempt := holder.prepare("a")
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
		return func() { holder.send(commitRequest(attempt)) }
	})
}

func TestOtherModesIgnoreLocks(t *testing.T) {
	withLock(t, func(t *testing.T, c *cluster, other, holder *run) {
		other.priority = c.newTimestamp()
		other.mustRead(t)
		other.mustCommit(t, "a")
		requireStatus(t, txn.StatusRefused, txn.StaleRead, holder.commit("b").await(t))
		require.True(t, inStep(c.shards[1].primary(), c.shards[1].primary().queues.Empty))
	})
}

func TestBadLockRequests(t *testing.T) {
	withLock(t, func(t *testing.T, c *cluster, r, _ *run) {
		own, foreign := byteOIDs([]string{c.key(1, 1)}), byteOIDs([]string{c.key(2, 0)})
		send := func(lock *pb.LockRequest) *pb.Response {
			return r.send(&pb.Request{Body: &pb.Request_Lock{Lock: lock}}).await(t)
		}
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, send(&pb.LockRequest{Shared: own}))
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, send(&pb.LockRequest{Claim: 1, Shared: own, Reads: 2}))
		requireCode(t, pb.Code_CODE_WRONG_SHARD, send(&pb.LockRequest{Claim: 1, Shared: foreign}))
		r.caller.ReadOnly = true
		requireCode(t, pb.Code_CODE_DENIED, send(&pb.LockRequest{Claim: 1, Shared: own}))
	})
}
