package history

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// holdKeys reads the newest values of some keys, and describes their span.
func (s *shard) holdKeys(hold Hold, oids ...string) string {
	for _, oid := range oids {
		value := s.primary.ReadUndecided(oid)
		if hold.IsApplied {
			value = s.primary.ReadApplied(oid)
		}
		hold.Changed = max(hold.Changed, value.Version)
	}
	return describeSpan(s.primary.HoldKeys(oids, hold))
}

// holdAll is holdKeys for a scan of all keys.
func (s *shard) holdAll(hold Hold) string {
	page, _ := s.primary.ScanNewest(Scan{Bytes: 1 << 20})
	hold.Changed = page.Changed
	return describeSpan(s.primary.HoldRange(page.Covers, hold))
}

func describeSpan(span Span) string {
	switch {
	case span == Span{}:
		return "none"
	case span.Until < span.From:
		return fmt.Sprintf("tentative at %d", span.End)
	default:
		return fmt.Sprintf("%d to %d", span.From, span.Until)
	}
}

// upTo returns the request for a span up to a timestamp that the primary has confirmed.
func (s *shard) upTo(ts txn.Timestamp) Hold {
	s.primary.Observe(ts)
	return Hold{Wanted: ts, Confirmed: ts}
}

func (s *shard) inFlight(b *txnBuilder) *txnBuilder {
	_, passed := s.admit(b)
	require.True(s.t, passed)
	return b
}

func holdRules() []ruleTest {
	return slices.Concat(holdEndRules(), holdStartRules(), holdMoveRules())
}

func holdEndRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleSpanRaisesReadTimestamps", name: "a write within the span of a key",
		run: func(s *shard) string {
			return s.holdKeys(s.upTo(30), "x") + ", " + describe(s.onePhase(s.txn(1, 20).put("x", "1")))
		},
		with: "1 to 30, refused: read by later", without: "1 to 30, committed",
	}, {
		rule: "history.RuleSpanRaisesReadTimestamps", name: "an insert within the span of a page",
		run: func(s *shard) string {
			return s.holdAll(s.upTo(30)) + ", " + describe(s.onePhase(s.txn(1, 20).put("x", "1")))
		},
		with: "1 to 30, refused: read by later", without: "1 to 30, committed",
	}, {
		rule: "history.RuleSpanIsConfirmed", name: "a span at a deposed primary",
		run: func(s *shard) string {
			s.primary.Observe(30)
			span := s.holdKeys(Hold{Wanted: 30, Confirmed: 10}, "x")
			return span + ", " + describe(s.inNextTerm(15).onePhase(s.txn(1, 20).put("x", "1")))
		},
		with: "1 to 10, committed", without: "1 to 30, committed",
	}, {
		rule: "history.RuleNoSpanWithUndecidedWriter", name: "the span of a prepared write",
		run: func(s *shard) string {
			s.prepared(s.txn(1, 20, 1, 2).put("x", "1"))
			return s.holdKeys(s.upTo(30), "x") + ", " + s.holdAll(s.upTo(30))
		},
		with: "none, none", without: "tentative at 30, tentative at 30",
	}, {
		rule: "history.RuleUnreplicatedIsTentative", name: "the span of an add in flight below the newest version",
		run: func(s *shard) string {
			s.commit(s.txn(1, 20).plus(1))
			s.inFlight(s.txn(2, 10).plus(1))
			return s.holdKeys(s.upTo(30), "x")
		},
		with: "tentative at 30", without: "20 to 30",
	}, {
		rule: "history.RuleNoSpanAfterLostCommit", name: "the span of a commit that has read a lost one",
		run: func(s *shard) string {
			lost := s.inFlight(s.txn(1, 10).put("x", "1"))
			s.inFlight(s.txn(2, 20).readProposed("x").put("y", "x is 1"))
			s.primary.RemoveInFlight(s.Term(), lost.Attempt)
			return s.holdKeys(s.upTo(30), "x", "y")
		},
		with: "none", without: "tentative at 30",
	}, {
		rule: "history.RuleLossEndsLine", name: "the line of a span after a lost commit",
		run: func(s *shard) string {
			lost := s.inFlight(s.txn(1, 10).put("x", "1"))
			before := s.primary.HoldKeys(nil, Hold{}).Line
			s.primary.RemoveInFlight(s.Term(), lost.Attempt)
			s.commit(s.txn(2, 20).put("y", "1"))
			return fmt.Sprint(s.primary.HoldKeys(nil, Hold{}).Line == before)
		},
		with: "false", without: "true",
	}}
}

func holdStartRules() []ruleTest {
	expiry := 10 + txn.TimestampAt(1)
	return []ruleTest{{
		rule: "history.RuleSpanBeginsAtHorizon", name: "the span of a compacted delete",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("x", "1"))
			s.commit(s.txn(2, 20).del("x"))
			s.advance(25, 25, 25)
			return s.holdKeys(s.upTo(30), "x")
		},
		with: "25 to 30", without: "1 to 30",
	}, {
		rule: "history.RuleSpanFollowsDeletes", name: "the span of a page without a deleted key",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).put("x", "1"))
			s.commit(s.txn(2, 20).del("x"))
			return s.holdAll(s.upTo(30))
		},
		with: "20 to 30", without: "1 to 30",
	}, {
		rule: "history.RuleSpanFollowsExpiries", name: "the span of a page that skips an expired key",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).putWithTTL("x", "1", 1).put("y", "1"))
			s.commit(s.txn(2, 20).del("y"))
			return s.holdAll(s.upTo(expiry + 5))
		},
		with: fmt.Sprint(expiry, " to ", expiry+5), without: fmt.Sprint("20 to ", expiry+5),
	}}
}

// deleteAndMove deletes w, x and y in that order, and then releases the slot of y. The other keys remain present.
func deleteAndMove(s *shard, others ...string) *shard {
	m := movingAll(s)
	m.part = []uint16{slotOf("y")}
	source := m.source
	for i, oid := range append([]string{"w", "x", "y"}, others...) {
		source.logged(source.txn(1+i, txn.Timestamp(5+i)).put(oid, "1"))
	}
	source.logged(source.txn(11, 15).del("w"))
	source.logged(source.txn(12, 20).del("x"))
	source.logged(source.txn(13, 25).del("y"))
	m.release(30)
	return source
}

func holdMoveRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleSpanFollowsHiddenKeys", name: "the span of a page whose last delete is of a moved key",
		run: func(s *shard) string {
			all, some := deleteAndMove(s), deleteAndMove(s, "z")
			return all.holdAll(all.upTo(40)) + ", " + some.holdAll(some.upTo(40))
		},
		with: "25 to 40, 25 to 40", without: "1 to 40, 8 to 40",
	}, {
		rule: "history.RuleSpanFollowsDroppedKeys", name: "the span of a page whose last delete is of a dropped key",
		run: func(s *shard) string {
			source := deleteAndMove(s)
			source.dropAll(1)
			return source.holdAll(source.upTo(40))
		},
		with: "25 to 40", without: "15 to 40",
	}}
}

func TestSpanOfCommittedWrites(t *testing.T) {
	s := newShard(t)
	writer := s.prepared(s.txn(1, 20, 1, 2).put("x", "1"))
	applied := s.upTo(15)
	applied.IsApplied = true
	require.Equal(t, "1 to 15", s.holdKeys(applied, "x"), "the writer is later")

	s.primary.AddPendingCommit(writer.Attempt)
	require.Equal(t, "20 to 30", s.holdKeys(s.upTo(30), "x"), "the commit is certain before it is applied")
	applied.Wanted, applied.Confirmed = 30, 30
	require.Equal(t, "none", s.holdKeys(applied, "x"), "the applied state lacks it")

	aborted := s.prepared(s.txn(2, 40, 1, 2).put("x", "2"))
	s.primary.AddPendingAbort(aborted.Attempt)
	require.Equal(t, "20 to 50", s.holdKeys(s.upTo(50), "x"))
}

func TestEachShardAndTermHasItsOwnLine(t *testing.T) {
	lines := map[uint64]bool{}
	for _, s := range []*shard{newShard(t), newShardNamed(t, 2), newShard(t).inNextTerm(5)} {
		lines[s.primary.HoldKeys(nil, Hold{}).Line] = true
	}
	require.Len(t, lines, 3)
}
