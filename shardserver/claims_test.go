package shardserver

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// run is one run of a function that adds a letter to a key of shard 1, with a claim.
type run struct {
	c     *cluster
	s     *sequence
	oid   string
	claim uint64
	value *pb.Value
	at    uint64
	ts    txn.Timestamp // from the shard, or 0
	until time.Time     // the deadline of its reads, or 0
}

func (r *run) read(t *testing.T) *pending {
	t.Helper()
	request := readRequest(pb.ReadMode_READ_MODE_UPDATE, r.oid)
	request.GetRead().Claim = r.claim
	return begin(r.c.shards[1].primary(), request, r.until)
}

func (r *run) got(response *pb.ReadResponse) {
	r.value, r.at, r.ts = response.GetValues()[0], response.GetAt(), txn.Timestamp(response.GetTimestamp())
}

func (r *run) commit(letter string) *pending {
	return begin(r.c.shards[1].primary(), r.request(letter), time.Time{})
}

func (r *run) request(letter string) *pb.Request {
	ts := r.ts
	if ts == 0 {
		ts = r.c.newTimestamp()
	}
	t := r.s.transaction(ts, []txn.ShardID{1}, string(r.value.GetValue())+letter, r.oid)
	t.Reads = []txn.ReadEntry{{OID: r.oid, Version: txn.Timestamp(r.value.GetVersion()), At: txn.OpNumber(r.at), Shard: 1}}
	request := onePhaseRequest(t)
	request.GetCommitOnePhase().Claim = r.claim
	return request
}

// contenders returns runs that have all read the key, which has the value "0".
func contenders(t *testing.T, c *cluster, count int) []*run {
	t.Helper()
	s := &sequence{}
	s.put(t, c, 1, c.key(1, 0), "0")
	runs := make([]*run, count)
	for i := range runs {
		runs[i] = &run{c: c, s: s, oid: c.key(1, 0), claim: uint64(i + 1)}
		runs[i].got(runs[i].read(t).await(t).GetRead())
	}
	return runs
}

func withCluster(t *testing.T, play func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, nil)
		defer c.close()
		play(t, c)
		pass(2 * time.Second)
		server := c.shards[1].primary()
		left := inStep(server, func() string {
			return fmt.Sprint(len(server.claims.lines), len(server.claims.owned), server.claims.wanted, server.requestBytes)
		})
		require.Equal(t, "0 0 0 0", left, "queues, claims, keys, request bytes")
	})
}

// A refusal carries the newest value, and the retry precedes the commits of other transactions.
func TestRefusedTransactionIsFirstInQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 3)
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[0].commit("a").await(t))
		refused := runs[1].commit("b").await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, refused)
		require.Equal(t, "0a", string(refused.GetNewest().GetValues()[0].GetValue()))

		waits := runs[2].commit("c")
		require.False(t, waits.done())
		reads := (&run{c: c, oid: runs[0].oid, claim: 9}).read(t)
		require.False(t, reads.done())
		runs[1].got(refused.GetNewest())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[1].commit("b").await(t))
		refused = waits.await(t)
		require.Equal(t, "0ab", string(refused.GetNewest().GetValues()[0].GetValue()))
		require.False(t, reads.done(), "the third one is next")
		runs[2].got(refused.GetNewest())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[2].commit("c").await(t))
		require.Equal(t, "0abc", string(reads.await(t).GetRead().GetValues()[0].GetValue()))
	})
}

// While transactions contend for a key, they get its value one at a time, each with a timestamp for its commit.
func TestReadsOfHotKeyAreQueued(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 5)
		runs[0].commit("a").await(t)
		refused := runs[1].commit("b").await(t)
		var reads []*pending
		for _, next := range runs[2:] {
			reads = append(reads, next.read(t))
		}
		runs[1].got(refused.GetNewest())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[1].commit("b").await(t))
		for i, next := range runs[2:] {
			next.got(reads[i].await(t).GetRead())
			require.Greater(t, next.ts, txn.Timestamp(next.value.GetVersion()))
			if i < 2 {
				require.False(t, reads[i+1].done())
			}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, next.commit(string(rune('c'+i))).await(t))
		}
		requireValue(t, "0abcde", runs[0].read(t).await(t))
	})
}

// A read that times out in the queue does not get the value that another transaction holds, but keeps its position when
// it retries.
func TestTimedOutReadKeepsQueuePosition(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 4)
		runs[0].commit("a").await(t)
		refused := runs[1].commit("b").await(t)
		runs[2].until = time.Now().Add(claimMin)
		first, second := runs[2].read(t), runs[3].read(t)
		pass(claimMin / 2)
		requireCode(t, pb.Code_CODE_DEADLINE, first.await(t))
		runs[2].until = time.Time{}
		first = runs[2].read(t)
		require.False(t, first.done())

		runs[1].got(refused.GetNewest())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[1].commit("b").await(t))
		runs[2].got(first.await(t).GetRead())
		require.False(t, second.done(), "it came later")
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[2].commit("c").await(t))
		require.Equal(t, "0abc", string(second.await(t).GetRead().GetValues()[0].GetValue()))
	})
}

// A transaction that this shard has prepared and another shard has refused keeps its position when it retries.
func TestTransactionRefusedElsewhereKeepsQueuePosition(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 4)
		runs[0].commit("a").await(t)
		refused := runs[1].commit("b").await(t)
		waits := runs[2].read(t)
		runs[1].got(refused.GetNewest())
		prepared := runs[1].s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "0ab", runs[1].oid)
		request := prepareRequest(prepared)
		request.GetPrepareTxn().Claim = runs[1].claim
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[1].primary(), request))

		later, again := runs[3].read(t), runs[1].read(t)
		ask(t, c.shards[1].primary(), abortRequest(prepared.Attempt))
		runs[2].got(waits.await(t).GetRead())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[2].commit("c").await(t))
		runs[1].got(again.await(t).GetRead())
		require.False(t, later.done(), "it came later")
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, runs[1].commit("b").await(t))
		require.Equal(t, "0acb", string(later.await(t).GetRead().GetValues()[0].GetValue()))
	})
}

// A transaction that never retries delays the others only briefly, as does one that makes no claim.
func TestClaimExpires(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 4)
		runs[3].claim = 0
		runs[0].commit("a").await(t)
		requireStatus(t, txn.StatusRefused, txn.StaleRead, runs[1].commit("b").await(t))
		waits, old := runs[2].commit("c"), runs[3].commit("d")
		require.False(t, waits.done())
		pass(claimMax)
		refused := waits.await(t)
		require.NotNil(t, refused.GetNewest())
		pass(claimMax)
		require.Nil(t, old.await(t).GetNewest(), "its clerk does not support claims")

		// The late transaction does not wait, although the third one holds the key now.
		runs[2].got(refused.GetNewest())
		requireStatus(t, txn.StatusRefused, txn.StaleRead, runs[1].commit("b").await(t))
	})
}

// Queued requests are redirected to the new primary.
func TestClaimsEndWithTheTerm(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 3)
		runs[0].commit("a").await(t)
		runs[1].commit("b").await(t)
		waits, reads := runs[2].commit("c"), runs[2].read(t)
		require.False(t, waits.done())
		group := c.shards[1].group
		group.elect(group.members[1])
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, waits.await(t))
		requireCode(t, pb.Code_CODE_NOT_PRIMARY, reads.await(t))
	})
}

// Transactions that only read a hot key do not wait for each other.
func TestReadersOfOneKeyDoNotWait(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 3)
		runs[0].commit("a").await(t)
		refused := func(r *run) *pb.Response {
			reader := r.s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", c.key(1, int(r.claim)))
			reader.Reads = []txn.ReadEntry{{OID: r.oid, Version: txn.Timestamp(r.value.GetVersion()), At: txn.OpNumber(r.at), Shard: 1}}
			request := onePhaseRequest(reader)
			request.GetCommitOnePhase().Claim = r.claim
			return begin(c.shards[1].primary(), request, time.Time{}).await(t)
		}
		began := time.Now()
		requireStatus(t, txn.StatusRefused, txn.StaleRead, refused(runs[1]))
		requireStatus(t, txn.StatusRefused, txn.StaleRead, refused(runs[2]))
		require.NotNil(t, runs[1].read(t).await(t).GetRead())
		require.Less(t, time.Since(began), claimMin)
	})
}

// A transaction with a duplicate key is refused, even if that key has a queue.
func TestDuplicateKeyIsRefused(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		runs := contenders(t, c, 2)
		runs[0].commit("a").await(t)
		runs[1].commit("b").await(t)
		twice := runs[1].s.transaction(c.newTimestamp(), []txn.ShardID{1}, "", runs[0].oid, runs[0].oid)
		response := ask(t, c.shards[1].primary(), onePhaseRequest(twice))
		require.True(t, response.GetError() != nil || response.GetVerdict().GetStatus() == pb.Status_STATUS_REFUSED, "%v", response)
	})
}

// A transaction that must retry with a new timestamp does not block the queue.
func TestRetryForNewTimestampDoesNotBlockQueue(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		early := c.newTimestamp()
		runs := contenders(t, c, 2)
		runs[0].ts = early
		requireStatus(t, txn.StatusRefused, txn.NeedsNewerTimestamp, runs[0].commit("a").await(t))
		other := runs[1].commit("b")
		require.True(t, other.done())
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, other.await(t))
	})
}

// However a request that waits for an in-doubt transaction ends, it no longer blocks the queue afterwards.
func TestFinishedRequestLeavesQueue(t *testing.T) {
	for _, waits := range []int{1, 100} { // the wait budget is exhausted; the deadline passes
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, func(o *Options) { o.TerminateEarlyAfter, o.InDoubtAge, o.WaitsMax = -1, time.Hour, waits })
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
				require.NotNil(t, p.await(t).GetError())
			}
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, commitRequest(doubt.Attempt)))
			pass(2 * time.Second)
			require.Zero(t, inStep(server, func() int { return len(server.claims.lines) + len(server.claims.owned) }))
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
