package clerk

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules of the clerk, and the special cases of its retries. Packages control and turns have the other
// special cases. Only the mutant build can disable them. Each special case has a scenario in turn_scenarios_test.go,
// which shows the harm without it.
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
	// ruleReadsEndWithContext: a read fails once its context or that of Update has ended, even if it needs no request.
	ruleReadsEndWithContext
	// ruleStaleRunEnds: a run that keeps repeating reads gets an error once one of its reads is stale.
	ruleStaleRunEnds
	// ruleStaleRunIsRetried: such a run is retried even if its reads have become valid again.
	ruleStaleRunIsRetried
	// ruleCheckToleratesRenewals: a renewal that the commit would tolerate does not end a run.
	ruleCheckToleratesRenewals

	// ruleCommitFollowsSnapshot: a commit's timestamp is above that of every snapshot that its run has read.
	ruleCommitFollowsSnapshot

	// Goroutines that share a Txn, and readers beyond the limits. Their scenarios are in cluster_sharing_test.go and
	// cluster_overflow_test.go.

	// ruleGetsDoNotOverlap: a get keeps the lock of its Txn during its requests.
	ruleGetsDoNotOverlap
	// ruleWaitingGetsAreJoined: it also reads the keys of the gets that wait for it.
	ruleWaitingGetsAreJoined
	// ruleJoinedGetEndsWithAnyContext: it stops waiting for those keys when one of those gets gives up.
	ruleJoinedGetEndsWithAnyContext
	// rulePageBelongsToSnapshot: a scan discards the page of a snapshot that has advanced during its wait.
	rulePageBelongsToSnapshot
	// ruleCommitNeedsIdleTxn: a transaction does not commit during another of its calls.
	ruleCommitNeedsIdleTxn
	// ruleOnlyReadersOverflow: a run that has written must record all its reads.
	ruleOnlyReadersOverflow
	// ruleOverflowPinsSnapshot: the snapshot of a run that has not recorded all its reads does not advance.
	ruleOverflowPinsSnapshot

	// Only a conflict is retried without limit. The scenarios are in cluster_progress_test.go.

	// ruleExpiriesAreLimited: a call ends when a second run outlasts the history.
	ruleExpiriesAreLimited
	// ruleTransitIsLimited: a commit ends when an announced attempt takes longer than the shards grant.
	ruleTransitIsLimited
	// ruleLateRetriesQueue: commits that together have taken that long make their next attempts one at a time.
	ruleLateRetriesQueue
	// ruleBlindCommitIsRepeated: a commit that has read nothing has no conflict with a reader.
	ruleBlindCommitIsRepeated

	// Stamped writes. Their scenarios are in cluster_stamped_test.go.

	// ruleStampIsFresh: a stamp is issued during the commit.
	ruleStampIsFresh
	// ruleStampHasOneAttempt: writes commit only at the timestamp for which they were built.
	ruleStampHasOneAttempt
	// ruleStampedAgainAfterAbort: they are built again only after their attempt has certainly aborted.
	ruleStampedAgainAfterAbort
	// ruleStampKeepsBounds: the bounds of an add hold even if a stamped write replaces it.
	ruleStampKeepsBounds
	// ruleStampIsAnnounced: a slow or distant commit is announced to every shard that its next keys may be on.
	ruleStampIsAnnounced
	// ruleLateStampsAreLimited: a commit ends if readers keep overtaking its stamps.
	ruleLateStampsAreLimited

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
	// ruleAdvanceKeepsSharedReads: the snapshot advances only if no read through Txn.Snapshot has changed.
	ruleAdvanceKeepsSharedReads
	// ruleKnownTimestampStays: a snapshot whose timestamp the function has seen does not advance.
	ruleKnownTimestampStays
	// ruleConditionsAreValidated: a run with a condition is validated, even if it writes nothing.
	ruleConditionsAreValidated
	// ruleTurnAdvancesSnapshot: a turn advances the snapshot, so that a function can read a hot key late.
	ruleTurnAdvancesSnapshot
	// ruleAdvancesAreLimited: the reads of a first run are linear in its keys.
	ruleAdvancesAreLimited
	// ruleSnapshotIsReadAhead: a retry reads the keys of the previous run from its snapshot in one round.
	ruleSnapshotIsReadAhead
	// ruleOfferExcludesScans: a run that has scanned asks for no snapshot with its turn, which compares only keys.
	ruleOfferExcludesScans

	// The remaining rules are special cases of turns.

	// ruleKnownValuesPrefetch: a retry that sends no read still fetches its timestamp during its function.
	ruleKnownValuesPrefetch
	// ruleKnownValuesExpire: a run does not use values that arrived long before it asks for them.
	ruleKnownValuesExpire
	// ruleConsistentRetryTakesTurns: a retry takes its turn at every key and range that it reads from a snapshot.
	ruleConsistentRetryTakesTurns
)
