package workset

import (
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

type ruleSet = omit.Set

func (s *Set) SetOmitted(rules omit.Set) { s.omitted = rules }

func (s *Set) omits(rule omit.Rule) bool { return s.omitted.Has(rule) }

func (s *Set) mutatedExpiry(put txn.WriteEntry, read Read) txn.WriteEntry {
	if s.omits(RuleResolvedWriteKeepsExpiry) {
		return put
	}
	return keepingExpiry(put, read)
}

func (s *Set) mutatedOverflow() error {
	if s.omits(RuleOverflowForbidsWrites) {
		return nil
	}
	return s.Overflow
}
