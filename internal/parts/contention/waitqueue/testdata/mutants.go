package waitqueue

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (t *Table) SetOmitted(rules omit.Set) { t.omitted = rules }

func (s search) omits(rule omit.Rule) bool { return s.omitted.Has(rule) }
func (t *Table) omits(rule omit.Rule) bool { return t.omitted.Has(rule) }
