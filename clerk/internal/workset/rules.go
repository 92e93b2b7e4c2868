package workset

import "github.com/viewline/viewline/internal/base/omit"

// firstRule leaves the other numbers to the clerk and its other packages, which share one omit.Set.
const firstRule = 96

// The rules of a Set. Their scenarios are in the tests of package clerk.
const (
	// RuleFoldExcludesAbsent: a folded add fits an absent key only if it creates the key as its writes would.
	RuleFoldExcludesAbsent omit.Rule = firstRule + iota
	// RuleFoldCreatesIfAbsent: the put that creates a folded key commits only if the key is still absent.
	RuleFoldCreatesIfAbsent
	// RuleResolvedWriteKeepsExpiry: the write that replaces several atomic operations keeps the key's expiry.
	RuleResolvedWriteKeepsExpiry
	// RuleOverflowForbidsWrites: a run that has not recorded all its reads cannot write.
	RuleOverflowForbidsWrites
	// RuleDrainedKeysAreSkipped: a scan skips the keys that the run has taken from the start of its range.
	RuleDrainedKeysAreSkipped
	// RuleDrainEndsAtOwnKey: it skips no key that the run has written.
	RuleDrainEndsAtOwnKey
	// RuleDrainEndsAtStoredKey: it skips no stored key that the run has not deleted.
	RuleDrainEndsAtStoredKey
	// RuleWriteEndsDrain: it skips nothing once the run has written into the drained part.
	RuleWriteEndsDrain
)
