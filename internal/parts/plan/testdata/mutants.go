package plan

import "github.com/viewline/viewline/internal/base/omit"

func (p *Planner) omits(rule omit.Rule) bool  { return p.options.Omit.Has(rule) }
func (r *round) omits(rule omit.Rule) bool    { return r.planner.omits(rule) }
func (i Inventory) omits(rule omit.Rule) bool { return i.options.Omit.Has(rule) }
