package control

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (s *Shared) SetOmitted(rules omit.Set) { s.omitted = rules }

func (t *Turns) omits(rule omit.Rule) bool { return t.omitted.Has(rule) }
