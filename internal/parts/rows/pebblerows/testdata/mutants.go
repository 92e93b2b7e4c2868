package pebblerows

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (c *Caches) SetOmitted(rules omit.Set) { c.rows.omitted = rules }

func (c *cachedRows) omits(rule omit.Rule) bool  { return c.shared.omitted.Has(rule) }
func (e *Engine) omits(rule omit.Rule) bool      { return e.options.Caches.rows.omitted.Has(rule) }
func (s *store) omits(rule omit.Rule) bool       { return s.engine.omits(rule) }
func (w *batchWriter) omits(rule omit.Rule) bool { return w.store.omits(rule) }
