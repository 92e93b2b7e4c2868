package clerk

// The rules whose tests need a cluster, and so are in package clerk_test.
const (
	RuleTolerantReadsOnly = ruleTolerantReadsOnly
	RuleRenewalsOnly      = ruleRenewalsOnly

	RuleTurnEnds                     = ruleTurnEnds
	RuleTurnAllowsVariation          = ruleTurnAllowsVariation
	RuleTurnAllowsPause              = ruleTurnAllowsPause
	RuleTurnGrows                    = ruleTurnGrows
	RuleTurnEndsAtDeadline           = ruleTurnEndsAtDeadline
	RuleTurnFollowsDeadline          = ruleTurnFollowsDeadline
	RuleTurnOutlastsExtendedDeadline = ruleTurnOutlastsExtendedDeadline
	RuleTurnEndsOnlyInFunction       = ruleTurnEndsOnlyInFunction
	RuleTurnExcludesWaits            = ruleTurnExcludesWaits
	RuleTurnEndsWithCall             = ruleTurnEndsWithCall
	RuleFirstRunDoesNotWait          = ruleFirstRunDoesNotWait
	RuleRetryWaits                   = ruleRetryWaits
	RuleIntentWaits                  = ruleIntentWaits
	RuleIntentRejoins                = ruleIntentRejoins
	RuleLostTurnReservesNothing      = ruleLostTurnReservesNothing
	RuleRarelyWrittenIsShared        = ruleRarelyWrittenIsShared
	RuleRareNeedsCalls               = ruleRareNeedsCalls
	RuleUnknownWritesAreNoReads      = ruleUnknownWritesAreNoReads
	RuleRetryExpectsItsWrites        = ruleRetryExpectsItsWrites
	RuleIgnoreLongest                = ruleIgnoreLongest
	RuleCoverSlowFunctions           = ruleCoverSlowFunctions
	RulePreferWrittenKey             = rulePreferWrittenKey
	RulePreferLongerWork             = rulePreferLongerWork
	RuleRunExcludesWaits             = ruleRunExcludesWaits
	RuleTotalExcludesWait            = ruleTotalExcludesWait
	RuleSkipUncontended              = ruleSkipUncontended
	RuleSkipCancelled                = ruleSkipCancelled
	RuleSkipRefused                  = ruleSkipRefused
	RuleOnlyCommittedRuns            = ruleOnlyCommittedRuns
	RuleOnlyCoverableRuns            = ruleOnlyCoverableRuns
	RuleLateCallDoubles              = ruleLateCallDoubles
	RuleRefreshEstimate              = ruleRefreshEstimate
	RuleLeaveTimeForWork             = ruleLeaveTimeForWork
	RuleMargin                       = ruleMargin
	RuleMarginIsAShare               = ruleMarginIsAShare
	RuleMarginIsBounded              = ruleMarginIsBounded
	RuleSomeTimeToWait               = ruleSomeTimeToWait
	RuleCommitNeedsARoundTrip        = ruleCommitNeedsARoundTrip
	RuleRetryNeedsARun               = ruleRetryNeedsARun
	RuleRetryExpectsOwnRun           = ruleRetryExpectsOwnRun
	RuleWaitExcludesFunction         = ruleWaitExcludesFunction
	RuleWaitResumes                  = ruleWaitResumes
	RuleReadAhead                    = ruleReadAhead
	RuleRejectionHasValues           = ruleRejectionHasValues
	RuleKnownValuesExpire            = ruleKnownValuesExpire
	RuleOptionalKeyRefusesNothing    = ruleOptionalKeyRefusesNothing
	RuleNeededKeyRefuses             = ruleNeededKeyRefuses
	RuleSkipSilentShard              = ruleSkipSilentShard
	RuleLeaveSilentShard             = ruleLeaveSilentShard
	RulePatienceFollowsDeadline      = rulePatienceFollowsDeadline
	RuleTimeoutCoversOwnRun          = ruleTimeoutCoversOwnRun
	RuleTimeoutCoversUsualRun        = ruleTimeoutCoversUsualRun
	RuleTimeoutCoversRoundTrip       = ruleTimeoutCoversRoundTrip
	RuleTimeoutIgnoresHopelessRun    = ruleTimeoutIgnoresHopelessRun
	RuleReadsRenew                   = ruleReadsRenew
	RuleRemoteCallKeepsItsAge        = ruleRemoteCallKeepsItsAge
	RuleRemoteAgeIsBounded           = ruleRemoteAgeIsBounded
	RuleLateRenewalGoesFirst         = ruleLateRenewalGoesFirst
	RuleRenewalIsNotRefused          = ruleRenewalIsNotRefused
)
