package coordinator

import "github.com/viewline/viewline/internal/base/omit"

func (m *mover) omits(rule omit.Rule) bool { return m.server.options.omitted.Has(rule) }

type ruleSet = omit.Set

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }
