package lease

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (l *Lease) SetOmitted(rules omit.Set) { l.omitted = rules }

func (t *Term) omits(rule omit.Rule) bool { return t.lease.omitted.Has(rule) }
