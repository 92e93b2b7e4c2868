package shardserver

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// The clerk fails at each message boundary of its commit in turn.
func TestClerkDiesAtEachMessage(t *testing.T) {
	outcomes := map[string]int{}
	for dieAt, lived := 0, false; !lived; dieAt++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 2, 1, nil)
			defer c.close()
			require.True(t, newClerk(c, 1, "old", -1).run())
			k := newClerk(c, 2, "new", dieAt)
			lived = k.run()
			synctest.Wait()
			pass(defaultInDoubtAge + time.Second)
			for shard := range c.shards {
				require.Zero(t, sizesOf(c.shards[shard].primary()).Prepared, "in doubt after the age, died at %d", dieAt)
			}
			pass(2 * defaultRedriveAge)
			value := requireAllDecided(t, c)
			if k.outcome != nil {
				require.Equal(t, commit.Committed, k.outcome.Kind)
				require.Equal(t, "new", value, "the caller saw it commit")
			}
			outcomes[fmt.Sprintf("%s, answered %t", value, k.outcome != nil)]++
		})
	}
	for _, outcome := range []string{"old, answered false", "new, answered false", "new, answered true"} {
		require.NotZero(t, outcomes[outcome], "%v", outcomes)
	}
}

// Wherever the clerk failed, its transaction is decided on every shard after the in-doubt age and two rounds of
// replication: one to fence all participants, and one to send the decision to all.
func TestTerminationTakesTwoRounds(t *testing.T) {
	took := map[int]int{}
	for dieAt, lived := 0, false; !lived; dieAt++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, 1, nil)
			defer c.close()
			require.True(t, newClerk(c, 1, "old", -1).run())
			lived = newClerk(c, 2, "new", dieAt).run()
			synctest.Wait()
			for shard := range c.shards {
				c.shards[shard].group.members[0].hold(true, false)
			}
			pass(defaultInDoubtAge + defaultScanInterval)
			rounds := 0
			for ; preparedAnywhere(c) && rounds < 10; rounds++ {
				for shard := range c.shards {
					c.shards[shard].group.members[0].round()
				}
				pass(deferDelay)
			}
			require.LessOrEqual(t, rounds, 2, "died at %d", dieAt)
			took[rounds]++
			for shard := range c.shards {
				c.shards[shard].group.members[0].release()
			}
			pass(2 * defaultRedriveAge)
			requireAllDecided(t, c)
		})
	}
	require.Greater(t, took[2], 3, "%v", took)
}

func preparedAnywhere(c *cluster) bool {
	for shard := range c.shards {
		if sizesOf(c.shards[shard].primary()).Prepared > 0 {
			return true
		}
	}
	return false
}

// The shards cannot communicate for a while after the clerk's failure: no shard decides alone.
func TestClerkDiesDuringPartition(t *testing.T) {
	for dieAt, lived := 0, false; !lived; dieAt++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, 1, nil)
			defer c.close()
			require.True(t, newClerk(c, 1, "old", -1).run())
			c.setLose(func(txn.ShardID, *pb.Request) bool { return true })
			k := newClerk(c, 2, "new", dieAt)
			lived = k.run()
			pass(2 * deferDelay)
			prepared := make(map[txn.ShardID]int)
			for shard := range c.shards {
				prepared[shard] = sizesOf(c.shards[shard].primary()).Prepared
			}
			pass(time.Minute)
			for shard := range c.shards {
				require.Equal(t, prepared[shard], sizesOf(c.shards[shard].primary()).Prepared, "died at %d", dieAt)
			}
			c.setLose(nil)
			pass(2 * time.Minute)
			value := requireAllDecided(t, c)
			require.True(t, k.outcome == nil || value == "new")
		})
	}
}

// Terminators retry when their requests of either type are lost.
func TestTerminationRetriesLostMessages(t *testing.T) {
	for every := 2; every <= 4; every++ {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, 1, nil)
			defer c.close()
			require.True(t, newClerk(c, 1, "old", -1).run())
			sent := 0
			c.setLose(func(txn.ShardID, *pb.Request) bool { sent++; return sent%every != 0 })
			newClerk(c, 2, "new", 6).run() // all are prepared
			pass(5 * time.Minute)
			require.Equal(t, "new", requireAllDecided(t, c))
			require.Greater(t, sent, 4)
		})
	}
}

// prepared leaves a transaction prepared at shards 1 and 2, without a clerk.
func prepared(t *testing.T, c *cluster, s *sequence, n int) *txn.Transaction {
	t.Helper()
	transaction := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", c.key(1, n))
	requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[1].primary(), prepareRequest(transaction)))
	transaction.Writes = []txn.WriteEntry{{OID: c.key(2, n), Kind: txn.Put, Value: []byte("new")}}
	requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, c.shards[2].primary(), prepareRequest(transaction)))
	return transaction
}

// If a request waits for a prepared transaction for more than a moment, the transaction is terminated, long before
// its in-doubt age.
func TestWaitersStartTerminationEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		s := &sequence{}
		prepared(t, c, s, 0)
		began := time.Now()
		var reads []*pending
		for range 10 {
			reads = append(reads, begin(c.shards[1].primary(), snapshotRequest(c.newTimestamp(), c.key(1, 0)), time.Time{}))
		}
		for _, read := range reads {
			requireValue(t, "new", read.await(t))
		}
		require.Equal(t, defaultTerminateEarlyAfter, time.Since(began).Truncate(time.Millisecond))
		require.Equal(t, uint64(1), countersOf(c.shards[1].primary()).terminations, "one termination for all waiters")
	})
}

func TestEarlyTerminationsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) {
			o.earlyTerminationsPerSecond, o.InDoubtAge, o.HandBackAfter = 2, time.Hour, time.Hour
		})
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		var reads []*pending
		for i := range 5 {
			prepared(t, c, s, i)
		}
		for i := range 5 {
			reads = append(reads, begin(server, snapshotRequest(c.newTimestamp(), c.key(1, i)), time.Time{}))
		}
		pass(100 * time.Millisecond)
		for _, want := range []int{2, 4, 5} { // attempts above the rate limit wait for the next second, not until their in-doubt age
			answered := 0
			for _, read := range reads {
				if read.done() {
					answered++
				}
			}
			require.Equal(t, want, answered)
			require.Equal(t, uint64(want), countersOf(server).terminations)
			pass(time.Second)
		}
	})
}

// The number of attempts that wait for an early termination is limited; the others wait until their in-doubt age.
func TestExpeditedAttemptsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.earlyTerminationsPerSecond = 1; o.scanInterval = time.Hour })
		defer c.close()
		terminator := c.shards[1].primary().terminator
		for round := range 3 {
			attempts := make([]txn.Attempt, expeditedMax)
			for i := range attempts {
				attempts[i].ID.Sequence = uint64(round*expeditedMax + i + 1)
			}
			terminator.server.loop.Step(func() { terminator.expedite(attempts) })
			if round < 2 {
				synctest.Wait()
			}
		}
		synctest.Wait()
		require.LessOrEqual(t, inStep(terminator.server, func() int { return len(terminator.expedited) }), expeditedMax)
	})
}

// If a termination stopped because another shard did not respond, the next one starts after another in-doubt age.
func TestTerminationIsRetriedOncePerInDoubtAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.InDoubtAge = time.Minute })
		defer c.close()
		c.setLose(func(txn.ShardID, *pb.Request) bool { return true })
		prepared(t, c, &sequence{}, 0)
		pass(4*time.Minute + time.Second)
		began := countersOf(c.shards[1].primary()).terminations
		require.Greater(t, began, uint64(1), "the termination is retried")
		require.LessOrEqual(t, began, uint64(4))
		c.setLose(nil)
		pass(2 * time.Minute)
		require.Equal(t, "new", requireAllDecided(t, c))
	})
}

func TestTerminationsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) { o.TerminationsMax = 4 })
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		c.setLose(func(txn.ShardID, *pb.Request) bool { return true })
		for i := range 7 {
			prepared(t, c, s, i)
		}
		pass(defaultInDoubtAge + time.Second)
		require.Equal(t, uint64(2), countersOf(server).terminations, "half of the capacity for one shard")
		c.setLose(nil)
		pass(10 * time.Minute)
		require.Zero(t, sizesOf(server).Prepared)
		require.Zero(t, sizesOf(c.shards[2].primary()).Prepared)
	})
}

// In-doubt transactions that involve an unreachable shard do not use the capacity of those that can be terminated.
func TestInDoubtTransactionsDoNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, func(o *Options) { o.TerminationsMax = 2 })
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to == 3 })
		for i := range 6 {
			stuck := s.transaction(c.newTimestamp(), []txn.ShardID{1, 3}, "new", c.key(1, i))
			requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(stuck)))
		}
		free := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", c.key(1, 6))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(free)))
		pass(3 * time.Minute)
		require.False(t, isPreparedAt(server, free.Attempt))
		require.Equal(t, 6, sizesOf(server).Prepared)
	})
}

// However many transactions wait for unreachable shards, a transaction of healthy shards is terminated as soon as it is
// in doubt; also if all of them become in doubt at the same moment, before anything is known about those shards.
func TestTransactionsOfHealthyShardsAreTerminatedOnTime(t *testing.T) {
	for _, stuck := range []int{0, 30, 300} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 4, 1, func(o *Options) { o.TerminationsMax = 8 })
			defer c.close()
			s, server := &sequence{}, c.shards[1].primary()
			c.setLose(func(to txn.ShardID, _ *pb.Request) bool { return to >= 3 })
			for i := range stuck {
				waits := s.transaction(c.newTimestamp(), []txn.ShardID{1, txn.ShardID(3 + i%2)}, "stuck", c.key(1, 0))
				requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(waits)))
			}
			for round := range 3 { // all at once; when the shards are known to be unreachable; and after all were tried once
				free := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "free", c.key(1, 1))
				requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(free)))
				pass(defaultInDoubtAge + 2*defaultScanInterval)
				require.False(t, isPreparedAt(server, free.Attempt), "behind %d others, in round %d", stuck, round)
				pass(20 * time.Second)
			}
			require.Equal(t, stuck, sizesOf(server).Prepared)
			c.setLose(nil)
			pass(time.Minute)
			require.Zero(t, sizesOf(server).Prepared, "the others end when their shards are back")
		})
	}
}

// Each process measures the age of a transaction itself, so a new primary does not start from zero. Terminations
// that its predecessor had started are started again.
func TestNewPrimaryTerminates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		s, group := &sequence{}, c.shards[1].group
		c.setLose(func(txn.ShardID, *pb.Request) bool { return true })
		transaction := prepared(t, c, s, 0)
		pass(defaultInDoubtAge + time.Second/2)
		require.Equal(t, uint64(1), countersOf(c.shards[1].servers[0]).terminations, "running, but without a response")
		c.setLose(nil)
		c.shards[2].group.members[0].setRefuse(errUnreachable) // shard 2 does not respond
		group.elect(group.members[1])
		c.shards[2].group.members[0].setRefuse(nil)
		pass(defaultScanInterval)
		synctest.Wait()
		require.Equal(t, uint64(1), countersOf(c.shards[1].servers[1]).terminations)
		require.False(t, isPreparedAt(c.shards[1].servers[1], transaction.Attempt))
		require.Zero(t, sizesOf(c.shards[2].primary()).Prepared)
		requireValue(t, "new", ask(t, c.shards[1].servers[1], readRequest(latestMode, c.key(1, 0))))
	})
}

// A replica that no longer serves terminates nothing.
func TestDeposedPrimaryDropsItsTerminations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 3, nil)
		defer c.close()
		transaction := prepared(t, c, &sequence{}, 0)
		var sent atomic.Int64
		c.setLose(func(txn.ShardID, *pb.Request) bool { sent.Add(1); return true })
		pass(defaultInDoubtAge + 5*time.Second)
		require.Greater(t, sent.Load(), int64(4), "both shards retry")
		c.setCoordinatorErr(errUnreachable) // no replica can begin a term
		for _, shard := range c.shards {
			shard.group.elect(shard.group.members[1])
		}
		pass(defaultScanInterval)
		before := sent.Load()
		pass(time.Minute)
		require.Equal(t, before, sent.Load())
		require.True(t, isPreparedAt(c.shards[1].servers[1], transaction.Attempt))
	})
}

// A transaction that is too young, or that has only one participant, is left alone. One in doubt that another shard
// never prepared is aborted.
func TestInDoubtTransactionThatNeverPreparedElsewhereAborts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		s, server := &sequence{}, c.shards[1].primary()
		half := s.transaction(c.newTimestamp(), []txn.ShardID{1, 2}, "new", c.key(1, 0))
		requireStatus(t, txn.StatusPrepared, txn.ReasonNone, ask(t, server, prepareRequest(half)))
		pass(defaultInDoubtAge - 2*defaultScanInterval)
		require.True(t, isPreparedAt(server, half.Attempt))
		pass(4 * defaultScanInterval)
		require.False(t, isPreparedAt(server, half.Attempt))
		requireAbsent(t, ask(t, server, readRequest(latestMode, c.key(1, 0))))
		late := s.transaction(half.TS, []txn.ShardID{1, 2}, "new", c.key(2, 0))
		late.Attempt = half.Attempt
		requireStatus(t, txn.StatusAborted, txn.Fenced, ask(t, c.shards[2].primary(), prepareRequest(late)))
		status := &pb.ReplicaStatus{}
		server.Describe(status, true)
		require.Equal(t, uint64(1), status.GetCounters()["terminations.aborted"])
		require.Equal(t, uint64(1), status.GetCounters()["txn_aborted.fenced"])
	})
}

// Multi-shard commits whose EndTxn was lost are resent to all participants, and then ended.
func TestCommitsWithoutEndTxnAreResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, nil)
		defer c.close()
		s := &sequence{}
		transaction := prepared(t, c, s, 0)
		for shard := txn.ShardID(1); shard <= 2; shard++ {
			requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, c.shards[shard].primary(), commitRequest(transaction.Attempt)))
			require.Equal(t, 1, sizesOf(c.shards[shard].primary()).Unended)
		}
		pass(defaultRedriveAge - defaultScanInterval)
		require.Equal(t, 1, sizesOf(c.shards[1].primary()).Unended, "its clerk may still send the END")
		pass(2 * redriveScanEvery * defaultScanInterval)
		require.Equal(t, "new", requireAllDecided(t, c))
	})
}
