package terminate

import "github.com/viewline/viewline/internal/base/omit"

func (m *Machine) omits(rule omit.Rule) bool { return m.options.Omit.Has(rule) }
