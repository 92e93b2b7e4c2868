package repair

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (e *Error) SetOmitted(rules omit.Set) { e.omitted = rules }

func (e *Error) omits(rule omit.Rule) bool { return e.omitted.Has(rule) }
