package gate

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (g *Gate) SetOmitted(rules omit.Set) {
	g.omitted, g.reads.omitted, g.commit.omitted = rules, rules, rules
}

func (g *Gate) omits(rule omit.Rule) bool       { return g.omitted.Has(rule) }
func (m *delayModel) omits(rule omit.Rule) bool { return m.omitted.Has(rule) }

// mutated returns the mutant's value if a rule is omitted.
func mutated[T any](omitted bool, mutant, correct T) T {
	if omitted {
		return mutant
	}
	return correct
}
