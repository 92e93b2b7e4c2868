package order

import "github.com/viewline/viewline/internal/base/omit"

// The rules that make a backup the state at one timestamp. A test disables each to show that it is necessary.
const (
	// RuleAscend: snapshots never go back in time, nor precede the start of the backup.
	RuleAscend omit.Rule = iota
	// RuleKeepLater: a read from a snapshot leaves the later changes of its key pending.
	RuleKeepLater
	// RuleReadAgain: a key that changes after it was read is read again.
	RuleReadAgain
	// RuleAheadOfScan: a change above the current snapshot is pending, even if the scan has not reached its key.
	RuleAheadOfScan
	// RuleAllSeen: the backup is complete only when the watch has returned all changes up to its timestamp.
	RuleAllSeen
	// RuleNothingDue: the backup is complete only when every key that changed up to its timestamp was read again.
	RuleNothingDue
	// RuleSinceSeen: after a lost watch, keys count as unchanged only up to the first change that the backup lacks.
	RuleSinceSeen
	// RuleFollow: every snapshot but the first needs a watch up to its timestamp.
	RuleFollow

	ruleCount
)
