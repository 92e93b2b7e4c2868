package shardserver

import "github.com/viewline/viewline/internal/base/omit"

func (s *Server) omits(rule omit.Rule) bool { return s.options.Omit.Has(rule) }

func (c *call) omits(rule omit.Rule) bool { return c.server.omits(rule) }

func (t *timestamps) omits(rule omit.Rule) bool { return t.server.omits(rule) }

func (d *diskDriver) omits(rule omit.Rule) bool { return d.server.omits(rule) }

type ruleSet = omit.Set

// SetOmitted disables rules.
func (b *timestampBlock) SetOmitted(rules omit.Set) { b.omitted = rules }
