package state

import "github.com/viewline/viewline/internal/base/omit"

func (s *State) omits(rule omit.Rule) bool     { return s.options.Omit.Has(rule) }
func (o *Oracle) omits(rule omit.Rule) bool    { return o.options.Omit.Has(rule) }
func (c *Common) omits(rule omit.Rule) bool    { return c.options.Omit.Has(rule) }
func (p *Primaries) omits(rule omit.Rule) bool { return p.options.Omit.Has(rule) }
