package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// Only a few transactions may prepare if they need a shard that does not answer, because they would block their
// objects until it is back. All others continue, and so do those of that shard when it answers again.
func TestFewPrepareThatNeedASilentShard(t *testing.T) {
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	admitted := func(from, count int, participants ...txn.ShardID) (passed int, last txn.Verdict) {
		for i := range count {
			verdict, ok := f.admit(f.txn(from+i, txn.Timestamp(from+i), participants...).put("x", "1"))
			if ok {
				passed++
			} else {
				last = verdict
			}
		}
		return passed, last
	}
	f.primary.SetUnreachable(map[txn.ShardID]bool{3: true})
	passed, last := admitted(10, 2000, 1, 3)
	require.Equal(t, unreachableTxnsMax, passed)
	require.Equal(t, "refused: limit", describe(last))
	require.Equal(t, "1024 transactions wait for shard 3, which does not answer", last.Detail)
	passed, _ = admitted(3000, 100, 1, 2)
	require.Equal(t, 100, passed)
	f.primary.SetUnreachable(nil)
	passed, _ = admitted(4000, 100, 1, 3)
	require.Equal(t, 100, passed)
}

// When the shard has reached its limit of decisions, there is still room for fences and aborts of unknown attempts.
// Without them, other shards could not end their prepared transactions.
func TestFencesHaveRoomWhenTransactionsHaveNone(t *testing.T) {
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, DecisionsMax: 2 * fenceReserveRatio})
	next := 1
	for ; ; next++ {
		transaction := f.txn(next, txn.Timestamp(next)).put("x", "1")
		if _, passed := f.admit(transaction); !passed {
			break
		}
		require.Equal(t, "committed", describe(f.onePhase(transaction)))
		f.primary.RemoveInFlight(f.primary.Term(), transaction.Attempt)
	}
	require.Equal(t, 2*fenceReserveRatio-1, next)
	require.Equal(t, "aborted: fenced", describe(f.fence(f.txn(next, txn.Timestamp(next)))))
}

// Old versions that a transaction has held back no longer count from the moment of its decision, even before they
// are dropped.
func TestNothingIsHeldBackByWhatIsDecided(t *testing.T) {
	f := newShardWith(t, Options{Shard: 1, SlotOf: slotOf})
	primary, err := NewPrimary(f.State, PrimaryOptions{HeldBackBytesMax: 1})
	require.NoError(t, err)
	require.True(t, primary.StartServing(f.Term()))
	stuck := f.prepared(f.txn(1, 10, 1, 2).put("x", "1"))
	f.commit(f.txn(2, 20).put("y", "1"))
	f.commit(f.txn(3, 30).put("y", "2"))
	f.advance(25, 25, 0)
	require.Positive(t, f.HeldBack())
	verdict, passed := primary.Admit(f.txn(4, 40).put("z", "1").Transaction, true)
	require.False(t, passed)
	require.Contains(t, verdict.Detail, stuck.String())
	f.commitTxn(stuck)
	require.Zero(t, f.HeldBack())
	_, passed = primary.Admit(f.txn(4, 40).put("z", "1").Transaction, true)
	require.True(t, passed)
	later := f.prepared(f.txn(5, 50, 1, 2).put("x", "1"))
	require.Zero(t, f.HeldBack(), "%v holds nothing back yet", later.Attempt)
}
