package locktable

import "github.com/viewline/viewline/internal/base/omit"

// The rules for mutual exclusion and against deadlock. Only the mutant build can disable them.
const (
	// RuleConflictWaits: a lock is not granted while a conflicting one is ahead of it.
	RuleConflictWaits omit.Rule = iota
	// RuleYoungerDies: a transaction never waits for an older one, so waits cannot form a cycle.
	RuleYoungerDies
	// RuleGrantNeedsAllLocks: a release ends a wait only if none of the waiter's locks is still blocked.
	RuleGrantNeedsAllLocks
)
