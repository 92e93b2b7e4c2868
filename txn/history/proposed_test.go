package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// readProposed adds a read of the newest value in the proposed state.
func (b *txnBuilder) readProposed(oid string) *txnBuilder {
	return b.readValue(oid, b.shard.primary.Read(oid), b.shard.primary.ProposedOp())
}

// T@20 reads the write of S@10 while S is in flight. T commits after S, or is refused if S is lost.
func TestReadOfTheProposedState(t *testing.T) {
	for _, lost := range []bool{false, true} {
		f := newShard(t)
		s := f.txn(1, 10).put("x", "S")
		_, passed := f.admit(s)
		require.True(t, passed)
		require.Equal(t, "S", text(f.primary.Read("x")))
		require.Equal(t, "-", f.value("x"))
		f.primary.SetProposedOp(f.Applied() + 1)

		next := f.txn(2, 20).readProposed("x").put("x", "S+T")
		_, passed = f.admit(next)
		require.True(t, passed)
		v, passed := f.admit(f.txn(3, 30).read("x").put("x", "T is lost"))
		require.False(t, passed)
		require.Equal(t, "refused: stale read", describe(v))
		require.Equal(t, next.Attempt, v.Other)

		if lost {
			f.apply(nil) // another operation takes its place in the log
		} else {
			require.Equal(t, "committed", describe(f.applyProposal(s)))
		}
		f.primary.RemoveInFlight(1, s.Attempt)
		v = f.applyProposal(next)
		f.primary.RemoveInFlight(1, next.Attempt)
		want := "committed, x is S+T"
		if lost {
			want = "refused: other lead, x is -"
		}
		require.Equal(t, want, describe(v)+", x is "+f.value("x"))
		require.True(t, f.line.accessOf("x").isEmpty())
	}
}

// A prepared transaction's writes are readable once its CommitTxn is proposed; until then it may abort.
func TestPreparedValuesAreReadableWhenCommitted(t *testing.T) {
	f := newShard(t)
	s := f.prepared(f.txn(1, 10, 1, 2).put("x", "S"))
	require.Equal(t, "-", text(f.primary.Read("x")))
	require.Equal(t, []txn.Attempt{s.Attempt}, f.primary.Undecided([]string{"x"}))
	v, passed := f.admit(f.txn(2, 20).readProposed("x").put("x", "without S"))
	require.False(t, passed)
	require.Equal(t, "refused: conflict with prepared", describe(v))

	require.True(t, f.primary.Wait(1, []txn.Attempt{s.Attempt}))
	require.True(t, f.primary.WaitForNewest(2, []txn.Attempt{s.Attempt}))
	require.Empty(t, f.primary.TakeReleased())
	f.primary.AddPendingCommit(s.Attempt)
	require.Equal(t, []uint64{2}, f.primary.TakeReleased())
	require.Equal(t, "S", text(f.primary.Read("x")))
	require.Empty(t, f.primary.Undecided([]string{"x"}))
	require.Equal(t, []txn.Attempt{s.Attempt}, f.primary.Blockers([]string{"x"}), "other callers see it as undecided")

	f.primary.RemovePendingCommit(s.Attempt) // the proposal may be lost
	require.Equal(t, "-", text(f.primary.Read("x")))
	f.primary.AddPendingCommit(s.Attempt)
	f.primary.SetProposedOp(f.Applied() + 1)
	next := f.txn(3, 30).readProposed("x").put("x", "S+T")
	_, passed = f.admit(next)
	require.True(t, passed)
	require.Equal(t, "committed", describe(f.commitTxn(s)))
	require.Equal(t, []uint64{1}, f.primary.TakeReleased())
	require.Equal(t, "committed", describe(f.applyProposal(next)))
	f.primary.RemoveInFlight(1, next.Attempt)
	require.Equal(t, "S+T", text(f.primary.Read("x")))
	require.True(t, f.line.accessOf("x").isEmpty())
}

// Proposed versions are ordered by timestamp, not by their position in the log.
func TestProposedVersionsAreOrderedByTimestamp(t *testing.T) {
	s := newShard(t)
	for i, ts := range []txn.Timestamp{30, 10, 20} {
		_, passed := s.admit(s.txn(i+1, ts).put("x", string(rune('a'+i))))
		require.True(t, passed)
	}
	require.Equal(t, txn.Timestamp(30), s.primary.Read("x").Version)
	v, passed := s.admit(s.txn(4, 25).readAs("x", 10, s.primary.ProposedOp()).put("y", ""))
	require.False(t, passed)
	require.Equal(t, txn.Timestamp(20), v.Other.TS)
	s.beginTerm(2, 5)
	require.Equal(t, "-", text(s.primary.Read("x")), "in another term they have no effect")
}
