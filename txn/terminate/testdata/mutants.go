package terminate

import "github.com/viewline/viewline/internal/base/omit"

func (m *Machine) omits(rule omit.Rule) bool { return m.options.omitted.Has(rule) }

type ruleSet = omit.Set

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }
