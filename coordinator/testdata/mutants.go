package coordinator

import "github.com/viewline/viewline/internal/omit"

func (m *mover) omits(rule omit.Rule) bool { return m.server.options.Omit.Has(rule) }
