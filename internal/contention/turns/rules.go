package turns

import "github.com/viewline/viewline/internal/omit"

// firstRule leaves the lower numbers to the clerk, so that one omit.Set can hold the rules of both packages.
const firstRule = 128

// The special cases of turns. Each has a scenario in the tests of package clerk, which shows the harm without it.
const (
	// When a turn ends.

	// RuleTurnEnds: a run that takes much longer than usual loses its turn.
	RuleTurnEnds omit.Rule = firstRule + iota
	// RuleOwnRunLimitsTurn: without an estimate, the turn of a retry follows from the call's last run.
	RuleOwnRunLimitsTurn
	// RuleTurnAllowsVariation: a turn lasts several usual runs.
	RuleTurnAllowsVariation
	// RuleTurnAllowsPause: the turn of a very short function covers a pause of its process.
	RuleTurnAllowsPause
	// RuleTurnGrows: a retry gets twice the longest run of its call, so that a slow function does not starve.
	RuleTurnGrows
	// RuleTurnEndsAtDeadline: a run loses its turn at its deadline, even if its function does not return.
	RuleTurnEndsAtDeadline
	// RuleTurnFollowsDeadline: if the deadline moves, the end of the turn moves with it.
	RuleTurnFollowsDeadline
	// RuleTurnOutlastsExtendedDeadline: a deadline that excludes the function does not end its turn.
	RuleTurnOutlastsExtendedDeadline
	// RuleTurnEndsOnlyInFunction: a turn does not end during a read, which may be waiting for another key.
	RuleTurnEndsOnlyInFunction
	// RuleTurnExcludesWaits: the wait for another key does not use up a turn.
	RuleTurnExcludesWaits

	// Which reads wait.

	// RuleFirstRunDoesNotWait: a first run gives up its keys instead of waiting for another one.
	RuleFirstRunDoesNotWait
	// RuleRetryWaits: a retry waits even if it holds other keys.
	RuleRetryWaits
	// RuleIntentWaits: a run with a write intent waits even if it holds other keys.
	RuleIntentWaits
	// RuleIntentRejoins: a write intent waits even if its run has lost its turn.
	RuleIntentRejoins
	// RuleLostTurnReservesNothing: the other reads of a run that has lost its turn block nobody.
	RuleLostTurnReservesNothing
	// RuleRareNeedsCalls: a few calls that only read a key do not make it rarely written.
	RuleRareNeedsCalls
	// RuleUnknownWritesAreNoReads: a call that has not reached its commit does not make its keys rarely written.
	RuleUnknownWritesAreNoReads

	// Which runs may be wasted, to keep keys busy.

	// RuleLearnWrites: a first run does not wait for a key that only some calls write.
	RuleLearnWrites
	// RuleIntentIsNoGuess: calls with a write intent do not make the writes of a key uncertain.
	RuleIntentIsNoGuess
	// RuleLearnKeys: a first run does not wait for a key whose calls go on to read other hot keys.
	RuleLearnKeys
	// RuleLearnerSkipsCommit: such a run sends no commit if it would leave undecided writes at one of several shards.
	RuleLearnerSkipsCommit
	// RuleLoserPauses: a call that keeps losing its turn pauses, instead of running once for each older call.
	RuleLoserPauses
	// RuleOnlyHotKeysAreLearned: a first run does wait if the later keys have not blocked anybody.
	RuleOnlyHotKeysAreLearned
	// RuleRemoteCallKeepsFirstTurn: so does a remote client, because its retry reads one key after another too.
	RuleRemoteCallKeepsFirstTurn
	// RuleReadsAreOptimistic: in its first runs, a call does not block the writers of keys that it only reads.
	RuleReadsAreOptimistic
	// RuleOptimismEnds: later runs do, so that a reader does not starve.
	RuleOptimismEnds
	// RuleOptimismNeedsWrites: so does the retry of a run that has failed before its writes.
	RuleOptimismNeedsWrites
	// RuleWriterIsProtected: so does a retry on several shards that writes many of its keys, whose turns it would waste.
	RuleWriterIsProtected
	// RuleIntentKeepsOrder: a call with a write intent wants to save runs, so it is neither optimistic nor passes
	// others.
	RuleIntentKeepsOrder
	// RuleWasteNeedsTime: a call with time for only a few runs risks none of them.
	RuleWasteNeedsTime
	// RulePromiseLastWait: a run on one shard says so, and may then use idle keys ahead of older calls.
	RulePromiseLastWait
	// RulePromiseIsWithdrawn: it withdraws that before it waits at another shard, which could be a deadlock.
	RulePromiseIsWithdrawn
	// RuleHeldRunIsNotAwaited: it also does while the clerk holds back its read, behind reads that may wait for it.
	RuleHeldRunIsNotAwaited
	// RuleRetryWaitHasNoPromise: it also does in the wait before a retry, which includes the shards of blind writes.
	RuleRetryWaitHasNoPromise
	// RulePromiseFollowsMoves: it also does if a move takes a key of a blocked read to another shard.
	RulePromiseFollowsMoves

	// The estimate of the work.

	// RuleIgnoreLongest: one slow call does not change the estimate.
	RuleIgnoreLongest
	// RuleIgnoreTwoStalls: among many calls, two stalls are no sign of a slow function.
	RuleIgnoreTwoStalls
	// RuleCoverSlowFunctions: the estimate covers the slowest function that uses a key regularly, and not the typical
	// one.
	RuleCoverSlowFunctions
	// RulePreferWrittenKey: a call expects the work of the key that is written most often.
	RulePreferWrittenKey
	// RulePreferLongerWork: of keys that are written equally often, a call expects the longer work.
	RulePreferLongerWork
	// RuleRunExcludesWaits: a wait is not part of a run, or a long queue would earn long turns.
	RuleRunExcludesWaits
	// RuleTotalExcludesWait: a call's longest wait is not part of its work, or a long queue would refuse calls early.
	RuleTotalExcludesWait
	// RuleSkipUncontended: calls without a reservation have no profiles, which would displace those of hot keys.
	RuleSkipUncontended
	// RuleSkipCancelled: a cancelled call says nothing about its keys.
	RuleSkipCancelled
	// RuleSkipRefused: a call that never had its turn says nothing about its keys.
	RuleSkipRefused
	// RuleOnlyCommittedRuns: a run that fails does not lengthen the turns of others.
	RuleOnlyCommittedRuns
	// RuleOnlyCoverableRuns: a run that no timeout could cover does not lengthen the turns of others.
	RuleOnlyCoverableRuns
	// RuleLateCallDoubles: a call that ran out of time counts as twice its work.
	RuleLateCallDoubles
	// RuleRefreshEstimate: a waiting call learns from the calls that end ahead of it.
	RuleRefreshEstimate

	// When a wait ends.

	// RuleLeaveTimeForWork: a call leaves the queue while it still has the time for its work.
	RuleLeaveTimeForWork
	// RuleMargin: a call also keeps a margin, for work that takes longer than usual.
	RuleMargin
	// RuleMarginIsAShare: a short timeout has a short margin.
	RuleMarginIsAShare
	// RuleMarginIsBounded: the margin is at most marginMax, so a long timeout is almost all available for waiting.
	RuleMarginIsBounded
	// RuleSomeTimeToWait: a call may always wait for a quarter of its time, because the estimate may be wrong.
	RuleSomeTimeToWait
	// RuleCommitNeedsARoundTrip: a blocked commit keeps only the time for a round trip.
	RuleCommitNeedsARoundTrip
	// RuleRetryNeedsARun: the wait after a rejected commit keeps the time for another run.
	RuleRetryNeedsARun
	// RuleRetryExpectsOwnRun: a retry expects the work of its own last run, and not that of other calls.
	RuleRetryExpectsOwnRun
	// RuleWaitExcludesFunction: a deadline that excludes the function keeps no time for it.
	RuleWaitExcludesFunction
	// RuleWaitResumes: a call whose wait has ended waits again if it has gained time.
	RuleWaitResumes
	// RuleSmallGainDoesNotResume: it does not for a small gain, because its return costs the current turn a retry.
	RuleSmallGainDoesNotResume
	// RuleShardEndsWait: a call that is still in a queue asks once more, because its turn may have come.
	RuleShardEndsWait
	// RuleOlderShardIsLeft: a call does leave if an older shard reports an overdue request as blocked.
	RuleOlderShardIsLeft

	// Keys that a retry may no longer need.

	// RuleRefusalIsPostponed: a retry is not refused for a key that it has only waited for before it ran.
	RuleRefusalIsPostponed
	// RuleSilenceFollowsDeadline: a retry stops waiting for a silent shard while it still has time to commit.
	RuleSilenceFollowsDeadline

	// A reservation's timeout and priority.

	// RuleTimeoutCoversOwnRun: the timeout covers the longest run of the call.
	RuleTimeoutCoversOwnRun
	// RuleTimeoutCoversUsualRun: the timeout covers the usual run on the keys, so that a slow first run commits.
	RuleTimeoutCoversUsualRun
	// RuleTimeoutCoversRoundTrip: the timeout covers the round trip of a distant clerk.
	RuleTimeoutCoversRoundTrip
	// RuleTimeoutIgnoresHopelessRun: a run that no timeout could cover does not extend the timeout.
	RuleTimeoutIgnoresHopelessRun
	// RuleReadsRenew: a read renews the reservations at other shards.
	RuleReadsRenew
	// RuleRemoteCallKeepsItsAge: a remote client's call has the place of its first request.
	RuleRemoteCallKeepsItsAge
	// RuleTurnCoversRemoteRun: its first turn covers the run that it has made without one.
	RuleTurnCoversRemoteRun
	// RuleRemoteAgeIsBounded: that age is limited, because a shard ignores an implausible priority.
	RuleRemoteAgeIsBounded
	// RuleLateRenewalGoesFirst: the renewal of a lease does not wait for a long queue.
	RuleLateRenewalGoesFirst
	// RuleRenewalIsNotRefused: the renewal of a lease is never refused.
	RuleRenewalIsNotRefused
)
