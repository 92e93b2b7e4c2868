package order

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (c *Copy) SetOmitted(rules omit.Set) { c.omitted = rules }

func (c *Copy) omits(rule omit.Rule) bool { return c.omitted.Has(rule) }
