package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestPrimaryServesOnlyInItsTerm(t *testing.T) {
	s := newShard(t)
	require.True(t, s.primary.Serving())
	require.Equal(t, uint64(1), s.primary.Term())
	s.primary.StopServing()
	require.False(t, s.primary.Serving())
	require.Zero(t, s.primary.Term())
	v, passed := s.admit(s.txn(1, 10).put("x", "1"))
	require.False(t, passed)
	require.Equal(t, "refused: other lead", describe(v))
	require.False(t, s.primary.StartServing(0))
	require.False(t, s.primary.StartServing(2))
	require.True(t, s.primary.StartServing(1))
	s.apply(BeginTerm{Number: 2, View: 2, Floor: 5}) // another primary's
	require.False(t, s.primary.Serving())
	_, passed = s.admit(s.txn(1, 10).put("x", "1"))
	require.False(t, passed)
	_, passed = s.primary.Admit(nil, false)
	require.False(t, passed)
	empty, err := New(Options{Shard: 1, SlotOf: slotOf})
	require.NoError(t, err)
	primary, err := NewPrimary(empty, PrimaryOptions{})
	require.NoError(t, err)
	require.False(t, primary.StartServing(0), "there is no term yet")
	require.False(t, primary.Serving())
}

// TestCopiesInFlight: each admitted copy stays in flight until it is removed with its own term.
func TestCopiesInFlight(t *testing.T) {
	s := newShard(t)
	b := s.txn(1, 10, 1, 2).read("r").put("x", "1")
	for range 2 {
		_, passed := s.admit(b)
		require.True(t, passed)
	}
	require.Equal(t, 2, s.primary.InFlight())
	require.Equal(t, []txn.Attempt{b.Attempt}, s.primary.Blockers([]string{"x", "x"}), "named once")
	require.Equal(t, "prepared", describe(s.applyProposal(b)))
	s.abortTxn(b)
	s.primary.RemoveInFlight(1, b.Attempt)
	require.Equal(t, []txn.Attempt{b.Attempt}, s.primary.Blockers([]string{"x"}), "a copy is still in flight")
	s.primary.RemoveInFlight(1, b.Attempt)
	require.Empty(t, s.primary.Blockers([]string{"x"}))
	s.primary.RemoveInFlight(1, b.Attempt) // once too often
	checkPrimary(t, s.primary)

	// A copy from an earlier term does not remove anything from the current list.
	again := b.nextAttempt(60)
	_, passed := s.admit(again)
	require.True(t, passed)
	s.beginTerm(2, 50)
	require.Zero(t, s.primary.InFlight())
	_, passed = s.admit(again)
	require.True(t, passed)
	s.primary.RemoveInFlight(1, again.Attempt)
	require.Equal(t, 1, s.primary.InFlight())
	s.primary.RemoveInFlight(2, again.Attempt)
	require.Zero(t, s.primary.InFlight())
	checkPrimary(t, s.primary)
}

// TestInFlightCountsAsPrepared: admission treats in-flight transactions as prepared.
func TestInFlightCountsAsPrepared(t *testing.T) {
	s := newShard(t)
	inFlight := s.txn(1, 20, 1, 2).read("r").put("w", "1")
	_, passed := s.admit(inFlight)
	require.True(t, passed)
	for want, b := range map[string]*txnBuilder{
		"refused: conflict with prepared": s.txn(2, 30).read("w"),
		"refused: read by later":          s.txn(3, 10).put("r", "1"),
		"refused: needs newer timestamp":  s.txn(4, 20).put("other", "1"),
	} {
		v, passed := s.admit(b)
		require.False(t, passed)
		require.Equal(t, want, describe(v))
		if v.Reason != txn.ReadByLater { // only the reader's timestamp is kept
			require.Equal(t, inFlight.Attempt, v.Other)
		}
		require.Zero(t, v.Op)
	}
	_, passed = s.admit(s.txn(5, 10).read("w").put("w", "earlier, and blind to nothing"))
	require.True(t, passed)
}

func TestInFlightIsBounded(t *testing.T) {
	s := newShard(t)
	primary, err := NewPrimary(s.State, PrimaryOptions{InFlightMax: 2})
	require.NoError(t, err)
	s.primary = primary
	require.True(t, primary.StartServing(1))
	oldest := s.mustAdmit(s.txn(1, 10).put("x", "1"))
	s.mustAdmit(s.txn(2, 11).put("x", "1"))
	v, passed := s.admit(s.txn(3, 12).put("y", "1"))
	require.False(t, passed)
	require.Equal(t, "refused: limit", describe(v))
	s.applyAdmitted(oldest)
	_, passed = s.admit(s.txn(3, 12).put("y", "1"))
	require.True(t, passed)
}

func TestPrimaryReadTimestampsAreBounded(t *testing.T) {
	s := newShard(t)
	primary, err := NewPrimary(s.State, PrimaryOptions{snapStampsMax: 2})
	require.NoError(t, err)
	s.primary = primary
	require.True(t, primary.StartServing(1))
	primary.RecordSnapshotRead([]string{"a"}, 20)
	primary.RecordSnapshotRead([]string{"b"}, 30)
	primary.RecordSnapshotRead([]string{"c"}, 40)
	checkPrimary(t, primary)
	for number, b := range []*txnBuilder{s.txn(1, 20).put("a", "1"), s.txn(2, 19).put("never read", "1"), s.txn(3, 30).put("b", "1")} {
		_, passed := s.admit(b)
		require.False(t, passed, "%d", number)
	}
	_, passed := s.admit(s.txn(4, 21).put("a", "1"))
	require.True(t, passed)
}

func TestWaits(t *testing.T) {
	s := newShard(t)
	first, second, third := s.txn(1, 10, 1, 2).put("a", "1"), s.txn(2, 20, 1, 2).put("b", "1"), s.txn(3, 30, 1, 2).put("c", "1")
	s.prepared(first)
	s.prepared(second)
	_, passed := s.admit(third)
	require.True(t, passed)
	all := s.primary.Blockers([]string{"a", "b", "c"})
	require.Equal(t, []txn.Attempt{first.Attempt, second.Attempt, third.Attempt}, all)
	require.True(t, s.primary.Wait(9, all))
	require.True(t, s.primary.Wait(8, all[:1]))
	require.True(t, s.primary.Wait(7, all[1:2]))
	require.True(t, s.primary.Wait(6, nil), "nothing to wait for")
	require.False(t, s.primary.Wait(9, all), "it waits already")
	require.Equal(t, []uint64{6}, s.primary.TakeReleased())
	require.Equal(t, 3, s.primary.Waiting())
	require.True(t, s.primary.AwaitsApplied())
	checkPrimary(t, s.primary)

	s.commitTxn(second)
	s.abortTxn(first)
	checkPrimary(t, s.primary)
	require.Equal(t, []uint64{8, 7}, s.primary.TakeReleased(), "in order of arrival, not of the decisions")
	require.Empty(t, s.primary.TakeReleased())
	require.Equal(t, "prepared", describe(s.applyProposal(third)))
	s.primary.RemoveInFlight(1, third.Attempt)
	require.Empty(t, s.primary.TakeReleased(), "prepared now")
	require.Equal(t, "committed", describe(s.commitTxn(third)))
	require.Equal(t, []uint64{9}, s.primary.TakeReleased())
	require.True(t, s.primary.Wait(9, all), "all decided: released at once")
	require.Equal(t, []uint64{9}, s.primary.TakeReleased())
	require.Zero(t, s.primary.Waiting())
	checkPrimary(t, s.primary)
}

func TestWaitsEndWithTheTermOrWhenDropped(t *testing.T) {
	s := newShard(t)
	primary, err := NewPrimary(s.State, PrimaryOptions{WaitsMax: 3})
	require.NoError(t, err)
	s.primary = primary
	require.True(t, primary.StartServing(1))
	blockers := []txn.Attempt{s.prepared(s.txn(1, 10, 1, 2).put("a", "1")).Attempt}
	for id := range uint64(3) {
		require.True(t, primary.Wait(id, blockers))
	}
	require.False(t, primary.Wait(3, blockers), "too many")
	primary.DropWait(1)
	primary.DropWait(1)
	primary.DropWait(99)
	checkPrimary(t, primary)
	require.True(t, primary.Wait(4, nil))
	require.False(t, primary.Wait(5, nil), "released, but not yet taken")
	primary.DropWait(4)
	require.Empty(t, primary.TakeReleased())
	require.True(t, primary.Wait(4, blockers))
	primary.StopServing()
	checkPrimary(t, primary)
	require.Equal(t, []uint64{0, 2, 4}, primary.TakeReleased())
	require.Zero(t, primary.Waiting())
	require.False(t, primary.AwaitsApplied())
	require.True(t, primary.StartServing(1))
	require.True(t, primary.Wait(5, blockers))
	require.True(t, primary.StartServing(1), "again")
	require.Equal(t, []uint64{5}, primary.TakeReleased())
}
