package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// watched returns the changes of all keys above a timestamp, and the resolved timestamp.
func (s *shard) watched(after txn.Timestamp, bytes int) (changes string, mark txn.Timestamp) {
	page, err := s.Changes(Watch{After: after, Ranges: []txn.Range{{}}, Bytes: bytes})
	if err != nil {
		return "an error", after
	}
	for _, found := range page.Found {
		changes += fmt.Sprintf("%s@%d ", found.OID, found.Version)
	}
	return changes, page.Mark
}

func watchRules() []ruleTest {
	// resume reads a page, runs between, and reads the following pages.
	resume := func(s *shard, bytes int, between func()) string {
		first, mark := s.watched(1, bytes)
		between()
		second, _ := s.watched(mark, bytes)
		return first + "| " + second
	}
	return []ruleTest{{
		rule: "history.RuleThreshold", name: "a commit below a watcher's resolved timestamp",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("a", "1"))
			s.advance(20, 0, 0)
			return resume(s, 100, func() { s.onePhase(s.txn(2, 15).put("b", "1")) }) + s.value("b")
		},
		with: "a@10 | -", without: "a@10 | 1",
	}, {
		rule: "history.RuleClosed", name: "a commit below a proposed resolved timestamp",
		run: func(s *shard) string {
			s.primary.CloseTimestamp(20)
			slow := s.txn(2, 15).put("b", "1")
			verdict, passed := s.admit(slow)
			if !passed {
				return describe(verdict)
			}
			seen := s.primary.Read("b")
			s.advance(20, 0, 0)
			return "others read " + text(seen) + ", then it is " + describe(s.apply(s.primary.Operation()).Verdict)
		},
		with: "refused: needs newer timestamp", without: "others read 1, then it is aborted: too old",
	}, {
		// The watcher receives the change at 20 and resumes there. Then T@15, which was prepared all along, commits.
		rule: "history.RuleResolvedBelowPrepared", name: "a watcher passes a prepared transaction",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("a", "1"))
			slow := s.prepared(s.txn(2, 15, 1, 2).put("b", "1"))
			s.advance(20, 0, 0)
			return resume(s, 100, func() { s.commitTxn(slow) })
		},
		with: "a@10 | b@15 ", without: "a@10 | ",
	}, {
		rule: "history.RuleWholeTransactions", name: "a page that ends within a transaction",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("a", "1").put("b", "1"))
			s.commit(s.txn(2, 15).put("c", "1").put("d", "1"))
			s.advance(20, 0, 0)
			return resume(s, 3, func() {})
		},
		with: "a@10 b@10 | c@15 d@15 ", without: "a@10 | c@15 ",
	}, {
		rule: "history.RuleSnapshotHorizon", name: "a watcher that was disconnected for too long",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("a", "1"))
			s.commit(s.txn(2, 15).put("a", "2"))
			s.advance(20, 20, 0)
			changes, _ := s.watched(5, 100)
			return changes
		},
		with: "an error", without: "",
	}}
}

// earlierWriterRules start a watch at or above a prepared writer of its key.
func earlierWriterRules() []ruleTest {
	const milli = txn.Timestamp(1 << txn.CounterBits)
	// watch returns the changes that a watch finds before the writer commits, and those after.
	watch := func(s *shard, after txn.Timestamp, writer *txnBuilder) string {
		next := func() (changes string) {
			page, err := s.Changes(Watch{After: after, Ranges: []txn.Range{{}}, Bytes: 100})
			require.NoError(s.t, err)
			require.GreaterOrEqual(s.t, page.Mark, after)
			after = page.Mark
			for _, change := range page.Found {
				changes += fmt.Sprintf("%s@%d", text(change.Value), change.Version/milli)
			}
			return changes
		}
		s.advance(10*milli, 0, 0)
		before := next()
		s.commitTxn(writer)
		return before + "|" + next()
	}
	return []ruleTest{{
		rule: "history.RuleWatchAwaitsEarlierWriters", name: "a watched atomic operation above an undecided write",
		run: func(s *shard) string {
			writer := s.txn(1, milli, 1, 2).atomicOp(txn.Append, "k", "a")
			s.applyAdmitted(s.mustAdmit(writer))
			s.applyAdmitted(s.mustAdmit(s.txn(2, 3*milli).atomicOp(txn.Append, "k", "b")))
			return watch(s, 2*milli, writer)
		},
		with: "|ab@3", without: "b@3|",
	}, {
		rule: "history.RuleWatchAwaitsEarlierWriters", name: "the expiry of an undecided write at the start of a watch",
		run: func(s *shard) string {
			writer := s.txn(1, milli, 1, 2).putWithTTL("k", "a", 4)
			s.applyAdmitted(s.mustAdmit(writer))
			return watch(s, milli, writer)
		},
		with: "|-@5", without: "|",
	}, {
		rule: "history.RuleWatchAwaitsEarlierWriters", name: "a watched expiry that an undecided write cancels",
		run: func(s *shard) string {
			s.applyAdmitted(s.mustAdmit(s.txn(1, milli).putWithTTL("k", "a", 4)))
			writer := s.txn(2, 2*milli, 1, 2).put("k", "b")
			s.applyAdmitted(s.mustAdmit(writer))
			return watch(s, 3*milli, writer)
		},
		with: "|", without: "-@5|",
	}}
}

// TestChanges: for any page size, and with concurrent commits, a watcher gets every change once, in timestamp order and
// in whole transactions.
func TestChanges(t *testing.T) {
	seeds := testutil.Size(10, 300)
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 7))
		s := newShard(t)
		var want, got []string
		var waiting []*txnBuilder
		within := []txn.Range{{From: "c", To: "h"}, {From: "f", To: "k"}}
		after, newest := txn.Timestamp(1), txn.Timestamp(100)
		commit := func(b *txnBuilder) {
			for _, w := range b.Writes {
				if w.OID >= "c" && w.OID < "k" {
					want = append(want, fmt.Sprintf("%04d %s %s", b.TS, w.OID, w.Value))
				}
			}
		}
		for number := 1; number < 200; number++ {
			b := s.txn(number, newest+10-txn.Timestamp(random.IntN(20)), 1, 2)
			for range 1 + random.IntN(6) {
				b.put(string(rune('a'+random.IntN(14))), fmt.Sprint(number))
			}
			if s.prepare(b).Status == txn.StatusPrepared {
				newest, waiting = max(newest, b.TS), append(waiting, b)
			}
			for len(waiting) > random.IntN(4) {
				i := random.IntN(len(waiting))
				require.Equal(t, txn.StatusCommitted, s.commitTxn(waiting[i]).Status)
				commit(waiting[i])
				waiting = slices.Delete(waiting, i, i+1)
			}
			if random.IntN(3) == 0 {
				s.advance(newest-min(newest, txn.Timestamp(random.IntN(20))), 0, 0)
			}
			if random.IntN(20) == 0 {
				s.advance(0, after, 0)
			}
			if random.IntN(20) == 0 {
				s.State = restore(t, s.State)
				s.limitPrimary(PrimaryOptions{})
			}
			page, err := s.Changes(Watch{After: after, Ranges: within, Bytes: random.IntN(12)})
			require.NoError(t, err)
			require.GreaterOrEqual(t, page.Mark, after)
			for _, found := range page.Found {
				require.Greater(t, found.Version, after)
				require.LessOrEqual(t, found.Version, page.Mark)
				got = append(got, fmt.Sprintf("%04d %s %s", found.Version, found.OID, found.Value.Value))
			}
			after = page.Mark
		}
		slices.Sort(want)
		seen := slices.IndexFunc(append(want, "~"), func(line string) bool { return line[:1] == "~" || line[:4] > fmt.Sprintf("%04d", after) })
		require.Equal(t, want[:seen], got, "seed %d", seed)
		require.NotEmpty(t, got)
	}
}

// TestExpiriesAreChanges: an expiry is a change at its timestamp, unless the key was overwritten first. The change for
// an atomic operation has the whole resulting value.
func TestExpiriesAreChanges(t *testing.T) {
	const second = txn.Timestamp(1000 << txn.CounterBits)
	s := newShard(t)
	s.applyAdmitted(s.mustAdmit(s.txn(1, 1).putWithTTL("a", "1", 2000).putWithTTL("b", "1", 3000).put("c", "1")))
	s.applyAdmitted(s.mustAdmit(s.txn(2, second).atomicOp(txn.Append, "c", "2").putWithTTL("a", "2", 4000)))
	for i := range 3 * pageStepsMax {
		s.applyAdmitted(s.mustAdmit(s.txn(3+i, 2*second+txn.Timestamp(i)).putWithTTL(fmt.Sprint(i), "", 5000)))
	}
	s.advance(10*second, 0, 0)
	got, pages := []string{}, 0
	for after := txn.Timestamp(0); after < 10*second; pages++ {
		page, err := s.Changes(Watch{After: after, Ranges: []txn.Range{{}}, Bytes: 1 << 20})
		require.NoError(t, err)
		require.LessOrEqual(t, page.Steps, 2*pageStepsMax)
		for _, found := range page.Found {
			require.Greater(t, found.Version, after)
			got = append(got, fmt.Sprintf("%s %s %v %d", found.OID, found.Value.Value, found.Expired, found.Version/second))
		}
		after = page.Mark
	}
	require.Equal(t, []string{"a 1 false 0", "b 1 false 0", "c 1 false 0", "a 2 false 1", "c 12 false 1", "0  false 2"}, got[:6])
	require.Contains(t, got, "b  true 3")
	require.Contains(t, got, "a  true 5")
	require.NotContains(t, got, "a  true 2")
	require.Len(t, got, 7+6*pageStepsMax)
	require.Greater(t, pages, 5)
}

// TestResolvingTimestampsLeavesTheHorizons: an Advance that only resolves timestamps moves only the threshold, and does
// not reset HeldBack.
func TestResolvingTimestampsLeavesTheHorizons(t *testing.T) {
	s := newShard(t)
	s.commit(s.txn(1, 10).put("a", "1"))
	s.advance(11, 5, 5)
	s.prepared(s.txn(2, 15, 1, 2).put("b", "1"))
	for ts := txn.Timestamp(20); ts < 50; ts++ {
		s.commit(s.txn(int(ts), ts).put("a", "12345"))
	}
	s.advance(40, 30, 30)
	held, horizon := s.HeldBack(), s.VersionHorizon()
	require.Positive(t, held)
	s.advance(45, 0, 0)
	require.Equal(t, txn.Timestamp(45), s.Threshold())
	require.Equal(t, held, s.HeldBack())
	require.Equal(t, horizon, s.VersionHorizon())
}

// TestSplitPages: pages stay within their size, and together have every change once, with expiries first within a
// timestamp.
func TestSplitPages(t *testing.T) {
	const milli = txn.Timestamp(1 << txn.CounterBits)
	for seed := range testutil.Size[uint64](25, 100) {
		random, s := rand.New(rand.NewPCG(seed, 7)), newShard(t)
		var want, got []txn.ChangePosition
		for number := 1; number < 20; number++ {
			b := s.txn(number, txn.Timestamp(number)*milli)
			for _, letter := range random.Perm(26)[:1+random.IntN(8)] {
				oid := fmt.Sprintf("%c%d", 'a'+letter, number)
				b.putWithTTL(oid, "value", 3)
				want = append(want, txn.ChangePosition{TS: b.TS, OID: oid}, txn.ChangePosition{TS: b.TS + 3*milli, Expired: true, OID: oid})
			}
			s.applyAdmitted(s.mustAdmit(b))
		}
		s.advance(100*milli, 0, 0)
		slices.SortFunc(want, txn.ChangePosition.Compare)
		for watch := (Watch{Ranges: []txn.Range{{}}, Split: true}); watch.After < 100*milli; {
			watch.Bytes = 8 + random.IntN(60)
			page, err := s.Changes(watch)
			require.NoError(t, err)
			size := 0
			for _, change := range page.Found {
				size += len(change.OID) + len(change.Value.Value)
				watch.Last, got = change.position(), append(got, change.position())
			}
			require.LessOrEqual(t, size, watch.Bytes)
			require.Equal(t, want[:len(got)], got, "seed %d", seed)
			require.True(t, len(got) == len(want) || want[len(got)].TS > page.Mark, "the resolved timestamp has passed a change")
			watch.After = page.Mark
		}
		require.Len(t, got, len(want))
	}
}

// TestPreparedTransactionHoldsOnlyRangesThatItWrites, and Touched names its keys.
func TestPreparedTransactionHoldsOnlyRangesThatItWrites(t *testing.T) {
	s := newShard(t)
	b := s.txn(1, 15, 1, 2).put("b", "1").put("d", "1")
	s.prepared(b)
	s.commit(s.txn(2, 17).put("c", "1"))
	s.advance(20, 0, 0)
	for within, held := range map[txn.Range]bool{
		{}: true, {To: "b"}: false, {To: "b\x00"}: true, {From: "b\x00", To: "d"}: false, {From: "c"}: true, {From: "d\x00"}: false,
	} {
		page, err := s.Changes(Watch{After: 1, Ranges: []txn.Range{{From: "x"}, within}, Bytes: 100})
		require.NoError(t, err)
		if held {
			require.Equal(t, Changes{Mark: 14, Undecided: b.Attempt, Steps: 1}, page, "%q", within)
		} else {
			require.Equal(t, txn.Timestamp(20), page.Mark, "%q", within)
		}
	}
	names, upTo, err := s.primary.Touched(1, s.Closed())
	require.NoError(t, err)
	require.Equal(t, []string{"b", "c", "d"}, names)
	require.Equal(t, txn.Timestamp(20), upTo)
}

// TestChangesAtTheHorizon: a watch from the horizon gets the next delete or expiry, also from a checkpoint, and one
// from just below it gets an error.
func TestChangesAtTheHorizon(t *testing.T) {
	const at = txn.Timestamp(10 + 1<<txn.CounterBits)
	for _, expires := range []bool{false, true} {
		for _, horizon := range []txn.Timestamp{at - 1, at, at + 1} {
			s := newShard(t)
			if expires {
				s.applyAdmitted(s.mustAdmit(s.txn(1, 10).putWithTTL("k", "1", 1)))
			} else {
				s.applyAdmitted(s.mustAdmit(s.txn(1, 10).put("k", "1")))
				s.applyAdmitted(s.mustAdmit(s.txn(2, at).atomicOp(txn.Delete, "k", "")))
			}
			s.applyAdmitted(s.mustAdmit(s.txn(3, at+5).put("k", "2")))
			s.advance(at+10, horizon, 0)
			for _, state := range []*State{s.State, restore(t, s.State)} {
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
	s := newShard(t)
	s.applyAdmitted(s.mustAdmit(s.txn(1, milli).putWithTTL("k", "1", 2)))
	renewal := s.txn(2, 2*milli, 1, 2).put("k", "2")
	s.applyAdmitted(s.mustAdmit(renewal))
	s.advance(10*milli, 0, 0)
	changes, mark := s.watched(milli, 100)
	require.Empty(t, changes)
	s.commitTxn(renewal)
	changes, _ = s.watched(mark, 100)
	require.Equal(t, fmt.Sprintf("k@%d ", 2*milli), changes)
}
