package history

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/lineage/era"
	"github.com/viewline/viewline/txn"
)

// beginIdentified begins a term with an ID.
func (s *shard) beginIdentified(id uint64, floor txn.Timestamp, r *Reassignment) {
	s.apply(BeginTerm{Number: s.Term() + 1, Floor: floor, Format: FormatNewest, ID: id, Reassign: r})
	s.primary.StartServing(s.Term())
}

func (s *shard) termsAt(ts txn.Timestamp) string {
	ids, resolved := s.TermsAt(ts)
	if !resolved {
		return "unresolved"
	}
	return fmt.Sprint(ids)
}

// identifiedMove prepares a move of all slots from a shard in term 11 to an empty one in term 21.
func identifiedMove(s *shard) *transfer {
	m := movingAll(s)
	m.source.beginIdentified(11, 10, nil)
	m.target.beginIdentified(21, 10, nil)
	return m
}

// finishIdentified releases the part with term 12, and takes it with term 22.
func (m *transfer) finishIdentified(cut, floor txn.Timestamp) {
	m.source.beginIdentified(12, cut, &Reassignment{Move: m.number})
	require.NoError(m.source.t, m.copyPage())
	m.target.beginIdentified(22, floor, &Reassignment{Move: m.number, Final: true, Slots: allSlots()})
}

func lineageRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleTermsResolved", name: "a timestamp at which a write can still commit",
		run:  func(s *shard) string { return identifiedMove(s).source.termsAt(11) },
		with: "unresolved", without: "[11]",
	}, {
		rule: "history.RuleSpanEndsAtResolved", name: "a transaction whose decision is lost, and made again",
		run: func(s *shard) string {
			source := identifiedMove(s).source
			b := source.txn(1, 15, 1, 3).put("x", "1")
			source.apply(PrepareTxn{Lead: source.Term(), Txn: b.Transaction, Decided: true})
			source.advance(20, 0, 0)
			source.beginIdentified(12, 30, nil)
			source.commitTxn(b)
			return source.termsAt(14) + source.termsAt(15)
		},
		with: "[11][12]", without: "[11][11]",
	}, {
		rule: "history.RuleInheritLineage", name: "the terms of keys that have moved",
		run: func(s *shard) string {
			m := identifiedMove(s)
			require.NoError(s.t, m.copyPage())
			m.finishIdentified(20, 30)
			return m.target.termsAt(10) + m.target.termsAt(20) + m.target.termsAt(21)
		},
		with: "[11][12][22]", without: "[][][22]",
	}, {
		rule: "history.RuleTakeResolvesAboveCopy", name: "a target that has resolved more than the copy contains",
		run: func(s *shard) string {
			target := s.options
			target.Shard = 2
			m := newTransfer(movable(s.t, s.options, allSlots()[1:]), movable(s.t, target, allSlots()[:1]), 1, allSlots()[1:])
			m.source.beginIdentified(11, 10, nil)
			m.target.beginIdentified(21, 25, nil)
			m.finishIdentified(20, 30)
			return m.target.termsAt(20) + m.target.termsAt(25)
		},
		with: "[12 21][21 22]", without: "[12 21][21]",
	}, {
		rule: "history.RuleCopyOfOneHistory", name: "a source that loses a write between two pages",
		run: func(s *shard) string {
			m := identifiedMove(s)
			m.source.logged(m.source.txn(1, 12).put("x", "lost"))
			m.source.advance(13, 0, 0)
			require.NoError(s.t, m.copyPage())
			m.source = identifiedMove(s).source
			m.finishIdentified(20, 30)
			return m.target.value("x") + m.target.termsAt(20) + m.target.termsAt(21)
		},
		with: "lost[0 12][22]", without: "lost[12][22]",
	}}
}

// force begins the first term after a force.
func (s *shard) force(floor txn.Timestamp) {
	view := era.TermView(era.ForcedView(s.TermView()), s.TermView(), false)
	s.apply(BeginTerm{Number: s.Term() + 1, View: view, Floor: floor, ID: 99})
	s.primary.StartServing(s.Term())
}

func resetRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleResetTerm", name: "a stale read before the version horizon has risen",
		run: func(s *shard) string {
			source := identifiedMove(s).source
			source.force(20)
			return fmt.Sprint(source.ReadableAt(19), source.ReadableAt(20))
		},
		with: "false true", without: "true true",
	}, {
		rule: "history.RuleResetTerm", name: "a copy that began before the force",
		run: func(s *shard) string {
			m := identifiedMove(s)
			require.NoError(s.t, m.copyPage())
			m.source.force(20)
			return fmt.Sprint(m.copyPage())
		},
		with: ErrSnapshotTooOld.Error(), without: "<nil>",
	}}
}

// Whenever either shard is upgraded, the terms of the copied timestamps are not known, and later ones are.
func TestLineageOfAMoveDuringAnUpgrade(t *testing.T) {
	for name, test := range map[string]struct{ source, target, lastPage bool }{
		"source without IDs":          {target: true, lastPage: true},
		"target between two pages":    {source: true, lastPage: true},
		"target after the whole copy": {source: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := movingAll(newShard(t))
			if test.source {
				m.source.beginIdentified(11, 10, nil)
			}
			if test.target {
				m.target.beginIdentified(21, 10, nil)
			}
			m.release(20)
			require.NoError(t, m.copyPage())
			if !test.target {
				require.Equal(t, "[0]", m.target.termsAt(20))
				require.Empty(t, m.target.copyLineage, "an older release would ignore it")
				m.target.beginIdentified(21, 25, nil)
			}
			if test.lastPage {
				require.NoError(t, m.copyPage())
			}
			m.target.beginIdentified(22, 30, &Reassignment{Move: m.number, Final: true, Slots: allSlots()})
			ids, _ := m.target.TermsAt(20)
			require.Contains(t, ids, uint64(0))
			require.Equal(t, "[22]", m.target.termsAt(21))
		})
	}
}

func TestCancelledMoveLeavesNoLineage(t *testing.T) {
	m := identifiedMove(newShard(t))
	require.NoError(t, m.copyPage())
	require.NotEmpty(t, m.target.copyLineage)
	m.target.dropAll(m.number)
	require.Empty(t, m.target.copyLineage)
	require.Equal(t, "[0][21]", m.target.termsAt(1)+m.target.termsAt(10))
}
