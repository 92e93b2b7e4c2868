package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// admitShardAssigned admits a transaction whose timestamp the shard has assigned.
func (s *shard) admitShardAssigned(b *txnBuilder, before txn.Timestamp) string {
	verdict, admitted := s.primary.AdmitShardAssigned(b.Transaction, before, b.OnePhase())
	if admitted {
		return "admitted"
	}
	return describe(verdict)
}

func shardAssignedRules() []ruleTest {
	add := func(s *shard, ts txn.Timestamp) *txnBuilder {
		return s.txn(1, ts).write(txn.WriteEntry{OID: "x", Kind: txn.Add, Value: []byte("1")})
	}
	return []ruleTest{{
		// The clerk has lost its connection, and sends another copy.
		rule: "history.RuleShardAssignedOneCopy", name: "two copies with different timestamps",
		run: func(s *shard) string {
			first := s.admitShardAssigned(add(s, 15), 10)
			second := s.admitShardAssigned(add(s, 16), 10)
			return fmt.Sprintf("%s, %s, others read %s", first, second, text(s.primary.Read("x")))
		},
		with: "admitted, refused: other lead, others read 1", without: "admitted, admitted, others read 2",
	}, {
		rule: "history.RuleRecentPlaceholder", name: "a copy arrives after the first copy's commit is forgotten",
		run: func(s *shard) string {
			s.admitShardAssigned(add(s, 15), 10)
			s.applyAdmitted(s.primary.Operation())
			s.advance(20, 20, 20)
			return s.admitShardAssigned(add(s, 25), 10) + ", others read " + text(s.primary.Read("x"))
		},
		with: "refused: needs newer timestamp, others read 1", without: "admitted, others read 2",
	}, {
		// A primary counts only the pending fences of its own term, and this one is from an earlier term.
		rule: "history.RuleRecentPlaceholder", name: "a fence is applied and forgotten while a copy is in flight",
		run: func(s *shard) string {
			s.primary.CloseTimestamp(20)
			reported := s.admitShardAssigned(add(s, 25), 10)
			if reported != "admitted" {
				return reported
			}
			commit := s.primary.Operation()
			reported = describe(s.fence(s.txn(1, 10)))
			s.advance(20, 0, 20)
			return reported + ", and then " + describe(s.applyAdmitted(commit))
		},
		with: "refused: needs newer timestamp", without: "aborted: fenced, and then committed",
	}, {
		// From 'too old' a clerk concludes that no copy can commit.
		rule: "history.RuleShardAssignedNeverTooOld", name: "a copy is too old, and the next one is not",
		also: []omit.Rule{"history.RuleRecentPlaceholder"},
		run: func(s *shard) string {
			s.advance(20, 0, 0)
			return s.admitShardAssigned(add(s, 15), 10) + ", then " + s.admitShardAssigned(add(s, 25), 10)
		},
		with: "refused: needs newer timestamp, then admitted", without: "refused: too old, then admitted",
	}}
}

// TestAdmitShardAssigned: a record of the attempt under its placeholder determines the verdict.
func TestAdmitShardAssigned(t *testing.T) {
	for name, test := range map[string]struct {
		before func(*shard)
		with   func(*txnBuilder) *txnBuilder
		after  txn.Timestamp
		want   string
	}{
		"nothing is known":               {want: "admitted"},
		"committed":                      {before: func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(1, 12).put("x", "1"))) }, want: "committed"},
		"fenced":                         {before: func(s *shard) { s.fence(s.txn(1, 10)) }, want: "aborted: fenced"},
		"a fence is in flight":           {before: func(s *shard) { s.primary.AddPendingFence(s.txn(1, 10).Attempt) }, want: "refused: other lead"},
		"another primary":                {before: func(s *shard) { s.primary.StopServing() }, want: "refused: other lead"},
		"not the first attempt":          {with: func(b *txnBuilder) *txnBuilder { return b.nextAttempt(15) }, want: "refused: invariant"},
		"a timestamp that is not older":  {after: 15, want: "refused: invariant"},
		"a condition that does not hold": {with: func(b *txnBuilder) *txnBuilder { b.Conditions = []txn.Condition{{OID: "x", Present: true}}; return b }, want: "refused: condition failed"},
		"with another shard as well":     {with: func(b *txnBuilder) *txnBuilder { b.Participants = []txn.ShardID{1, 2}; return b }, want: "admitted"},
		"the first attempt was admitted": {before: func(s *shard) { s.admitShardAssigned(s.txn(1, 14).put("x", "1"), 10) }, want: "refused: other lead"},
		"its timestamp was read already": {before: func(s *shard) { s.primary.RecordSnapshotRead([]string{"x"}, 16) }, want: "refused: read by later"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShard(t)
			if test.before != nil {
				test.before(s)
			}
			b, after := s.txn(1, 15).put("x", "1"), txn.Timestamp(10)
			if test.with != nil {
				b = test.with(b)
			}
			if test.after != 0 {
				after = test.after
			}
			require.Equal(t, test.want, s.admitShardAssigned(b, after))
		})
	}
}

// TestPlaceholderIsDroppedWithItsCopy: the primary keeps a placeholder only while its copy is in flight.
func TestPlaceholderIsDroppedWithItsCopy(t *testing.T) {
	s := newShard(t)
	for n := range 10 {
		require.Equal(t, "admitted", s.admitShardAssigned(s.txn(n, txn.Timestamp(20+n)).put("x", "1"), 10))
		operation := s.primary.Operation()
		require.Len(t, s.primary.shardAssigned, 1)
		s.applyAdmitted(operation)
	}
	require.Empty(t, s.primary.shardAssigned)
}

// TestPrefetchedTimestampIsRejectedBelowALaterWrite: with a timestamp that was issued at the commit, each of these is
// admitted.
func TestPrefetchedTimestampIsRejectedBelowALaterWrite(t *testing.T) {
	for name, c := range map[string]struct {
		later    txn.WriteKind
		own      func(*txnBuilder) *txnBuilder
		admitted bool
	}{
		"a put":                   {txn.Put, func(b *txnBuilder) *txnBuilder { return b.put("x", "2") }, false},
		"a read":                  {txn.Put, func(b *txnBuilder) *txnBuilder { return b.readProposed("x").put("y", "2") }, false},
		"an add below a put":      {txn.Put, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Add, "x", "2") }, false},
		"an append below another": {txn.Append, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Append, "x", "2") }, false},
		"an add below another":    {txn.Add, func(b *txnBuilder) *txnBuilder { return b.atomicOp(txn.Add, "x", "2") }, true},
		"other keys":              {txn.Put, func(b *txnBuilder) *txnBuilder { return b.readProposed("y").put("z", "2") }, true},
	} {
		for _, state := range []string{"applied", "in flight", "prepared"} {
			t.Run(name+", "+state, func(t *testing.T) {
				s := newShard(t)
				own := c.own(s.txn(1, 10))
				s.runStep(2, step{20, c.later, "1", state})
				verdict, admitted := s.primary.AdmitPrefetched(own.Transaction, true)
				require.Equal(t, c.admitted, admitted)
				if !admitted {
					require.Equal(t, "refused: needs newer timestamp", describe(verdict))
					_, admitted = s.admit(own)
					require.True(t, admitted)
				}
			})
		}
	}
}

// TestAPrefetchedOperationAppliesToTheValueAtTheCommit: the value below its timestamp has been replaced, or may have
// expired.
func TestAPrefetchedOperationAppliesToTheValueAtTheCommit(t *testing.T) {
	s := newShard(t)
	s.admitAndApply(s.txn(1, 5).put("replaced", "word").putWithTTL("expiring", "1", 50).putWithTTL("lasting", "1", 5000))
	s.admitAndApply(s.txn(2, 20).put("replaced", "5"))
	for i, key := range []string{"replaced", "expiring", "lasting"} {
		verdict, admitted := s.primary.AdmitPrefetched(s.txn(3+i, 10).atomicOp(txn.Add, key, "1").Transaction, true)
		if require.Equal(t, key == "lasting", admitted, key); !admitted {
			require.Equal(t, "refused: needs newer timestamp", describe(verdict), key)
		}
	}
}

// prefetchedConditionRules commit at the prefetched timestamp 10, if the key x is "1".
func prefetchedConditionRules() (tests []ruleTest) {
	const rejected = "refused: needs newer timestamp"
	for name, c := range map[string]struct {
		ttl           uint64
		first, later  string // the values at 5 and at 20
		state         string // of the later write
		with, without string
	}{
		"an applied write above":  {first: "1", later: "2", state: "applied", with: rejected, without: "passed"},
		"a write in flight above": {first: "1", later: "2", state: "in flight", with: rejected, without: "passed"},
		"a prepared write above":  {first: "1", later: "2", state: "prepared", with: rejected, without: "passed"},
		"an expiry just above":    {first: "1", ttl: 50, with: rejected, without: "passed"},
		"a distant expiry above":  {first: "1", ttl: 5000, with: "passed", without: "passed"},
		"the expected value above": {
			first: "2", later: "1", state: "applied", with: rejected, without: "refused: condition failed",
		},
	} {
		for _, writes := range []bool{false, true} {
			run := func(s *shard) string {
				s.commit(s.txn(1, 5).putWithTTL("x", c.first, c.ttl))
				if c.later != "" {
					s.runStep(2, step{20, txn.Put, c.later, c.state})
				}
				own := s.txn(3, 10).condition("x", "1")
				verdict, _ := s.primary.ValidateReadOnly(own.Transaction, true)
				passed := verdict.Status == txn.StatusCommitted
				if writes {
					verdict, passed = s.primary.AdmitPrefetched(own.put("y", "").Transaction, true)
				}
				if passed {
					return "passed"
				}
				return describe(verdict)
			}
			tests = append(tests, ruleTest{
				rule: "history.RulePrefetchedCondition", name: fmt.Sprintf("%s a condition, writes: %t", name, writes),
				run: run, with: c.with, without: c.without,
			})
		}
	}
	return tests
}
