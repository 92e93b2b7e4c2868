package locktable

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (t *Table) SetOmitted(rules omit.Set) { t.omitted = rules }

func (t *Table) omits(rule omit.Rule) bool { return t.omitted.Has(rule) }
