package balance

import "github.com/viewline/viewline/internal/base/omit"

func (s *solver) omits(rule omit.Rule) bool { return s.Omit.Has(rule) }
func (a *Auto) omits(rule omit.Rule) bool   { return a.tuning.Omit.Has(rule) }
