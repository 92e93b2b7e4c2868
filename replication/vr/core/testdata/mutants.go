package core

import "github.com/viewline/viewline/internal/base/omit"

func (r *Replica) omits(rule omit.Rule) bool { return r != nil && r.config.omitted.Has(rule) }

// switches lets a part of a Replica read the disabled rules. The zero value, as in a unit test, disables none.
type switches struct{ r *Replica }

func (s switches) omits(rule omit.Rule) bool { return s.r.omits(rule) }

// mutate returns wrong if the rule is disabled, and otherwise correct.
func mutate[T any](r *Replica, rule omit.Rule, correct, wrong T) T {
	if r.omits(rule) {
		return wrong
	}
	return correct
}

// appendUnlinked appends the entries of a later view without a state transfer (RulePrepareView).
func (r *Replica) appendUnlinked(m *Message) {
	previous, _ := r.log.hashAt(r.log.last())
	for _, e := range m.Entries {
		e.Hash = chain(previous, e.Op, e.View, e.Kind, e.Payload)
		r.log.append(e)
		previous = e.Hash
	}
	r.view, r.lastNormalView = m.View, m.View
	r.sendPrepareOK()
}

// acceptUnrequested accepts a NEWSTATE that matches no pending request (RuleNewStateAsked).
func (r *Replica) acceptUnrequested(m *Message) {
	if m.View == 0 || m.Checkpoint.Op > 0 || r.primary != nil || r.status == StatusStopped {
		return
	}
	if hash, ok := r.log.hashAt(m.First - 1); !ok || hash != m.PreviousHash {
		return
	}
	r.replaceAbove(m.First-1, m.Entries)
	r.viewChange = nil
	r.status, r.view, r.lastNormalView = StatusNormal, m.View, m.View
}

// now returns the replica's clock reading (RuleLeaseFromSending).
func (s switches) now() uint64 {
	if s.r == nil {
		return 0
	}
	return s.r.now
}

type ruleSet = omit.Set

func (c *Config) SetOmitted(rules omit.Set) { c.omitted = rules }
