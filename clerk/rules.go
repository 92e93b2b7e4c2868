package clerk

import "github.com/viewline/viewline/internal/omit"

// The safety rules of the clerk, and the special cases of turns. Only the mutant build can disable them. Each special
// case has a scenario in turn_scenarios_test.go, which shows the harm without it.
const (
	// ruleRescan: when slots have moved, a scan continues at all shards from its last result.
	ruleRescan omit.Rule = iota
	// rulePrefetchedScanNeedsFormat: a transaction with a scan uses a prefetched timestamp only at shards that check
	// its ranges for later writes.
	rulePrefetchedScanNeedsFormat
	// rulePrefetchedScanKeepsMap: it does so only if those ranges cannot have moved to other shards.
	rulePrefetchedScanKeepsMap
	// ruleRewatch: when slots have moved, a watch continues at all shards from the last change that it has returned.
	ruleRewatch
	// ruleTolerantReadsOnly: a commit refreshes a read only if every read of that key has tolerated renewals.
	ruleTolerantReadsOnly
	// ruleRenewalsOnly: a commit refreshes its reads only if nothing but renewals has changed their values.
	ruleRenewalsOnly
	// ruleFoldExcludesAbsent: a folded add fits an absent key only if it creates the key as its writes would.
	ruleFoldExcludesAbsent
	// ruleFoldCreatesIfAbsent: the put that creates a folded key commits only if the key is still absent.
	ruleFoldCreatesIfAbsent
	// ruleResolvedWriteKeepsExpiry: the write that replaces several atomic operations keeps the key's expiry.
	ruleResolvedWriteKeepsExpiry
	// ruleReadsEndWithContext: a read fails once its context or that of Update has ended, even if it needs no request.
	ruleReadsEndWithContext
	// ruleStaleRunEnds: a run that keeps repeating reads gets an error once one of its reads is stale.
	ruleStaleRunEnds
	// ruleStaleRunIsRetried: such a run is retried even if its reads have become valid again.
	ruleStaleRunIsRetried
	// ruleCheckToleratesRenewals: a renewal that the commit would tolerate does not end a run.
	ruleCheckToleratesRenewals

	// Consistent reads. Their scenarios are in cluster_consistent_test.go.

	// ruleSnapshotIsFresh: the snapshot of a run is issued after the run has begun.
	ruleSnapshotIsFresh
	// ruleOnlySnapshotValues: a run does not use the values that came with the rejection of the previous one.
	ruleOnlySnapshotValues
	// ruleAdvanceKeepsReads: the snapshot advances only if no read of the run has changed.
	ruleAdvanceKeepsReads
	// ruleAdvanceDropsReadAhead: values that were read ahead do not outlast their snapshot.
	ruleAdvanceDropsReadAhead
	// ruleScanFollowsSnapshot: a scan in progress continues at the advanced snapshot.
	ruleScanFollowsSnapshot
	// ruleSharedSnapshotStays: a snapshot that Txn.Snapshot has returned does not advance.
	ruleSharedSnapshotStays
	// ruleConditionsAreValidated: a run with a condition is validated, even if it writes nothing.
	ruleConditionsAreValidated
	// ruleConsistentRetryTakesTurns: a retry takes its turn before it reads from a snapshot.
	ruleConsistentRetryTakesTurns
	// ruleHotKeysTakeTurns: so does a first run, at a contended key that calls usually write.
	ruleHotKeysTakeTurns
	// ruleScanTakesTurn: so does a scan of a range in which the call has had a conflict.
	ruleScanTakesTurn
	// ruleSharedSnapshotFollowsTurn: the retry of a run that has called Txn.Snapshot begins with its turn.
	ruleSharedSnapshotFollowsTurn
	// ruleTurnAdvancesSnapshot: a turn advances the snapshot, so that a function can read a hot key late.
	ruleTurnAdvancesSnapshot
	// ruleAdvancesAreLimited: the reads of a run are linear in its keys.
	ruleAdvancesAreLimited
	// ruleSnapshotIsReadAhead: a retry reads the keys of the previous run from its snapshot in one round.
	ruleSnapshotIsReadAhead

	// When a turn ends.

	// ruleTurnEnds: a run that takes much longer than usual loses its turn.
	ruleTurnEnds
	// ruleOwnRunLimitsTurn: without an estimate, the turn of a retry follows from the call's last run.
	ruleOwnRunLimitsTurn
	// ruleTurnAllowsVariation: a turn lasts several usual runs.
	ruleTurnAllowsVariation
	// ruleTurnAllowsPause: the turn of a very short function covers a pause of its process.
	ruleTurnAllowsPause
	// ruleTurnGrows: a retry gets twice the longest run of its call, so that a slow function does not starve.
	ruleTurnGrows
	// ruleTurnEndsAtDeadline: a run loses its turn at its deadline, even if its function does not return.
	ruleTurnEndsAtDeadline
	// ruleTurnFollowsDeadline: if the deadline moves, the end of the turn moves with it.
	ruleTurnFollowsDeadline
	// ruleTurnOutlastsExtendedDeadline: a deadline that excludes the function does not end its turn.
	ruleTurnOutlastsExtendedDeadline
	// ruleTurnEndsOnlyInFunction: a turn does not end during a read, which may be waiting for another key.
	ruleTurnEndsOnlyInFunction
	// ruleTurnExcludesWaits: the wait for another key does not use up a turn.
	ruleTurnExcludesWaits
	// ruleTurnEndsWithCall: a call that returns without a commit releases its keys.
	ruleTurnEndsWithCall

	// Which reads wait.

	// ruleFirstRunDoesNotWait: a first run gives up its keys instead of waiting for another one.
	ruleFirstRunDoesNotWait
	// ruleRetryWaits: a retry waits even if it holds other keys.
	ruleRetryWaits
	// ruleIntentWaits: a run with a write intent waits even if it holds other keys.
	ruleIntentWaits
	// ruleIntentRejoins: a write intent waits even if its run has lost its turn.
	ruleIntentRejoins
	// ruleLostTurnReservesNothing: the other reads of a run that has lost its turn block nobody.
	ruleLostTurnReservesNothing
	// ruleRarelyWrittenIsShared: first runs do not take turns at a key that few calls write.
	ruleRarelyWrittenIsShared
	// ruleRareNeedsCalls: a few calls that only read a key do not make it rarely written.
	ruleRareNeedsCalls
	// ruleUnknownWritesAreNoReads: a call that has not reached its commit does not make its keys rarely written.
	ruleUnknownWritesAreNoReads
	// ruleGuessUnseenWrites: after a remote client's failed run, the retry expects to write the keys that usually are.
	ruleGuessUnseenWrites
	// ruleRetryExpectsItsWrites: a retry tells the shard which of its keys the previous run wrote.
	ruleRetryExpectsItsWrites

	// Which runs may be wasted, to keep keys busy.

	// ruleLearnWrites: a first run does not wait for a key that only some calls write.
	ruleLearnWrites
	// ruleIntentIsNoGuess: calls with a write intent do not make the writes of a key uncertain.
	ruleIntentIsNoGuess
	// ruleLearnKeys: a first run does not wait for a key whose calls go on to read other hot keys.
	ruleLearnKeys
	// ruleLearnerSkipsCommit: such a run sends no commit if it would leave undecided writes at one of several shards.
	ruleLearnerSkipsCommit
	// ruleLoserPauses: a call that keeps losing its turn pauses, instead of running once for each older call.
	ruleLoserPauses
	// ruleOnlyHotKeysAreLearned: a first run does wait if the later keys have not blocked anybody.
	ruleOnlyHotKeysAreLearned
	// ruleRemoteCallKeepsFirstTurn: so does a remote client, because its retry reads one key after another too.
	ruleRemoteCallKeepsFirstTurn
	// ruleReadsAreOptimistic: in its first runs, a call does not block the writers of keys that it only reads.
	ruleReadsAreOptimistic
	// ruleOptimismEnds: later runs do, so that a reader does not starve.
	ruleOptimismEnds
	// ruleOptimismNeedsWrites: so does the retry of a run that has failed before its writes.
	ruleOptimismNeedsWrites
	// ruleWriterIsProtected: so does a retry on several shards that writes many of its keys, whose turns it would waste.
	ruleWriterIsProtected
	// ruleIntentKeepsOrder: a call with a write intent wants to save runs, so it is neither optimistic nor passes others.
	ruleIntentKeepsOrder
	// ruleWasteNeedsTime: a call with time for only a few runs risks none of them.
	ruleWasteNeedsTime
	// rulePromiseLastWait: a run on one shard says so, and may then use idle keys ahead of older calls.
	rulePromiseLastWait
	// rulePromiseIsWithdrawn: it withdraws that before it waits at another shard, which could be a deadlock.
	rulePromiseIsWithdrawn
	// ruleHeldRunIsNotAwaited: it also does while the clerk holds back its read, behind reads that may wait for it.
	ruleHeldRunIsNotAwaited
	// ruleRetryWaitHasNoPromise: it also does in the wait before a retry, which includes the shards of blind writes.
	ruleRetryWaitHasNoPromise
	// rulePromiseFollowsMoves: it also does if a move takes a key of a blocked read to another shard.
	rulePromiseFollowsMoves

	// The estimate of the work.

	// ruleIgnoreLongest: one slow call does not change the estimate.
	ruleIgnoreLongest
	// ruleIgnoreTwoStalls: among many calls, two stalls are no sign of a slow function.
	ruleIgnoreTwoStalls
	// ruleCoverSlowFunctions: the estimate covers the slowest function that uses a key regularly, and not the typical
	// one.
	ruleCoverSlowFunctions
	// rulePreferWrittenKey: a call expects the work of the key that is written most often.
	rulePreferWrittenKey
	// rulePreferLongerWork: of keys that are written equally often, a call expects the longer work.
	rulePreferLongerWork
	// ruleRunExcludesWaits: a wait is not part of a run, or a long queue would earn long turns.
	ruleRunExcludesWaits
	// ruleTotalExcludesWait: a call's longest wait is not part of its work, or a long queue would refuse calls early.
	ruleTotalExcludesWait
	// ruleSkipUncontended: calls without a reservation have no profiles, which would displace those of hot keys.
	ruleSkipUncontended
	// ruleSkipCancelled: a cancelled call says nothing about its keys.
	ruleSkipCancelled
	// ruleSkipRefused: a call that never had its turn says nothing about its keys.
	ruleSkipRefused
	// ruleOnlyCommittedRuns: a run that fails does not lengthen the turns of others.
	ruleOnlyCommittedRuns
	// ruleOnlyCoverableRuns: a run that no timeout could cover does not lengthen the turns of others.
	ruleOnlyCoverableRuns
	// ruleLateCallDoubles: a call that ran out of time counts as twice its work.
	ruleLateCallDoubles
	// ruleRefreshEstimate: a waiting call learns from the calls that end ahead of it.
	ruleRefreshEstimate

	// When a wait ends.

	// ruleLeaveTimeForWork: a call leaves the queue while it still has the time for its work.
	ruleLeaveTimeForWork
	// ruleMargin: a call also keeps a margin, for work that takes longer than usual.
	ruleMargin
	// ruleMarginIsAShare: a short timeout has a short margin.
	ruleMarginIsAShare
	// ruleMarginIsBounded: the margin is at most marginMax, so a long timeout is almost all available for waiting.
	ruleMarginIsBounded
	// ruleSomeTimeToWait: a call may always wait for a quarter of its time, because the estimate may be wrong.
	ruleSomeTimeToWait
	// ruleCommitNeedsARoundTrip: a blocked commit keeps only the time for a round trip.
	ruleCommitNeedsARoundTrip
	// ruleRetryNeedsARun: the wait after a rejected commit keeps the time for another run.
	ruleRetryNeedsARun
	// ruleRetryExpectsOwnRun: a retry expects the work of its own last run, and not that of other calls.
	ruleRetryExpectsOwnRun
	// ruleWaitExcludesFunction: a deadline that excludes the function keeps no time for it.
	ruleWaitExcludesFunction
	// ruleWaitResumes: a call whose wait has ended waits again if it has gained time.
	ruleWaitResumes
	// ruleSmallGainDoesNotResume: it does not for a small gain, because its return costs the current turn a retry.
	ruleSmallGainDoesNotResume
	// ruleShardEndsWait: a call that is still in a queue asks once more, because its turn may have come.
	ruleShardEndsWait
	// ruleOlderShardIsLeft: a call does leave if an older shard reports an overdue request as blocked.
	ruleOlderShardIsLeft

	// What a retry reads.

	// ruleReadAhead: a retry reads the keys of the previous run in one round.
	ruleReadAhead
	// ruleRejectionHasValues: a retry uses the values that came with the rejection.
	ruleRejectionHasValues
	// ruleKnownValuesPrefetch: a retry that sends no read still fetches its timestamp during its function.
	ruleKnownValuesPrefetch
	// ruleKnownValuesExpire: a run does not use values that arrived long before it asks for them.
	ruleKnownValuesExpire
	// ruleOptionalKeyRefusesNothing: a retry is not refused for a key that it has only read ahead.
	ruleOptionalKeyRefusesNothing
	// ruleRefusalIsPostponed: nor is it refused for a key that it has only waited for before it ran.
	ruleRefusalIsPostponed
	// ruleNeededKeyRefuses: a retry is refused at once for a key that it has asked for. After a second read, it would
	// seem to have had its turn.
	ruleNeededKeyRefuses
	// ruleSkipSilentShard: a retry does not wait for a shard of the previous run that is known to be silent.
	ruleSkipSilentShard
	// ruleLeaveSilentShard: a retry stops waiting for a shard of the previous run that becomes silent.
	ruleLeaveSilentShard
	// ruleSilenceFollowsDeadline: a retry stops waiting for a silent shard while it still has time to commit.
	ruleSilenceFollowsDeadline

	// A reservation's timeout and priority.

	// ruleTimeoutCoversOwnRun: the timeout covers the longest run of the call.
	ruleTimeoutCoversOwnRun
	// ruleTimeoutCoversUsualRun: the timeout covers the usual run on the keys, so that a slow first run commits.
	ruleTimeoutCoversUsualRun
	// ruleTimeoutCoversRoundTrip: the timeout covers the round trip of a distant clerk.
	ruleTimeoutCoversRoundTrip
	// ruleTimeoutIgnoresHopelessRun: a run that no timeout could cover does not extend the timeout.
	ruleTimeoutIgnoresHopelessRun
	// ruleReadsRenew: a read renews the reservations at other shards.
	ruleReadsRenew
	// ruleRemoteCallKeepsItsAge: a remote client's call has the place of its first request.
	ruleRemoteCallKeepsItsAge
	// ruleTurnCoversRemoteRun: its first turn covers the run that it has made without one.
	ruleTurnCoversRemoteRun
	// ruleRemoteAgeIsBounded: that age is limited, because a shard ignores an implausible priority.
	ruleRemoteAgeIsBounded
	// ruleLateRenewalGoesFirst: the renewal of a lease does not wait for a long queue.
	ruleLateRenewalGoesFirst
	// ruleRenewalIsNotRefused: the renewal of a lease is never refused.
	ruleRenewalIsNotRefused

	// The rounds of reads that the gate expects.

	// ruleRoundsAreCapped: one call with many rounds does not delay the admission of others.
	ruleRoundsAreCapped
)
