// Package omit names the safety rules that a test disables, to check that their absence is detected.
//
// A Set has no effect in a normal build, which contains no code that reads it. `make mutants` compiles that code
// in through an overlay; see internal/testing/mutants.
package omit

import "strings"

// Enabled reports whether this build contains the mutants.
const Enabled = false

// Rule names a rule of a package's testdata/rules.txt, such as "history.RuleFloor".
type Rule string

// Set holds disabled rules, separated by commas. The empty Set disables none.
type Set string

// Of returns the Set of the given rules. It panics if a name does not have the form of a Rule; a test of
// internal/testing/mutants checks that each name of that form exists.
func Of(rules ...Rule) Set {
	names := make([]string, len(rules))
	for i, rule := range rules {
		if !strings.Contains(string(rule), ".Rule") {
			panic("omit: " + rule + " is not the name of a rule")
		}
		names[i] = string(rule)
	}
	return Set(strings.Join(names, ","))
}

// mutant is a value whose type has mutants.
type mutant interface{ SetOmitted(Set) }

// Apply disables rules in a value, to which the overlay must give the method SetOmitted.
func (s Set) Apply(value any) {
	if Enabled {
		value.(mutant).SetOmitted(s)
	}
}

// In returns a value in which the rules are disabled. A pointer's target is changed; any other value is copied.
func In[T any](rules Set, value T) T {
	if Enabled {
		if pointer, ok := any(value).(mutant); ok {
			pointer.SetOmitted(rules)
		} else {
			rules.Apply(&value)
		}
	}
	return value
}

// InEach disables the rules in each value of a slice, and returns the slice.
func InEach[T any](rules Set, values []T) []T {
	for i := range values {
		values[i] = In(rules, values[i])
	}
	return values
}

// holder is a value from which tests copy the disabled rules.
type holder interface{ Omitted() Set }

// From returns the disabled rules of a value, to which the overlay must give the method Omitted.
func From(value any) Set {
	if Enabled {
		return value.(holder).Omitted()
	}
	return ""
}
