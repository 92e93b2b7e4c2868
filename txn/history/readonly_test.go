package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func (s *shard) readOnly(b *txnBuilder, prefetched bool) string {
	verdict, writers := s.primary.ValidateReadOnly(b.Transaction, prefetched)
	if len(writers) > 0 {
		return "waits"
	}
	return describe(verdict)
}

// readOnlyRules has each schedule for each way to depend on the key x.
func readOnlyRules() (tests []ruleTest) {
	for name, read := range map[string]func(*txnBuilder) *txnBuilder{
		"a read":      func(b *txnBuilder) *txnBuilder { return b.readAhead("x") },
		"a scan":      func(b *txnBuilder) *txnBuilder { return b.scan(txn.Prefix("x")) },
		"a condition": func(b *txnBuilder) *txnBuilder { return b.condition("x", "1") },
	} {
		tests = append(tests, ruleTest{
			rule: "history.RuleReadOnlyRaisesReadTimestamps", name: "a write below " + name + " that was not logged",
			run: func(s *shard) string {
				s.commit(s.txn(1, 5).put("x", "1"))
				return s.readOnly(read(s.txn(2, 20)), false) + ", " + describe(s.onePhase(s.txn(3, 10).put("x", "2")))
			},
			with: "committed, rejected: read by later", without: "committed, committed",
		}, ruleTest{
			rule: "history.RuleReadOnlyAwaitsWriters", name: name + " of a write that is then lost",
			run: func(s *shard) string {
				writer := s.txn(1, 5).put("x", "1")
				s.mustAdmit(writer)
				return s.readOnly(read(s.txn(2, 20)), false)
			},
			with: "waits", without: "committed",
		})
	}
	return append(tests, ruleTest{
		rule: "history.RuleReadOnlyHorizon", name: "a read that was not logged, below the horizon",
		run: func(s *shard) string {
			reader := s.txn(3, 7).read("x")
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 10).del("x"))
			s.advance(20, 20, 0)
			return s.readOnly(reader, false)
		},
		with: "rejected: too old", without: "committed",
	}, ruleTest{
		rule: "history.RuleReadOnlyGuards", name: "a read that was not logged, as a guard",
		run: func(s *shard) string {
			reader := s.txn(1, 5).read("x")
			s.commit(s.txn(2, 10).put("x", "1"))
			return s.readOnly(reader, true)
		},
		with: "rejected: needs newer timestamp", without: "committed",
	})
}

// A distant reader need not outrun the threshold, which a watch keeps close to the present.
func TestReadOnlyCommitBelowTheThreshold(t *testing.T) {
	s := newShardIn(t, FormatNewest)
	stale := s.txn(1, 7).read("x")
	s.commit(s.txn(2, 5).put("x", "1"))
	s.advance(20, 0, 0)
	require.Equal(t, "committed", s.readOnly(s.txn(3, 8).read("x"), false))
	require.Equal(t, "refused: stale read", s.readOnly(stale, false))
}
