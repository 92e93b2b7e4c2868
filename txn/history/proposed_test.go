package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// readProposed adds a read of the newest version on its way into the log.
func (b *builder) readProposed(oid string) *builder {
	return b.readAs(oid, b.shard.front.Read(oid).Version, b.shard.front.ProposedOp())
}

// T@20 reads what S@10 writes, while S is on its way into the log. T commits behind S, or is refused if S is lost.
func TestReadOfTheProposedState(t *testing.T) {
	for _, lost := range []bool{false, true} {
		f := newShard(t)
		s := f.txn(1, 10).put("x", "S")
		_, passed := f.admit(s)
		require.True(t, passed)
		require.Equal(t, "S", text(f.front.Read("x")))
		require.Equal(t, "-", f.value("x"))
		f.front.SetProposedOp(f.Applied() + 1)

		next := f.txn(2, 20).readProposed("x").put("x", "S+T")
		_, passed = f.admit(next)
		require.True(t, passed)
		v, passed := f.admit(f.txn(3, 30).read("x").put("x", "T is lost"))
		require.False(t, passed)
		require.Equal(t, "refused: stale read", brief(v))
		require.Equal(t, next.Attempt, v.Other)

		if lost {
			f.apply(nil) // another operation takes its place in the log
		} else {
			require.Equal(t, "committed", brief(f.onePhase(s)))
		}
		f.front.RemoveInFlight(1, s.Attempt)
		v = f.onePhase(next)
		f.front.RemoveInFlight(1, next.Attempt)
		if lost {
			require.Equal(t, "aborted: stale read, x is -", brief(v)+", x is "+f.value("x"))
		} else {
			require.Equal(t, "committed, x is S+T", brief(v)+", x is "+f.value("x"))
		}
		require.True(t, f.line.usersOf("x").none())
	}
}

// What a prepared transaction writes may be read from the moment when its CommitTxn is proposed: before that it may abort.
func TestPreparedValuesAreReadableWhenCommitted(t *testing.T) {
	f := newShard(t)
	s := f.prepared(f.txn(1, 10, 1, 2).put("x", "S"))
	require.Equal(t, "-", text(f.front.Read("x")))
	require.Equal(t, []txn.Attempt{s.Attempt}, f.front.Undecided([]string{"x"}))
	v, passed := f.admit(f.txn(2, 20).readProposed("x").put("x", "without S"))
	require.False(t, passed)
	require.Equal(t, "refused: conflict with prepared", brief(v))

	require.True(t, f.front.Wait(1, []txn.Attempt{s.Attempt}))
	require.True(t, f.front.WaitForNewest(2, []txn.Attempt{s.Attempt}))
	require.Empty(t, f.front.TakeReleased())
	f.front.AddPendingCommit(s.Attempt)
	require.Equal(t, []uint64{2}, f.front.TakeReleased())
	require.Equal(t, "S", text(f.front.Read("x")))
	require.Empty(t, f.front.Undecided([]string{"x"}))
	require.Equal(t, []txn.Attempt{s.Attempt}, f.front.Blockers([]string{"x"}), "for everybody else it is undecided")

	f.front.RemovePendingCommit(s.Attempt) // the proposal may be lost
	require.Equal(t, "-", text(f.front.Read("x")))
	f.front.AddPendingCommit(s.Attempt)
	f.front.SetProposedOp(f.Applied() + 1)
	next := f.txn(3, 30).readProposed("x").put("x", "S+T")
	_, passed = f.admit(next)
	require.True(t, passed)
	require.Equal(t, "committed", brief(f.commitTxn(s)))
	require.Equal(t, []uint64{1}, f.front.TakeReleased())
	require.Equal(t, "committed", brief(f.onePhase(next)))
	f.front.RemoveInFlight(1, next.Attempt)
	require.Equal(t, "S+T", text(f.front.Read("x")))
	require.True(t, f.line.usersOf("x").none())
}

// Versions are ordered by timestamp, and not by their way into the log.
func TestProposedVersionsAreOrderedByTimestamp(t *testing.T) {
	f := newShard(t)
	for i, ts := range []txn.Timestamp{30, 10, 20} {
		_, passed := f.admit(f.txn(i+1, ts).put("x", string(rune('a'+i))))
		require.True(t, passed)
	}
	require.Equal(t, txn.Timestamp(30), f.front.Read("x").Version)
	v, passed := f.admit(f.txn(4, 25).readAs("x", 10, f.front.ProposedOp()).put("y", ""))
	require.False(t, passed)
	require.Equal(t, txn.Timestamp(20), v.Other.TS)
	f.lead(2, 5)
	require.Equal(t, "-", text(f.front.Read("x")), "under another Lead they have no effect")
}
