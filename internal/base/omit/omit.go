// Package omit names the safety rules that a test disables, to check that their absence is detected.
//
// A Set has no effect in a normal build, which contains no code that reads it. `make mutants` compiles that code
// in through an overlay; see internal/testing/mutants.
package omit

// Enabled reports whether this build contains the mutants.
const Enabled = false

// RulesMax is the number of rules that one package can have.
const RulesMax = 255

// Rule identifies a rule within its package, which declares its rules in rules.go.
type Rule uint8

// Set holds up to eight disabled rules, one in each byte, as its number plus 1. The zero Set disables none.
type Set uint64

// Of returns the Set of the given rules.
func Of(rules ...Rule) Set {
	var set Set
	for _, rule := range rules {
		if set>>56 != 0 {
			panic("omit: more than eight rules in a Set")
		}
		set = set<<8 | Set(rule+1)
	}
	return set
}

// mutant is a value whose type has mutants.
type mutant interface{ SetOmitted(Set) }

// Apply disables rules in a value whose options have no Set. The overlay gives such a value the method SetOmitted.
func (s Set) Apply(value any) {
	if Enabled {
		value.(mutant).SetOmitted(s)
	}
}
