package health

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (a *Arbiter) SetOmitted(rules omit.Set) { a.omitted = rules }

func (a *Arbiter) omits(rule omit.Rule) bool { return a.omitted.Has(rule) }
