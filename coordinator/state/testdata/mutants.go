package state

import "github.com/viewline/viewline/internal/base/omit"

func (s *State) omits(rule omit.Rule) bool     { return s.omitted.Has(rule) }
func (o *Oracle) omits(rule omit.Rule) bool    { return o.omitted.Has(rule) }
func (c *Common) omits(rule omit.Rule) bool    { return c.omitted.Has(rule) }
func (p *Primaries) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }

type ruleSet = omit.Set

func (s *State) SetOmitted(rules omit.Set)     { s.omitted = rules }
func (o *Oracle) SetOmitted(rules omit.Set)    { o.omitted = rules }
func (c *Common) SetOmitted(rules omit.Set)    { c.omitted = rules }
func (p *Primaries) SetOmitted(rules omit.Set) { p.omitted = rules }
