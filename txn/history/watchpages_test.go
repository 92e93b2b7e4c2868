package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// TestSplitPages: pages stay within their size, and together have every change once, with expiries first within a timestamp.
func TestSplitPages(t *testing.T) {
	const milli = txn.Timestamp(1 << txn.CounterBits)
	for seed := range uint64(100) {
		random, f := rand.New(rand.NewPCG(seed, 7)), newShard(t).upgraded(0)
		var want, got []txn.ChangePosition
		for number := 1; number < 20; number++ {
			b := f.txn(number, txn.Timestamp(number)*milli)
			for _, letter := range random.Perm(26)[:1+random.IntN(8)] {
				oid := fmt.Sprintf("%c%d", 'a'+letter, number)
				b.putWithTTL(oid, "value", 3)
				want = append(want, txn.ChangePosition{TS: b.TS, OID: oid}, txn.ChangePosition{TS: b.TS + 3*milli, Expired: true, OID: oid})
			}
			f.applyAdmitted(f.mustAdmit(b))
		}
		f.advance(100*milli, 0, 0)
		slices.SortFunc(want, txn.ChangePosition.Compare)
		for watch := (Watch{Ranges: []txn.Range{{}}, Split: true}); watch.After < 100*milli; {
			watch.Bytes = 8 + random.IntN(60)
			page, err := f.Changes(watch)
			require.NoError(t, err)
			size := 0
			for _, change := range page.Found {
				size += len(change.OID) + len(change.Value.Value)
				watch.Last, got = change.position(), append(got, change.position())
			}
			require.LessOrEqual(t, size, watch.Bytes)
			require.Equal(t, want[:len(got)], got, "seed %d", seed)
			require.True(t, len(got) == len(want) || want[len(got)].TS > page.Mark, "the mark has passed a change")
			watch.After = page.Mark
		}
		require.Len(t, got, len(want))
	}
}

// TestPreparedTransactionHoldsOnlyRangesThatItWrites, and Touched names its objects.
func TestPreparedTransactionHoldsOnlyRangesThatItWrites(t *testing.T) {
	f := newShard(t)
	b := f.txn(1, 15, 1, 2).put("b", "1").put("d", "1")
	f.prepared(b)
	f.commit(f.txn(2, 17).put("c", "1"))
	f.advance(20, 0, 0)
	for within, held := range map[txn.Range]bool{
		{}: true, {To: "b"}: false, {To: "b\x00"}: true, {From: "b\x00", To: "d"}: false, {From: "c"}: true, {From: "d\x00"}: false,
	} {
		page, err := f.Changes(Watch{After: 1, Ranges: []txn.Range{{From: "x"}, within}, Bytes: 100})
		require.NoError(t, err)
		if held {
			require.Equal(t, Changes{Mark: 14, Undecided: b.Attempt, Steps: 1}, page, "%q", within)
		} else {
			require.Equal(t, txn.Timestamp(20), page.Mark, "%q", within)
		}
	}
	names, upTo, err := f.Touched(1)
	require.NoError(t, err)
	require.Equal(t, []string{"b", "c", "d"}, names)
	require.Equal(t, txn.Timestamp(20), upTo)
}

// TestChangesAtTheHorizon: a watch from the horizon gets the next delete or expiry, also from a checkpoint, and one from just below
// it gets an error.
func TestChangesAtTheHorizon(t *testing.T) {
	const at = txn.Timestamp(10 + 1<<txn.CounterBits)
	for _, expires := range []bool{false, true} {
		for _, horizon := range []txn.Timestamp{at - 1, at, at + 1} {
			f := newShard(t).upgraded(0)
			if expires {
				f.applyAdmitted(f.mustAdmit(f.txn(1, 10).putWithTTL("k", "1", 1)))
			} else {
				f.applyAdmitted(f.mustAdmit(f.txn(1, 10).put("k", "1")))
				f.applyAdmitted(f.mustAdmit(f.txn(2, at).atomicOp(txn.Delete, "k", "")))
			}
			f.applyAdmitted(f.mustAdmit(f.txn(3, at+5).put("k", "2")))
			f.advance(at+10, horizon, 0)
			for _, state := range []*State{f.State, restore(t, f.State)} {
				_, err := state.Changes(Watch{After: horizon - 1, Ranges: []txn.Range{{}}})
				require.ErrorIs(t, err, ErrSnapshotTooOld)
				page, err := state.Changes(Watch{After: horizon, Ranges: []txn.Range{{}}, Bytes: 100})
				require.NoError(t, err)
				want := []txn.ChangePosition{{TS: at, Expired: expires, OID: "k"}, {TS: at + 5, OID: "k"}}
				if horizon >= at {
					want = want[1:]
				}
				require.Len(t, page.Found, len(want))
				for i := range want {
					require.Equal(t, want[i], page.Found[i].position())
				}
			}
		}
	}
}

// TestUndecidedWriteHoldsBackAnExpiry, which does not happen if the write commits.
func TestUndecidedWriteHoldsBackAnExpiry(t *testing.T) {
	const milli = txn.Timestamp(1 << txn.CounterBits)
	f := newShard(t).upgraded(0)
	f.applyAdmitted(f.mustAdmit(f.txn(1, milli).putWithTTL("k", "1", 2)))
	renewal := f.txn(2, 2*milli, 1, 2).put("k", "2")
	f.applyAdmitted(f.mustAdmit(renewal))
	f.advance(10*milli, 0, 0)
	changes, mark := f.watched(milli, 100)
	require.Empty(t, changes)
	f.commitTxn(renewal)
	changes, _ = f.watched(mark, 100)
	require.Equal(t, fmt.Sprintf("k@%d ", 2*milli), changes)
}
