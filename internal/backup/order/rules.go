package order

import "github.com/viewline/viewline/internal/omit"

// The rules that make a backup the state at one timestamp. A test disables each to show that it is necessary.
const (
	// RuleAscend: snapshots never go back in time, nor precede the start of the backup.
	RuleAscend omit.Rule = iota
	// RuleUpToSnapshot: changes count as known only up to the current snapshot. A read from it may miss later ones.
	RuleUpToSnapshot
	// RuleReadAgain: a key that changes after it was read is read again.
	RuleReadAgain
	// RuleAllSeen: the backup is complete only when the watch has returned all changes up to its timestamp.
	RuleAllSeen
	// RuleSinceSeen: after a lost watch, keys count as unchanged only up to the last known change.
	RuleSinceSeen
	// RuleFollow: every snapshot but the first needs a watch up to its timestamp.
	RuleFollow

	ruleCount
)
