package control

import "github.com/viewline/viewline/internal/base/omit"

// firstRule leaves the other numbers to the clerk and its other packages, which share one omit.Set.
const firstRule = 64

// The special cases of Turns that package turns does not decide. Each has a scenario in the tests of package clerk.
const (
	// A call holds only the keys that it is using.

	// RuleTurnEndsWithCall: a call that returns without a commit releases its keys.
	RuleTurnEndsWithCall omit.Rule = firstRule + iota
	// RuleRarelyWrittenIsShared: first runs do not take turns at a key that few calls write.
	RuleRarelyWrittenIsShared
	// RuleRetryExpectsItsWrites: a retry tells the shard which of its keys the previous run wrote, and in which of its
	// scanned ranges.
	RuleRetryExpectsItsWrites

	// A turn is as long as its function needs, and no longer.

	// RuleReadAhead: a retry reads the keys of the previous run in one round.
	RuleReadAhead
	// RuleRejectionHasValues: a retry uses the values that came with the rejection.
	RuleRejectionHasValues
	// RuleOptionalKeyRefusesNothing: a retry is not refused for a key that it has only read ahead.
	RuleOptionalKeyRefusesNothing
	// RuleNeededKeyRefuses: a retry is refused at once for a key that it has asked for. After a second read, it would
	// seem to have had its turn.
	RuleNeededKeyRefuses
	// RuleLeaveSilentShard: a retry stops waiting for a shard of the previous run that is silent.
	RuleLeaveSilentShard

	// A call that cannot afford to lose keeps the order of age.

	// RuleHotKeysTakeTurns: a first run takes its turn before it reads a key from a snapshot that calls usually write.
	RuleHotKeysTakeTurns
	// RuleSharedSnapshotFollowsTurn: the retry of a run that has called Txn.Snapshot begins with its turn.
	RuleSharedSnapshotFollowsTurn
)
