package balance

import "github.com/viewline/viewline/internal/base/omit"

func (s *solver) omits(rule omit.Rule) bool { return s.omitted.Has(rule) }
func (a *Auto) omits(rule omit.Rule) bool   { return a.tuning.omitted.Has(rule) }

type ruleSet = omit.Set

func (t *Tuning) SetOmitted(rules omit.Set) { t.omitted = rules }

func (p *Problem) SetOmitted(rules omit.Set) { p.omitted = rules }
