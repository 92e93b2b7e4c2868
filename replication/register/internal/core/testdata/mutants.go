package core

import "github.com/viewline/viewline/internal/base/omit"

func (m *Member) SetOmitted(set omit.Set) { m.omitted = set }

func (m *Member) omits(rule omit.Rule) bool { return m.omitted.Has(rule) }

type omittedRules = omit.Set

// oldestOperation returns the operation with the lowest sequence number, or nil.
func (m *Member) oldestOperation() (oldest *operation) {
	for _, op := range m.operations {
		if oldest == nil || op.id.Sequence < oldest.id.Sequence {
			oldest = op
		}
	}
	return oldest
}

// newest returns the latest write of a key, durable or not.
func (m *Member) newest(key string) Write {
	w := m.synced[key]
	for _, requests := range [][]Message{m.syncing, m.queued} {
		for _, request := range requests {
			if request.Write.Key == key && request.Write.Tag.After(w.Tag) {
				w = request.Write
			}
		}
	}
	return w
}
