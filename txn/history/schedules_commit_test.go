package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

// Schedule 17: two copies of a PrepareTxn reach B, and copy 2 is refused without a log entry. If the clerk aborted everywhere
// because of that refusal alone, copy 1 could pass: all participants would have been prepared, so that A's
// terminator commits while B aborts. A fence makes B's answer final, whichever comes first.
func TestScheduleCopiesOfAPrepareTxn(t *testing.T) {
	refusedCopy := func(b *shard, copy1 *txnBuilder) {
		b.primary.RecordSnapshotRead([]string{"y"}, 20)
		v, passed := b.admit(copy1)
		require.False(t, passed)
		require.Equal(t, txn.StatusRefused, v.Status)
		require.False(t, v.Logged(), "no decision: another copy may still prepare")
	}
	// The fence comes first: copy 1 can no longer prepare.
	b := newShardNamed(t, 2)
	copy1 := b.txn(1, 10, 1, 2).put("y", "1")
	refusedCopy(b, copy1)
	require.Equal(t, "aborted: fenced", describe(b.fence(copy1)))
	require.Equal(t, "aborted: fenced", describe(b.prepare(copy1)))
	// Copy 1 comes first, because it was proposed before the stamp was raised. The fence answers prepared, so the
	// attempt must not be aborted.
	b = newShardNamed(t, 2)
	copy1 = b.txn(1, 10, 1, 2).put("y", "1")
	_, passed := b.admit(copy1)
	require.True(t, passed)
	refusedCopy(b, copy1)
	require.Equal(t, "prepared", describe(b.prepare(copy1)))
	v := b.fence(copy1)
	require.Equal(t, "prepared", describe(v))
	require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
	require.Equal(t, "committed", describe(b.commitTxn(copy1)))
	// An AbortTxn now contradicts the record: it is counted and has no effect.
	require.Equal(t, "refused: invariant", describe(b.abortTxn(copy1)))
	require.Equal(t, uint64(1), b.Counters().InvariantBreaks)
	require.Equal(t, "1", b.value("y"))
	// Without the tombstone, the fence has no lasting effect.
	b = newShardNamed(t, 2, RuleTombstone)
	copy1 = b.txn(1, 10, 1, 2).put("y", "1")
	require.Equal(t, "aborted: fenced", describe(b.fence(copy1)))
	require.Equal(t, "prepared", describe(b.prepare(copy1)))
}

// Schedule 18: attempt 2 begins after an unlogged refusal of attempt 1, while a terminator commits attempt 1. At the shard where
// attempt 1 is committed, attempt 2 contradicts the record.
func TestScheduleTwoAttemptsCommit(t *testing.T) {
	run := func(t *testing.T, omitted ...omit.Rule) (*shard, txn.Verdict) {
		a := newShard(t, omitted...)
		first := a.prepared(a.txn(1, 10, 1, 2).put("x", "1"))
		a.commitTxn(first) // by a terminator that found all participants prepared
		return a, a.prepare(first.nextAttempt(20))
	}
	a, v := run(t)
	require.Equal(t, "refused: invariant", describe(v))
	require.Equal(t, uint64(1), a.Counters().InvariantBreaks)
	require.Zero(t, a.Counters().Prepared)
	_, passed := a.primary.Admit(a.txn(1, 10, 1, 2).nextAttempt(20).Transaction, false)
	require.False(t, passed, "the front sees it too")
	a, v = run(t, RuleOneCommit)
	require.Equal(t, "prepared", describe(v))
	require.Equal(t, 1, a.Counters().Prepared)
}

// Schedule 19: attempt 2 of a transaction does not conflict with attempt 1, whether that is on the line or in flight.
func TestScheduleAttemptTwoAgainstAttemptOne(t *testing.T) {
	f := newShard(t)
	first := f.txn(1, 10, 1, 2).read("x").put("x", "1")
	_, passed := f.admit(first)
	require.True(t, passed)
	second := first.nextAttempt(20)
	_, passed = f.admit(second)
	require.True(t, passed, "attempt 1 in flight is no obstacle")
	f.prepared(first)
	f.primary.RemoveInFlight(1, first.Attempt)
	require.True(t, f.primary.Wait(5, []txn.Attempt{first.Attempt}))
	require.Equal(t, "prepared", describe(f.prepare(second)))
	require.Equal(t, "2@20", f.onLine())
	require.Equal(t, []uint64{5}, f.primary.TakeReleased(), "attempt 1 is gone")
	require.Equal(t, "aborted: superseded", describe(f.fence(first)))
	require.Equal(t, "aborted: superseded", describe(f.abortTxn(first)))
	require.Equal(t, "refused: invariant", describe(f.commitTxn(first)))

	// Attempt 1 is removed although attempt 2 is refused, because attempt 2 proves that attempt 1 is dead.
	reader := f.prepared(f.txn(2, 40, 1, 2).read("y"))
	first = f.prepared(f.txn(3, 25, 1, 2).put("z", "1"))
	second = first.nextAttempt(30).put("y", "1")
	require.Equal(t, "aborted: read by later", describe(f.prepare(second)))
	require.Equal(t, "2@201@40", f.onLine())
	require.Equal(t, "aborted: superseded", describe(f.fence(first)))
	f.commitTxn(reader)
}

// Schedule 20: a commit is dropped after END. With one shard, a repeated CommitOnePhase must get the same answer as the first
// time. With two shards, a late PrepareTxn must not prepare again. And the outcome of a transaction that was
// committed and forgotten is never 'aborted'.
func TestScheduleCommitDroppedAtEnd(t *testing.T) {
	f := newShard(t)
	one := f.commit(f.txn(1, 10).read("x").put("x", "1"))
	two := f.prepared(f.txn(2, 20, 1, 2).put("y", "1"))
	f.commitTxn(two)
	f.apply(EndTxn{IDs: []txn.TxnID{one.ID, two.ID, idOf(99)}})
	first := f.onePhase(one)
	require.Equal(t, "committed", describe(first))
	require.Equal(t, txn.OpNumber(3), first.Op, "the answer is the recorded one")
	require.Equal(t, "committed", describe(f.prepare(two)))
	require.Equal(t, "committed", describe(f.fence(two)))
	require.Zero(t, f.Counters().Prepared)

	open := f.prepared(f.txn(3, 30, 1, 2).put("z", "1"))
	f.commitTxn(open)
	require.Equal(t, []Unended{{Attempt: open.Attempt, Participants: []txn.ShardID{1, 2}}}, f.Unended(txn.Attempt{}, 10))
	f.advance(50, 0, 50)
	for _, forgotten := range []*txnBuilder{one, two} {
		require.Equal(t, "forgotten: forgotten", describe(f.fence(forgotten)))
		require.Equal(t, "forgotten: forgotten", describe(f.prepare(forgotten)))
		require.Equal(t, "forgotten: forgotten", describe(f.commitTxn(forgotten)), "late, harmless")
		require.Equal(t, "forgotten: forgotten", describe(f.abortTxn(forgotten)))
		v, passed := f.admit(forgotten)
		require.False(t, passed)
		require.Equal(t, "forgotten: forgotten", describe(v))
	}
	require.Equal(t, "committed", describe(f.fence(open)), "nobody has ended it")
	f.apply(EndTxn{IDs: []txn.TxnID{open.ID}})
	require.Equal(t, "forgotten: forgotten", describe(f.fence(open)))
	require.Zero(t, f.Counters().Decisions)
	require.Zero(t, f.Counters().InvariantBreaks)
}

// Schedule 23: whether a fence or an in-flight PrepareTxn comes first is decided by the order in the log, not by what the
// primary knows.
func TestScheduleFenceAgainstInFlight(t *testing.T) {
	for _, fenceFirst := range []bool{true, false} {
		f := newShard(t)
		b := f.txn(1, 10, 1, 2).put("x", "1")
		_, passed := f.admit(b)
		require.True(t, passed)
		if fenceFirst {
			require.Equal(t, "aborted: fenced", describe(f.fence(b)))
			require.Equal(t, "aborted: fenced", describe(f.prepare(b)))
		} else {
			require.Equal(t, "prepared", describe(f.prepare(b)))
			require.Equal(t, "prepared", describe(f.fence(b)))
		}
		f.primary.RemoveInFlight(1, b.Attempt)
		require.Zero(t, f.primary.InFlight())
	}
}

// The home shard's answer to a fence against every later attempt is about the relevant attempt.
func TestFenceEveryLater(t *testing.T) {
	later := func(f *shard, b *txnBuilder) txn.Verdict {
		return f.apply(Fence{Attempt: b.Attempt, EveryLater: true}).Verdict
	}
	f := newShard(t)
	first := f.txn(1, 10, 1, 2).put("x", "1")
	f.prepared(first)
	third := first.nextAttempt(20).nextAttempt(30)
	v := later(f, third)
	require.Equal(t, "prepared", describe(v))
	require.Equal(t, first.Attempt, v.Attempt, "the prepared one, though a later one was asked about")
	require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
	require.Equal(t, "aborted: fenced", describe(f.prepare(first.nextAttempt(15))), "closed")
	restored := restore(t, f.State)
	require.Equal(t, f.Hash(), restored.Hash(), "closed with nothing decided outlives a checkpoint")
	f.commitTxn(first)
	v = later(f, third)
	require.Equal(t, "committed", describe(v))
	require.Equal(t, first.Attempt, v.Attempt)
	require.Equal(t, []txn.ShardID{1, 2}, v.Participants)
	require.Equal(t, "aborted: superseded", describe(f.fence(third)), "a plain fence is about its own attempt")

	// A transaction that was closed while it was prepared stays closed when that attempt is aborted.
	f = newShard(t)
	f.prepared(first)
	require.Equal(t, "prepared", describe(later(f, first)))
	require.Equal(t, "aborted: fenced", describe(f.abortTxn(first)))
	require.Equal(t, "aborted: fenced", describe(f.prepare(third)))

	f = newShard(t)
	f.abortTxn(first)
	v = later(f, first)
	require.Equal(t, "aborted: fenced", describe(v))
	require.Equal(t, first.Attempt, v.Attempt)
	v = later(f, third)
	require.Equal(t, "aborted: fenced", describe(v))
	require.Equal(t, third.Attempt, v.Attempt)
	require.Equal(t, "aborted: fenced", describe(f.prepare(third)))
	require.Equal(t, "aborted: fenced", describe(f.prepare(third.nextAttempt(40))))
}
