package route

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules, also in the groups that the Router knows.
func (r *Router) SetOmitted(rules omit.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.omitted = rules
	for _, g := range r.groups {
		g.omitted = rules
	}
}

func (r *Router) omits(rule omit.Rule) bool { return r.omitted.Has(rule) }
func (g *group) omits(rule omit.Rule) bool  { return g.omitted.Has(rule) }

// mutated returns the mutant's value if a rule is omitted.
func mutated[T any](omitted bool, mutant, correct T) T {
	if omitted {
		return mutant
	}
	return correct
}
