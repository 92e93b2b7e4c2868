package staged

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (s *Set) SetOmitted(rules omit.Set) { s.omitted = rules }
