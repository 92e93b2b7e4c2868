package clerk

// The rules whose tests need a cluster, and so are in package clerk_test.
const (
	RuleTolerantReadsOnly = ruleTolerantReadsOnly
	RuleRenewalsOnly      = ruleRenewalsOnly

	RuleReadsEndWithContext    = ruleReadsEndWithContext
	RuleStaleRunEnds           = ruleStaleRunEnds
	RuleStaleRunIsRetried      = ruleStaleRunIsRetried
	RuleCheckToleratesRenewals = ruleCheckToleratesRenewals

	RuleCommitFollowsSnapshot       = ruleCommitFollowsSnapshot
	RuleGetsDoNotOverlap            = ruleGetsDoNotOverlap
	RuleWaitingGetsAreJoined        = ruleWaitingGetsAreJoined
	RuleJoinedGetEndsWithAnyContext = ruleJoinedGetEndsWithAnyContext
	RulePageBelongsToSnapshot       = rulePageBelongsToSnapshot
	RuleCommitNeedsIdleTxn          = ruleCommitNeedsIdleTxn
	RuleOnlyReadersOverflow         = ruleOnlyReadersOverflow
	RuleOverflowPinsSnapshot        = ruleOverflowPinsSnapshot

	RuleExpiriesAreLimited    = ruleExpiriesAreLimited
	RuleTransitIsLimited      = ruleTransitIsLimited
	RuleLateRetriesQueue      = ruleLateRetriesQueue
	RuleBlindCommitIsRepeated = ruleBlindCommitIsRepeated

	RuleStampIsFresh           = ruleStampIsFresh
	RuleStampHasOneAttempt     = ruleStampHasOneAttempt
	RuleStampedAgainAfterAbort = ruleStampedAgainAfterAbort
	RuleStampKeepsBounds       = ruleStampKeepsBounds
	RuleStampIsAnnounced       = ruleStampIsAnnounced
	RuleLateStampsAreLimited   = ruleLateStampsAreLimited

	RuleSnapshotIsFresh           = ruleSnapshotIsFresh
	RuleOnlySnapshotValues        = ruleOnlySnapshotValues
	RuleAdvanceKeepsReads         = ruleAdvanceKeepsReads
	RuleAdvanceDropsReadAhead     = ruleAdvanceDropsReadAhead
	RuleScanFollowsSnapshot       = ruleScanFollowsSnapshot
	RuleAdvanceKeepsSharedReads   = ruleAdvanceKeepsSharedReads
	RuleKnownTimestampStays       = ruleKnownTimestampStays
	RuleConditionsAreValidated    = ruleConditionsAreValidated
	RuleConsistentRetryTakesTurns = ruleConsistentRetryTakesTurns
	RuleTurnAdvancesSnapshot      = ruleTurnAdvancesSnapshot
	RuleAdvancesAreLimited        = ruleAdvancesAreLimited
	RuleSnapshotIsReadAhead       = ruleSnapshotIsReadAhead
	RuleOfferExcludesScans        = ruleOfferExcludesScans

	RuleKnownValuesPrefetch = ruleKnownValuesPrefetch
	RuleKnownValuesExpire   = ruleKnownValuesExpire
)

// RecordedKeys returns how many reads and results of scans a transaction keeps.
func RecordedKeys(tx *Txn) (count int) {
	for _, scan := range tx.set.Scans {
		count += len(scan.Found)
	}
	return count + tx.set.Reads.Len()
}
