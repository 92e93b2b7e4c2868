package clerk

// The rules whose tests need a cluster, and so are in package clerk_test.
const (
	RuleTolerantReadsOnly = ruleTolerantReadsOnly
	RuleRenewalsOnly      = ruleRenewalsOnly

	RuleFoldExcludesAbsent  = ruleFoldExcludesAbsent
	RuleFoldCreatesIfAbsent = ruleFoldCreatesIfAbsent

	RuleResolvedWriteKeepsExpiry = ruleResolvedWriteKeepsExpiry

	RuleReadsEndWithContext    = ruleReadsEndWithContext
	RuleStaleRunEnds           = ruleStaleRunEnds
	RuleStaleRunIsRetried      = ruleStaleRunIsRetried
	RuleCheckToleratesRenewals = ruleCheckToleratesRenewals

	RuleExpiriesAreLimited    = ruleExpiriesAreLimited
	RuleTransitIsLimited      = ruleTransitIsLimited
	RuleBlindCommitIsRepeated = ruleBlindCommitIsRepeated

	RuleSnapshotIsFresh           = ruleSnapshotIsFresh
	RuleOnlySnapshotValues        = ruleOnlySnapshotValues
	RuleAdvanceKeepsReads         = ruleAdvanceKeepsReads
	RuleAdvanceDropsReadAhead     = ruleAdvanceDropsReadAhead
	RuleScanFollowsSnapshot       = ruleScanFollowsSnapshot
	RuleAdvanceKeepsSharedReads   = ruleAdvanceKeepsSharedReads
	RuleKnownTimestampStays       = ruleKnownTimestampStays
	RuleConditionsAreValidated    = ruleConditionsAreValidated
	RuleConsistentRetryTakesTurns = ruleConsistentRetryTakesTurns
	RuleHotKeysTakeTurns          = ruleHotKeysTakeTurns
	RuleSharedSnapshotFollowsTurn = ruleSharedSnapshotFollowsTurn
	RuleTurnAdvancesSnapshot      = ruleTurnAdvancesSnapshot
	RuleAdvancesAreLimited        = ruleAdvancesAreLimited
	RuleSnapshotIsReadAhead       = ruleSnapshotIsReadAhead

	RuleTurnEndsWithCall          = ruleTurnEndsWithCall
	RuleRarelyWrittenIsShared     = ruleRarelyWrittenIsShared
	RuleRetryExpectsItsWrites     = ruleRetryExpectsItsWrites
	RuleKnownValuesPrefetch       = ruleKnownValuesPrefetch
	RuleReadAhead                 = ruleReadAhead
	RuleRejectionHasValues        = ruleRejectionHasValues
	RuleKnownValuesExpire         = ruleKnownValuesExpire
	RuleOptionalKeyRefusesNothing = ruleOptionalKeyRefusesNothing
	RuleLeaveSilentShard          = ruleLeaveSilentShard
)
