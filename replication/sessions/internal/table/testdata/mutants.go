package table

import "github.com/viewline/viewline/internal/base/omit"

func (t *Table) omits(rule omit.Rule) bool { return t.options.omitted.Has(rule) }

type ruleSet = omit.Set

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }
