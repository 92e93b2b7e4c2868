package table

import "github.com/viewline/viewline/internal/base/omit"

func (t *Table) omits(rule omit.Rule) bool { return t.options.Omit.Has(rule) }
