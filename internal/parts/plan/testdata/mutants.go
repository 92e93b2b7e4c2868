package plan

import "github.com/viewline/viewline/internal/base/omit"

func (p *Planner) omits(rule omit.Rule) bool  { return p.omitted.Has(rule) }
func (r *round) omits(rule omit.Rule) bool    { return r.planner.omits(rule) }
func (i Inventory) omits(rule omit.Rule) bool { return i.omitted.Has(rule) }

type ruleSet = omit.Set

func (p *Planner) SetOmitted(rules omit.Set)   { p.omitted = rules }
func (i *Inventory) SetOmitted(rules omit.Set) { i.omitted = rules }
