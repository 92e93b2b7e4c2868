package order

import "github.com/viewline/viewline/internal/omit"

// The rules that make a backup the state at one timestamp. A test disables each to show that it is necessary.
const (
	// RuleAscend: no snapshot is earlier than one that was read before, or than the beginning of the backup.
	RuleAscend omit.Rule = iota
	// RuleUpToSnapshot: changes count as known only up to the newest snapshot. What is read from it may still lack later ones.
	RuleUpToSnapshot
	// RuleReadAgain: an object that changes after it was read is read again.
	RuleReadAgain
	// RuleAllSeen: the backup is complete only when the watch has returned all changes up to its timestamp.
	RuleAllSeen
	// RuleSinceSeen: after a watch was lost, objects count as unchanged only up to the last change that is known.
	RuleSinceSeen
	// RuleFollow: only the first snapshot needs no watch up to its timestamp.
	RuleFollow

	ruleCount
)
