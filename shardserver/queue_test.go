package shardserver

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Reads of a recently written key are served one at a time, by age and not by arrival, each with a commit timestamp.
func TestReadsAreServedByAge(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 4)
		require.True(t, runs[0].mustRead(t).GetReserved())
		reads := []*pending{3: runs[3].read(), 1: runs[1].read(), 2: runs[2].read()}
		for i, letter := range []string{"a", "b", "c"} {
			require.False(t, reads[i+1].done())
			runs[i].mustCommit(t, letter)
			runs[i+1].got(reads[i+1].await(t).GetRead())
			require.Greater(t, runs[i+1].ts, txn.Timestamp(runs[i+1].value.GetVersion()))
		}
		require.Equal(t, "0abc", string(runs[3].value.GetValue()))
	})
}

// A read's turn begins when its predecessor is admitted, and ends if that aborts before the read has its timestamp.
func TestReadYieldsToAPredecessorThatAborts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const delay = 10 * time.Millisecond
		runs := newRuns(t, c, 2)
		runs[0].mustRead(t)
		read := runs[1].read()
		require.False(t, read.done())
		c.timestampDelay.Store(int64(delay))
		prepare, attempt := runs[0].prepare("a")
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
		require.False(t, read.done(), "the read waits for a timestamp")

		runs[0].send(abortRequest(attempt)).await(t)
		pass(2 * delay)
		require.False(t, read.done(), "the retry would make its value stale")

		c.timestampDelay.Store(0)
		runs[0].mustRead(t)
		runs[0].mustCommit(t, "a")
		runs[1].got(read.await(t).GetRead())
		require.Equal(t, "0a", string(runs[1].value.GetValue()))
		runs[1].mustCommit(t, "b")
	})
}

func TestColdKeysAreNotReserved(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 2)
		pass(2 * recentWrite)
		runs[0].s.put(t, c, 1, c.key(1, 1), "")
		require.False(t, runs[0].mustRead(t).GetReserved())
		require.False(t, runs[1].mustRead(t).GetReserved())

		runs[0].mustCommit(t, "a")
		rejection := runs[1].commit("b").await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, rejection)
		require.True(t, rejection.GetReserved())
		runs[1].got(rejection.GetNewest())
		require.Equal(t, "0a", string(runs[1].value.GetValue()))
		runs[1].mustCommit(t, "b")
	})
}

func TestRejectionOmitsLargeValues(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, large := newRuns(t, c, 1)[0], c.key(1, 1)
		r.s.put(t, c, 1, large, string(make([]byte, newestBytesMax)))
		r.mustRead(t)
		stale := r.transaction("a", 1)
		stale.Reads = append(stale.Reads, txn.ReadEntry{OID: large, Shard: 1, Printed: true})
		slices.SortFunc(stale.Reads, func(a, b txn.ReadEntry) int { return strings.Compare(a.OID, b.OID) })
		request := onePhaseRequest(stale)
		request.GetCommitOnePhase().Claim = r.claim

		rejection := r.send(request).await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, rejection)
		require.True(t, rejection.GetReserved())
		require.Nil(t, rejection.GetNewest())
	})
}

// rejectWithAKeyOfAnotherShard sends a commit by an outdated map, which waits for an older reader until it is rejected.
func rejectWithAKeyOfAnotherShard(t *testing.T, c *cluster) (wrong string) {
	runs, moved := newRuns(t, c, 3), c.key(2, 0)
	reader, earlier, writer := runs[0], runs[1], runs[2]
	reader.timeout = timeouts.ReservationMax
	reader.mustOnlyRead(t)
	earlier.value, writer.value = reader.value, reader.value

	// A retry that writes another key keeps later retries from waiting for the readers of this one.
	requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, earlier.commit("a").await(t))
	retry := earlier.transaction("a", 1)
	retry.Writes[0].OID = c.key(1, 1)
	request := onePhaseRequest(retry)
	request.GetCommitOnePhase().Claim = earlier.claim
	requireStatus(t, txn.StatusCommitted, txn.ReasonNone, earlier.send(request).await(t))

	writer.s.put(t, c, 2, moved, "present")
	commit := writer.transaction("a", 1)
	commit.Reads = append(commit.Reads, txn.ReadEntry{OID: moved, Shard: 1, Printed: true})
	slices.SortFunc(commit.Reads, func(a, b txn.ReadEntry) int { return strings.Compare(a.OID, b.OID) })
	request = onePhaseRequest(commit)
	request.GetCommitOnePhase().Claim, request.HoldUntil = writer.claim, 1

	rejection := writer.send(request).await(t)
	requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, rejection)
	if newest := rejection.GetNewest(); newest != nil {
		return fmt.Sprintf("the rejection has a value for a key of another shard: %v", newest)
	}
	return ""
}

// An older transaction does not wait for a younger one. The younger one's commit waits for a reader, or is
// rejected if it has several shards.
func TestOlderTransactionGoesFirst(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 3)
		runs[2].mustRead(t)
		runs[1].mustRead(t)
		runs[0].mustOnlyRead(t)
		onePhase := runs[1].commit("b")
		prepare, _ := runs[2].prepare("c")
		require.False(t, onePhase.done())
		require.True(t, prepare.done())
		requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, prepare.await(t))
		require.True(t, prepare.await(t).GetReserved())
		retry := runs[2].reserve(pb.ReserveAction_RESERVE_ACTION_WAIT)

		runs[0].mustCommit(t, "a")
		requireStatus(t, txn.StatusRefused, txn.ReadByLater, onePhase.await(t))
		runs[1].got(runs[1].commit("b").await(t).GetNewest())
		require.False(t, retry.done())
		runs[1].mustCommit(t, "b")
		require.False(t, retry.await(t).GetBlocked())
		requireValue(t, "0ab", runs[2].mustRead(t))
	})
}

// The next transaction reads the writes of an admitted prepare, but commits only if that transaction does.
func TestReadOfUndecidedWrite(t *testing.T) {
	for _, commits := range []bool{true, false} {
		withCluster(t, func(t *testing.T, c *cluster) {
			server, runs := c.shards[1].primary(), newRuns(t, c, 2)
			runs[0].mustRead(t)
			read := runs[1].read()
			prepare, attempt := runs[0].prepare("a")
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, prepare.await(t))
			requireValue(t, "0a", read.await(t))
			runs[1].got(read.await(t).GetRead())
			commit := runs[1].commit("b")
			require.False(t, commit.done())
			if commits {
				ask(t, server, commitRequest(attempt))
				requireStatus(t, txn.StatusCommitted, txn.ReasonNone, commit.await(t))
				return
			}
			ask(t, server, abortRequest(attempt))
			requireStatus(t, txn.StatusRefused, txn.StaleRead, commit.await(t))
			read = runs[1].read()
			require.False(t, read.done(), "the aborted transaction is first again")
			requireValue(t, "0", runs[0].mustRead(t))
			runs[0].reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE)
			requireValue(t, "0", read.await(t))
		})
	}
}

// A blocked read returns in time for its clerk to renew its reservations, and keeps its position.
func TestBlockedReadKeepsItsPosition(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 3)
		runs[0].timeout = time.Second
		runs[0].mustRead(t)
		first, second := runs[1].read(), runs[2].read()
		pass(timeouts.Blocked)
		require.True(t, first.done() && first.await(t).GetBlocked() && second.await(t).GetBlocked())
		second = runs[2].read()
		runs[0].mustCommit(t, "a")
		require.False(t, second.done())
		requireValue(t, "0a", runs[1].mustRead(t))
	})
}

// waitUntilServed repeats a read while it is blocked, and returns how long that took.
func waitUntilServed(t *testing.T, r *run, meanwhile func()) time.Duration {
	t.Helper()
	began := time.Now()
	for r.read().await(t).GetBlocked() {
		meanwhile()
	}
	return time.Since(began)
}

func TestReservationEnds(t *testing.T) {
	renew := func(r *run) { r.reserve(pb.ReserveAction_RESERVE_ACTION_RENEW) }
	for name, c := range map[string]struct {
		timeout   time.Duration
		meanwhile func(holder *run)
		lasts     time.Duration
	}{
		"default timeout":  {0, func(*run) {}, timeouts.ReservationMin},
		"longer timeout":   {time.Second, func(*run) {}, timeouts.ReservationMin + time.Second},
		"longest timeout":  {time.Hour, func(*run) {}, timeouts.ReservationMax},
		"renewed always":   {0, renew, timeouts.PriorityWindow},
		"released":         {time.Second, func(r *run) { r.reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE) }, timeouts.Blocked},
		"stream ended":     {time.Second, func(r *run) { r.c.shards[1].primary().EndSession(r.caller.Session) }, timeouts.Blocked},
		"priority changed": {time.Second, func(r *run) { r.priority = r.c.newTimestamp(); renew(r) }, timeouts.Blocked},
		"released by another stream": {time.Second, func(r *run) {
			(&run{c: r.c, claim: r.claim, priority: r.priority}).reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE)
		}, timeouts.ReservationMin + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, cluster *cluster) {
				runs := newRuns(t, cluster, 2)
				runs[0].timeout, runs[0].caller.Session = c.timeout, 7
				runs[0].mustRead(t)
				require.InDelta(t, c.lasts, waitUntilServed(t, runs[1], func() { c.meanwhile(runs[0]) }), float64(5*time.Millisecond))
			})
		})
	}
}

// Another shard rejects the transaction, and its call ends, while this one still waits for the coordinator.
func TestOvertakenPrepareLeavesNoReservation(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 2)
		confirmed := make(chan struct{})
		c.mu.Lock()
		c.refresh = confirmed
		unconfirmed := c.allocate()
		c.mu.Unlock()
		ended := runs[0].s.transaction(unconfirmed, []txn.ShardID{1, 2}, "1", runs[0].oid)
		ended.Ranges = []txn.RangeEntry{{Range: txn.Prefix("empty/")}}
		request := prepareRequest(ended)
		request.GetPrepareTxn().Claim = runs[0].claim
		prepare := runs[0].send(request)
		abort := runs[0].send(abortRequest(ended.Attempt))
		runs[0].reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE).await(t)
		require.False(t, prepare.done())
		close(confirmed)
		pass(20 * time.Millisecond)
		require.True(t, prepare.done() && abort.done())
		runs[1].mustRead(t)
		runs[1].mustCommit(t, "b")
	})
}

// A transaction with an absurd priority is ordered by the timestamp of its first attempt.
func TestImplausiblePriorityIsIgnored(t *testing.T) {
	for _, wrong := range []func(now txn.Timestamp) txn.Timestamp{
		func(txn.Timestamp) txn.Timestamp { return 1 },
		func(now txn.Timestamp) txn.Timestamp { return now.Before(31_000) },
		func(now txn.Timestamp) txn.Timestamp { return now + txn.TimestampAt(31_000) },
		func(txn.Timestamp) txn.Timestamp { return math.MaxUint64 },
	} {
		withCluster(t, func(t *testing.T, c *cluster) {
			runs := newRuns(t, c, 3)
			before, faulty, after := runs[0], runs[1], runs[2]
			faulty.priority = wrong(faulty.priority)
			before.mustRead(t)
			require.False(t, faulty.mustRead(t).GetReserved())
			requireStatus(t, txn.StatusRefused, txn.ConflictWithPrepared, faulty.commit("b").await(t))
			after.priority = c.newTimestamp()
			second, third := faulty.read(), after.read()
			before.mustCommit(t, "a")
			faulty.got(second.await(t).GetRead())
			require.False(t, third.done())
			faulty.mustCommit(t, "b")
			requireValue(t, "0ab", third.await(t))
		})
	}
}

func TestReadOnlyUserReservesNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 3)
		reader := runs[0]
		reader.caller = service.Caller{User: "reader", ReadOnly: true}
		require.False(t, reader.mustRead(t).GetReserved())
		runs[1].mustRead(t)
		runs[1].mustCommit(t, "a")
		for _, claim := range []uint64{0, reader.claim} {
			stale := reader.transaction("", 1)
			stale.Writes = nil
			request := onePhaseRequest(stale)
			request.GetCommitOnePhase().Claim = claim
			rejection := reader.send(request).await(t)
			requireStatus(t, txn.StatusRefused, txn.StaleRead, rejection)
			require.False(t, rejection.GetReserved())
			require.True(t, inStep(c.shards[1].primary(), c.shards[1].primary().queues.Empty))
		}
	})
}

func TestOnlyAWriterMayAnnounceASlowCommit(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server := c.shards[1].primary()
		announce := &pb.ReserveRequest{Claim: 1, Action: pb.ReserveAction_RESERVE_ACTION_RENEW, TransitMillis: 5000}
		for periods, caller := range []service.Caller{{User: "reader", ReadOnly: true}, {User: "writer"}} {
			(&run{c: c, caller: caller}).send(&pb.Request{Body: &pb.Request_Reserve{Reserve: announce}}).await(t)
			require.Equal(t, periods, inStep(server, func() int { return len(server.resolver.lag.announced) }))
		}
	})
}

// A user at the limit reserves no more keys, and does not affect the reservations of other users.
func TestLimitOfReservationsPerUser(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server, runs := c.shards[1].primary(), newRuns(t, c, 2)
		for i := range 300 {
			request := scanRequest(&pb.ScanRequest{From: []byte("x"), To: []byte("y"), Claim: uint64(100 + i)})
			request.ReserveAll = true
			(&run{c: c, caller: service.Caller{User: "greedy"}, priority: c.newTimestamp()}).send(request).await(t)
		}
		stats := inStep(server, server.queues.Stats)
		require.InDelta(t, 8<<20, stats.Bytes, 32<<10)
		require.NotZero(t, stats.Refused)
		runs[0].caller.User = "other"
		require.True(t, runs[0].mustRead(t).GetReserved())
		require.False(t, runs[1].read().done())
	})
}

// After a snapshot has caused a writer's rejection, later snapshots and scans wait for its next attempt, but not for long.
func TestSnapshotsYieldToOvertakenWriter(t *testing.T) {
	for _, retries := range []bool{true, false} {
		withCluster(t, func(t *testing.T, c *cluster) {
			server, writer := c.shards[1].primary(), newRuns(t, c, 1)[0]
			writer.mustRead(t)
			writer.ts = c.newTimestamp()
			ask(t, server, snapshotRequest(c.newTimestamp(), writer.oid))
			requireStatus(t, txn.StatusRefused, txn.ReadByLater, writer.commit("a").await(t))
			writer.ts = c.newTimestamp()
			snapshot := begin(server, snapshotRequest(c.newTimestamp(), writer.oid), time.Time{})
			scan := begin(server, scanRequest(&pb.ScanRequest{Timestamp: uint64(c.newTimestamp())}), time.Time{})
			require.False(t, snapshot.done() || scan.done())
			want := "0"
			if retries {
				writer.mustCommit(t, "a")
				want = "0a"
			}
			pass(timeouts.Blocked)
			require.True(t, snapshot.done() && scan.done())
			requireValue(t, want, snapshot.await(t))
			require.Equal(t, want, string(entriesOf(t, scan.await(t))[0].Value))
		})
	}
}

// A read for a span does not wait for an overtaken writer, so its span must end below the writer's next attempt.
func TestSpanDoesNotOvertakeAWriterAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server, writer := c.shards[1].primary(), newRuns(t, c, 1)[0]
		writer.mustRead(t)
		writer.ts = c.newTimestamp()
		ask(t, server, snapshotRequest(c.newTimestamp(), writer.oid))
		requireStatus(t, txn.StatusRefused, txn.ReadByLater, writer.commit("a").await(t))
		writer.ts = c.newTimestamp()
		later, unrelated := c.newTimestamp(), c.key(1, 1)
		ask(t, server, snapshotRequest(later, unrelated))
		spanEnd := func(oid string) txn.Timestamp {
			request := readRequest(pb.ReadMode_READ_MODE_UPDATE, oid)
			request.HoldUntil = uint64(later)
			return txn.Timestamp(ask(t, server, request).GetRead().GetSpanEnd())
		}
		require.Equal(t, later, spanEnd(unrelated))
		end := spanEnd(writer.oid)
		require.NotZero(t, end)
		require.Less(t, end, writer.ts)
		writer.mustCommit(t, "a")
	})
}

// An older clerk asks for no timeout, so the shard extends it with each conflict, even if the previous one has expired.
func TestSlowFunctionOfOlderClerk(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		slow := contenders(t, c, 1)[0]
		for runs := 1; ; runs++ {
			pass(700 * time.Millisecond)
			other := &run{c: c, s: slow.s, oid: slow.oid, claim: uint64(100 + runs), priority: c.newTimestamp()}
			if read := other.read(); read.done() {
				other.got(read.await(t).GetRead())
				other.mustCommit(t, "-")
			}
			response := slow.commit("a").await(t)
			if response.GetVerdict().GetStatus() == pb.Status_STATUS_COMMITTED {
				return
			}
			require.Less(t, runs, 3)
			slow.got(response.GetNewest())
		}
	})
}

// A client without claims gets a short reservation and a head start, since it backs off and may never retry.
func TestClientWithoutClaims(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 3)
		runs[1].claim, runs[2].priority = 0, c.newTimestamp()
		runs[0].mustCommit(t, "a")
		rejection := runs[1].commit("b").await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, rejection)
		require.True(t, rejection.GetNewest() == nil && !rejection.GetReserved())
		read := runs[2].read()
		require.False(t, read.done())
		pass(anonymousTimeout)
		require.True(t, read.done())
	})
}

// Queued requests are redirected to the new primary.
func TestReservationsEndWithTheTerm(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 3)
		runs[1].mustRead(t)
		runs[0].mustOnlyRead(t)
		commit, read := runs[1].commit("b"), runs[2].read()
		require.False(t, commit.done() || read.done())
		group := c.shards[1].group
		group.elect(group.members[1])
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, commit.await(t))
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, read.await(t))
	})
}

// Each commit which shows that the readers of a key do not write it lets one more of them run at once.
func TestReadersDoNotWaitForEachOther(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 6)
		runs[0].mustRead(t)
		reads := []*pending{runs[1].read(), runs[2].read(), runs[3].read(), runs[4].read(), runs[5].read()}
		for i, run := range runs[:2] {
			run.mustRead(t)
			reader := run.transaction("", 1)
			reader.Writes[0].OID = c.key(1, 1)
			request := onePhaseRequest(reader)
			request.GetCommitOnePhase().Claim = run.claim
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, run.send(request).await(t))
			for j, read := range reads {
				require.Equal(t, j < 2*(i+1), read.done(), "read %d after commit %d", j, i)
			}
		}
	})
}

func TestMalformedRequestsInQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := newRuns(t, c, 1)
		runs[0].mustRead(t)
		requireCode(t, pb.Code_CODE_INVALID_ARGUMENT, runs[0].reserve(17).await(t))
		twice := onePhaseRequest(runs[0].s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", runs[0].oid, runs[0].oid))
		twice.GetCommitOnePhase().Claim = runs[0].claim
		response := runs[0].send(twice).await(t)
		require.True(t, response.GetError() != nil || response.GetVerdict().GetStatus() == pb.Status_STATUS_REFUSED, "%v", response)
	})
}

// commitWithEarlyTimestamp leaves a timestamp in the pool, commits another transaction, and then queues a read.
func commitWithEarlyTimestamp(t *testing.T, c *cluster) (wrong string) {
	server, runs := c.shards[1].primary(), newRuns(t, c, 2)
	runs[0].mustRead(t)
	server.loop.Step(server.timestamps.prefetch)
	pass(time.Millisecond)
	finished := runs[0].s.put(t, c, 1, c.key(1, 1), "before the function began")
	server.loop.Step(func() { server.timestamps.prefetches = prefetchesMax }) // so the read cannot replace the block
	read := runs[1].read()
	require.False(t, read.done())
	runs[0].reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE)
	runs[1].got(read.await(t).GetRead())
	ts := runs[1].ts
	runs[1].mustCommit(t, "a")
	if ts < finished {
		return fmt.Sprintf("a transaction committed at %d, but began after one that committed at %d", ts, finished)
	}
	return ""
}

// However a request that waits for an in-doubt transaction ends, it no longer blocks the queue afterwards.
func TestFinishedRequestLeavesQueue(t *testing.T) {
	for _, waits := range []int{1, 100} { // the wait budget is exhausted; the deadline passes
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, func(o *Options) { o.terminateEarlyAfter, o.InDoubtAge, o.waitsMax = -1, time.Hour, waits })
			defer c.close()
			server, runs := c.shards[1].primary(), contenders(t, c, 3)
			doubt := prepared(t, c, runs[0].s, 0)
			soon := func() time.Time { return time.Now().Add(5 * time.Millisecond) }
			other := begin(server, readRequest(latestMode, runs[0].oid), soon())
			refused := []*pending{begin(server, runs[0].request("a"), soon()), begin(server, runs[1].request("b"), soon())}
			read := readRequest(pb.ReadMode_READ_MODE_UPDATE, runs[0].oid)
			read.GetRead().Claim = 7
			refused = append(refused, begin(server, read, soon()))
			for _, p := range append(refused, other) {
				require.NotEqual(t, pb.Status_STATUS_COMMITTED, p.await(t).GetVerdict().GetStatus())
			}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(doubt.Attempt)))
			pass(2 * time.Second)
			require.Zero(t, inStep(server, func() int { return server.queues.Stats().Queues }))
		})
	}
}

// The cost of resuming queued transactions is linear in their size, not quadratic.
func TestQueueCostIsLinearInTransactionSize(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server, s := c.shards[1].primary(), &sequence{}
		oids := make([]string, txn.KeysMax)
		for i := range oids {
			oids[i] = fmt.Sprintf("many-%05d", i)
		}
		oids = slices.DeleteFunc(oids, func(oid string) bool { return !server.state.Owns(oid) })
		used := processorTime(t)
		var all []*pending
		for i := range 6 {
			large := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", oids...)
			if i == 0 { // it is refused, and claims them all
				large.Reads = []txn.ReadEntry{{OID: oids[0], Version: 1, Shard: 1}}
			}
			request := onePhaseRequest(large)
			request.GetCommitOnePhase().Claim = uint64(i + 1)
			all = append(all, begin(server, request, time.Time{}))
		}
		for _, p := range all {
			require.NotNil(t, p.await(t).GetVerdict())
		}
		used = processorTime(t) - used
		require.Less(t, used, 3*time.Second)
	})
}

func processorTime(t *testing.T) time.Duration {
	var usage unix.Rusage
	require.NoError(t, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano())
}

// A request whose time to wait has ended leaves the queue without another request of its clerk.
func TestOverdueRequestLosesItsReservation(t *testing.T) {
	const limit = 20 * time.Millisecond
	for name, wait := range map[string]func(r *run) *pb.Request{
		"read": func(r *run) *pb.Request {
			request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
			request.GetRead().Claim = r.claim
			return request
		},
		"reserve": func(r *run) *pb.Request {
			r.read()
			reserve := &pb.ReserveRequest{Claim: r.claim, Action: pb.ReserveAction_RESERVE_ACTION_WAIT}
			pass(timeouts.Blocked)
			return &pb.Request{Body: &pb.Request_Reserve{Reserve: reserve}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				runs := newRuns(t, c, 3)
				holder, overdue, next := runs[0], runs[1], runs[2]
				holder.mustRead(t)
				request := wait(overdue)
				request.QueueMillis = wire.QueueMillis(limit)
				began := time.Now()
				response := overdue.send(request).await(t)
				require.InDelta(t, limit, time.Since(began), float64(time.Millisecond))
				require.Equal(t, overdue.oid, string(response.GetHotKey()))
				require.False(t, response.GetReserved() || response.GetBlocked())

				holder.mustCommit(t, "a")
				began = time.Now()
				next.mustRead(t)
				require.Less(t, time.Since(began), limit)
			})
		})
	}
}

// idleBehindAnOverdueWaiter frees a key just after the wait of a distant clerk has ended.
func idleBehindAnOverdueWaiter(t *testing.T, c *cluster) (wrong string) {
	const roundTrip, limit = 20 * time.Millisecond, timeouts.Blocked + 2*time.Millisecond
	runs, end := newRuns(t, c, 3), time.Now().Add(limit)
	holder, waiter, next := runs[0], runs[1], runs[2]
	holder.mustRead(t)
	for time.Now().Before(end) {
		request := readRequest(pb.ReadMode_READ_MODE_UPDATE, waiter.oid)
		request.GetRead().Claim, request.QueueMillis = waiter.claim, wire.QueueMillis(time.Until(end))
		if !waiter.send(request).await(t).GetBlocked() {
			break
		}
		time.Sleep(min(roundTrip, time.Until(end)))
	}
	holder.mustCommit(t, "a")
	began := time.Now()
	if next.read().await(t); time.Since(began) > roundTrip/2 {
		return "the key is reserved for a call whose wait has ended"
	}
	return ""
}
