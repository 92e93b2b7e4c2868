package route

import "github.com/viewline/viewline/internal/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (g *gate) SetOmitted(rules omit.Set) {
	g.omitted, g.reads.omitted, g.commit.omitted = rules, rules, rules
}

// SetOmitted disables rules other than those of the gates.
func (r *Router) SetOmitted(rules omit.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.omitted = rules
}

func (r *Router) omits(rule omit.Rule) bool     { return r.omitted.Has(rule) }
func (g *gate) omits(rule omit.Rule) bool       { return g.omitted.Has(rule) }
func (m *delayModel) omits(rule omit.Rule) bool { return m.omitted.Has(rule) }
func (r *request) omits(rule omit.Rule) bool    { return r.group.gate.omits(rule) }

// mutated returns the mutant's value if a rule is omitted.
func mutated[T any](omitted bool, mutant, correct T) T {
	if omitted {
		return mutant
	}
	return correct
}
