package transfer

import "github.com/viewline/viewline/internal/base/omit"

func (f *Fetch) omits(rule omit.Rule) bool { return f.omitted.Has(rule) }

func (h *HoldSet) omits(rule omit.Rule) bool { return h.omitted.Has(rule) }

type ruleSet = omit.Set

func (f *Fetch) SetOmitted(rules omit.Set)    { f.omitted = rules }
func (h *HoldSet) SetOmitted(rules omit.Set)  { h.omitted = rules }
func (r *Received) SetOmitted(rules omit.Set) { r.omitted = rules }
