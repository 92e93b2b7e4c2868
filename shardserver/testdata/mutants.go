package shardserver

import "github.com/viewline/viewline/internal/base/omit"

func (s *Server) omits(rule omit.Rule) bool { return s.options.omitted.Has(rule) }

func (c *call) omits(rule omit.Rule) bool { return c.server.omits(rule) }

func (t *timestamps) omits(rule omit.Rule) bool { return t.server.omits(rule) }

func (b *currentBatch) omits(rule omit.Rule) bool { return b.timestamps.omits(rule) }

func (d *diskDriver) omits(rule omit.Rule) bool { return d.server.omits(rule) }

type ruleSet = omit.Set

// SetOmitted disables rules.
func (b *timestampBlock) SetOmitted(rules omit.Set) { b.omitted = rules }

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }

func (o *Options) Omitted() omit.Set { return o.omitted }

// inherit passes the disabled rules on to the options of another package.
func inherit[T any](s *Server, options T) T { return omit.In(s.options.omitted, options) }
