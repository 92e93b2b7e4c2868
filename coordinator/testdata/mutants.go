package coordinator

import "github.com/viewline/viewline/internal/base/omit"

func (m *mover) omits(rule omit.Rule) bool { return m.server.options.Omit.Has(rule) }
