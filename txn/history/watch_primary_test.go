package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// watchKey reads a page of one key at the primary.
func (s *shard) watchKey(key string, after, upTo txn.Timestamp) Changes {
	watch := Watch{After: after, Ranges: []txn.Range{{From: key, To: txn.Successor(key)}}, Bytes: 100}
	page, err := s.primary.Changes(watch, upTo)
	require.NoError(s.t, err)
	return page
}

func watchReadRules() []ruleTest {
	const milli = txn.Timestamp(1 << txn.CounterBits)
	return []ruleTest{{
		rule: "history.RuleWatchIsRead", name: "a commit below a mark",
		run: func(s *shard) string {
			s.watchKey("a", 1, 20)
			s.commit(s.txn(1, 15).put("b", "1"))
			return describe(s.onePhase(s.txn(2, 20).put("a", "1")))
		},
		with: "refused: read by later", without: "committed",
	}, {
		rule: "history.RuleSplitPageIsRead", name: "a commit at the timestamp of a split page",
		run: func(s *shard) string {
			s.commit(s.txn(1, milli).putWithTTL("a", "1", 2).putWithTTL("b", "1", 2))
			page, err := s.primary.Changes(Watch{After: milli, Ranges: []txn.Range{{}}, Bytes: 1, Split: true}, 9*milli)
			require.NoError(s.t, err)
			require.Len(s.t, page.Found, 1)
			return text(s.primary.ReadApplied("a")) + ", " + describe(s.onePhase(s.txn(2, 3*milli).put("a", "2")))
		},
		with: "-, refused: read by later", without: "1, committed",
	}, {
		rule: "history.RuleWatchAwaitsInFlight", name: "a mark above a write in flight",
		run: func(s *shard) string {
			s.prepared(s.txn(1, 18, 1, 2).put("a", "1"))
			s.mustAdmit(s.txn(2, 15).put("a", "2").put("b", "2"))
			keys, _, err := s.primary.Touched(1, 20)
			require.NoError(s.t, err)
			return fmt.Sprint(s.watchKey("a", 1, 20).Mark, keys)
		},
		with: "14 [a a b]", without: "17 [a]",
	}, {
		rule: "history.RuleWatchObserves", name: "a read after a reported expiry",
		run: func(s *shard) string {
			s.commit(s.txn(1, milli).putWithTTL("a", "1", 2))
			require.Len(s.t, s.watchKey("a", milli, 9*milli).Found, 1)
			return text(s.primary.ReadApplied("a"))
		},
		with: "-", without: "1",
	}}
}

// The start of a watch may not have been issued, so it must not block writers.
func TestWatchReadsOnlyUpToItsLimit(t *testing.T) {
	s := newShard(t)
	require.EqualValues(t, 50, s.watchKey("a", 50, 20).Mark)
	require.EqualValues(t, 20, s.primary.LastRead("a"))
}

func TestMoreWatchedRangesThanTheTableHolds(t *testing.T) {
	const ranges = 2 * watchSpansMax
	s := newShard(t)
	key := func(i txn.Timestamp) string { return fmt.Sprintf("%06d", i) }
	for i := range txn.Timestamp(ranges) {
		s.watchKey(key(i), 1, 10+i)
	}
	require.LessOrEqual(t, len(s.primary.watchReads.spans), watchSpansMax)
	require.Len(t, s.primary.rangeReads.spans, 1)
	overtaken, anyRange := s.primary.OvertakenByWatch(s.txn(1, 10).put("other", "1").Transaction)
	require.True(t, overtaken)
	require.True(t, anyRange)
	s.commit(s.txn(2, ranges).put("other", "1"))
	for _, threshold := range []txn.Timestamp{0, ranges - 100, 10 + ranges} {
		s.primary.CloseTimestamp(threshold)
		for i := range txn.Timestamp(ranges) {
			_, admitted := s.admit(s.txn(3, 10+i).put(key(i), "1"))
			require.False(t, admitted)
		}
	}
	require.Len(t, s.primary.watchReads.spans, 1, "the threshold empties the table")
}
