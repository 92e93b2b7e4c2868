package filestore

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (s *Store) SetOmitted(rules omit.Set) { s.omitted = rules }

func (s *Store) omits(rule omit.Rule) bool    { return s.omitted.Has(rule) }
func (f *newFile) omits(rule omit.Rule) bool  { return f.store.omits(rule) }
func (b *builder) omits(rule omit.Rule) bool  { return b.store.omits(rule) }
func (r *Receiver) omits(rule omit.Rule) bool { return r.store.omits(rule) }
func (v *verifier) omits(rule omit.Rule) bool { return v.store.omits(rule) }
