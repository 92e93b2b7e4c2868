package turns

import "github.com/viewline/viewline/internal/base/omit"

// firstRule leaves the lower numbers to the clerk, so that one omit.Set can hold the rules of both packages.
const firstRule = 128

// The special cases of turns, under their five principles. Each has a scenario in the tests of package clerk, which
// shows the harm without it, and one in testdata/scripts, which shows the decision.
const (
	// A turn is as long as its function needs, and no longer.

	// RuleTurnEnds: a run that takes much longer than usual loses its turn.
	RuleTurnEnds omit.Rule = firstRule + iota
	// RuleNewKeyHasClerksRun: at a key without an estimate, the usual run is that of the clerk's other calls.
	RuleNewKeyHasClerksRun
	// RuleTurnAllowsVariation: a turn lasts several usual runs.
	RuleTurnAllowsVariation
	// RuleTurnAllowsPause: the turn of a very short function covers a pause of its process.
	RuleTurnAllowsPause
	// RuleTurnGrows: a retry gets twice the long runs of its call, so that a slow function does not starve.
	RuleTurnGrows
	// RuleOneLongRunIsAStall: a turn grows only after the second long run, unless a further run would cost too much.
	RuleOneLongRunIsAStall
	// RuleTurnIgnoresHopelessRun: a run that no timeout could cover does not lengthen the turn.
	RuleTurnIgnoresHopelessRun
	// RuleTurnCoversRemoteRun: the first turn of a remote client covers the run that it has made without one.
	RuleTurnCoversRemoteRun
	// RuleTurnEndsOnlyInFunction: a turn does not end during a read, which may be waiting for another key.
	RuleTurnEndsOnlyInFunction
	// RuleTurnExcludesWaits: the wait for another key does not use up a turn.
	RuleTurnExcludesWaits
	// RuleTimeoutCoversTurn: a reservation does not time out during its turn.
	RuleTimeoutCoversTurn
	// RuleReadsRenew: a read renews the reservations at other shards.
	RuleReadsRenew

	// A call holds only the keys that it is using.

	// RuleWaitWithoutKeys: a call that is blocked at one shard releases its keys at the others.
	RuleWaitWithoutKeys
	// RuleFirstRunDoesNotWait: a first run gives up its keys instead of waiting for another one.
	RuleFirstRunDoesNotWait
	// RuleLearnWrites: a first run does not wait for a key that only some calls write.
	RuleLearnWrites
	// RuleLearnKeys: nor for a key whose calls go on to many rounds of reads, which the retry makes in one.
	RuleLearnKeys
	// RuleLostTurnReservesNothing: the other reads of a run that has lost its turn block nobody.
	RuleLostTurnReservesNothing
	// RuleLearnerSkipsCommit: a run that has given up its turn sends no commit to several shards, where it would
	// leave undecided writes.
	RuleLearnerSkipsCommit
	// RuleReadsAreOptimistic: in its first runs, a call does not block the writers of keys that it only reads.
	RuleReadsAreOptimistic
	// RulePromiseLastWait: a run that waits at no other shard says so, and may use idle keys ahead of older calls.
	RulePromiseLastWait
	// RulePromiseIsWithdrawn: it withdraws that before it waits at another shard, which could be a deadlock.
	RulePromiseIsWithdrawn
	// RuleHeldRunIsNotAwaited: it also does while the clerk holds back its read, behind reads that may wait for it.
	RuleHeldRunIsNotAwaited

	// A call that cannot afford to lose keeps the order of age.

	// RuleTriesEnd: a call releases its keys only as often as its function is worth, so that it does not starve.
	RuleTriesEnd
	// RuleRetryWaits: a retry waits even if it holds other keys.
	RuleRetryWaits
	// RuleOptimismEnds: a later run blocks the writers of all its keys until its commit is decided, so that a reader
	// does not starve.
	RuleOptimismEnds
	// RuleOptimismNeedsWrites: so does the retry of a run that has failed before its writes.
	RuleOptimismNeedsWrites
	// RuleWriterIsProtected: so does a retry on several shards that writes many of its keys, whose turns it would waste.
	RuleWriterIsProtected
	// RuleWasteNeedsTime: a call with time for only a few runs risks none of them.
	RuleWasteNeedsTime
	// RuleIntentWaits: a run with a write intent waits even if it holds other keys.
	RuleIntentWaits
	// RuleIntentRejoins: a write intent waits even if its run has lost its turn.
	RuleIntentRejoins
	// RuleIntentKeepsOrder: a call with a write intent wants to save runs, so it is neither optimistic nor passes
	// others.
	RuleIntentKeepsOrder
	// RuleIntentIsNoGuess: calls with a write intent do not make the writes of a key uncertain.
	RuleIntentIsNoGuess
	// RuleRemoteCallKeepsItsAge: a remote client's call has the place of its first request.
	RuleRemoteCallKeepsItsAge
	// RuleAgeIsBounded: a call joins a queue with a limited age, because a shard ignores an implausible priority.
	RuleAgeIsBounded
	// RuleLateRenewalGoesFirst: the renewal of a lease does not wait for a long queue.
	RuleLateRenewalGoesFirst
	// RuleRenewalIsNotRefused: the renewal of a lease is never refused.
	RuleRenewalIsNotRefused

	// A call expects the work of the recent calls on its keys.

	// RuleIgnoreLongest: one slow call does not change the estimate.
	RuleIgnoreLongest
	// RuleCoverSlowFunctions: the estimate covers the slowest function that uses a key regularly, and not the typical
	// one.
	RuleCoverSlowFunctions
	// RuleRunExcludesWaits: a wait is not part of a run, or a long queue would earn long turns.
	RuleRunExcludesWaits
	// RuleTotalExcludesWait: a call's longest wait is not part of its work, or a long queue would refuse calls early.
	RuleTotalExcludesWait
	// RuleSkipUncontended: calls without a reservation have no profiles, which would displace those of hot keys.
	RuleSkipUncontended
	// RuleOnlyCommittedRuns: a call that fails says nothing about its keys.
	RuleOnlyCommittedRuns
	// RuleLateCallDoubles: one that has had its turn, and then ran out of time, counts as twice its work.
	RuleLateCallDoubles
	// RuleRefreshEstimate: a waiting call learns from the calls that end ahead of it.
	RuleRefreshEstimate
	// RuleRetryExpectsOwnRun: a retry expects the work of its own last run, and not that of other calls.
	RuleRetryExpectsOwnRun

	// A call waits for as long as it can still finish.

	// RuleLeaveTimeForWork: a call leaves the queue while it still has the time for its work.
	RuleLeaveTimeForWork
	// RuleMargin: a call also keeps a margin, for work that takes longer than usual.
	RuleMargin
	// RuleSomeTimeToWait: a call may always wait for a quarter of its time, because the estimate may be wrong.
	RuleSomeTimeToWait
	// RuleWaitExcludesFunction: a deadline that excludes the function keeps no time for it.
	RuleWaitExcludesFunction
	// RuleWaitResumes: a call whose wait has ended waits again if it has gained time.
	RuleWaitResumes
	// RuleSmallGainDoesNotResume: it does not for a small gain, because its return costs the current turn a retry.
	RuleSmallGainDoesNotResume
	// RuleSilenceFollowsDeadline: a retry stops waiting for a silent shard while it still has time to commit.
	RuleSilenceFollowsDeadline
)
