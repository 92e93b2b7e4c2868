package supervise

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (s *supervisor) SetOmitted(rules omit.Set) { s.omitted = rules }

func (s *supervisor) omits(rule omit.Rule) bool { return s.omitted.Has(rule) }

// omittedByProcess has the rules that concern the whole process.
var omittedByProcess omit.Set

func (*family) SetOmitted(rules omit.Set) { omittedByProcess = rules }
