package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func (b *txnBuilder) setIfAbsent(oid, value string) *txnBuilder {
	return b.atomicOp(txn.SetIfAbsent, oid, value)
}

// versionOfX describes the newest version of x.
func (s *shard) versionOfX() string {
	return fmt.Sprintf("x is %s@%d", s.value("x"), s.Read("x").Version)
}

// belowIdleSet commits a write below an idle SetIfAbsent, after which the key must be present.
func belowIdleSet(write txn.WriteEntry) func(*shard) string {
	return func(s *shard) string {
		idleAt := txn.TimestampAt(5)
		s.admitAndApply(s.txn(1, 10).put("x", "holder"))
		s.admitAndApply(s.txn(2, idleAt).setIfAbsent("x", "rival"))
		return s.admitAndApply(s.txn(3, 20).write(write)) + ", x is " + s.valueAt("x", idleAt)
	}
}

func idleRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleIdleWriteIsOmitted", name: "a rival tries to take a lock",
		run: func(s *shard) string {
			s.admitAndApply(s.txn(1, 10).setIfAbsent("x", "holder"))
			return s.admitAndApply(s.txn(2, 20).setIfAbsent("x", "rival")) + ", " + s.versionOfX()
		},
		with: "committed, x is holder@10", without: "committed, x is holder@20",
	}, {
		rule: "history.RuleIdleNeedsDecidedWriters", name: "a delete above a prepared put",
		run: func(s *shard) string {
			put := s.prepared(s.txn(1, 10, 1, 2).put("x", "1"))
			verdict := s.admitAndApply(s.txn(2, 20).del("x"))
			s.commitTxn(put)
			return verdict + ", x is " + s.value("x")
		},
		with: "committed, x is -", without: "committed, x is 1",
	}, {
		rule: "history.RuleIdleDeleteIsRead", name: "a put below an idle delete",
		run: func(s *shard) string {
			s.admitAndApply(s.txn(1, 20).del("x"))
			return s.admitAndApply(s.txn(2, 10).put("x", "1")) + ", x is " + s.value("x")
		},
		with: "refused: read by later, x is -", without: "committed, x is 1",
	}, {
		rule: "history.RuleIdleSetKeepsKey", name: "a delete below an idle SetIfAbsent",
		run:  belowIdleSet(txn.WriteEntry{OID: "x", Kind: txn.Delete}),
		with: "refused: read by later, x is holder", without: "committed, x is -",
	}, {
		rule: "history.RuleIdleSetKeepsKey", name: "a short TTL below an idle SetIfAbsent",
		run:  belowIdleSet(txn.WriteEntry{OID: "x", Kind: txn.Put, Value: []byte("brief"), Lasts: 1}),
		with: "refused: read by later, x is holder", without: "committed, x is -",
	}, {
		rule: "history.RuleDuplicateIsIdle", name: "only the duplicate of an idle write is logged",
		run: func(s *shard) string {
			s.admitAndApply(s.txn(1, 10).put("x", "holder"))
			rival := s.txn(2, 20, 1, 2).setIfAbsent("x", "rival")
			s.mustAdmit(rival)
			duplicate := s.mustAdmit(rival)
			s.primary.RemoveInFlight(s.Term(), rival.Attempt)
			s.applyAdmitted(duplicate)
			s.commitTxn(rival)
			return s.versionOfX()
		},
		with: "x is holder@10", without: "x is holder@20",
	}}
}

// Unlike writes, idle ones pass below the reads of their key, so that rivals do not reject each other.
func TestIdleWritesDoNotConflict(t *testing.T) {
	s := newShard(t)
	s.admitAndApply(s.txn(1, 10).put("x", "holder"))
	for number, ts := range []txn.Timestamp{40, 30, 20} {
		require.Equal(t, "committed", s.admitAndApply(s.txn(2+number, ts).setIfAbsent("x", "rival").del("y")))
	}
	require.Equal(t, "x is holder@10", s.versionOfX())
	require.Zero(t, s.Read("y").Version)
}

func TestWriteIsIdleOnlyAtItsOwnTimestamp(t *testing.T) {
	s := newShard(t)
	s.admitAndApply(s.txn(1, 10).putWithTTL("x", "expired", 1))
	later := txn.TimestampAt(5)
	require.Equal(t, "committed", s.admitAndApply(s.txn(2, later).setIfAbsent("x", "new")))
	require.Equal(t, "new", s.valueAt("x", later))

	s.admitAndApply(s.txn(3, later+20).put("y", "later"))
	require.Equal(t, "committed", s.admitAndApply(s.txn(4, later+10).setIfAbsent("y", "earlier")))
	require.Equal(t, "earlier", s.valueAt("y", later+10))
}
