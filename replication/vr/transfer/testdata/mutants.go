package transfer

import "github.com/viewline/viewline/internal/base/omit"

func (f *Fetch) omits(rule omit.Rule) bool { return f.omitted.Has(rule) }

func (h *HoldSet) omits(rule omit.Rule) bool { return h.omitted.Has(rule) }
