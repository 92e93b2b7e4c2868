package commit

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules, for Options.Omit. Only the mutant build can disable them.
const (
	// RuleEveryPrepared: the clerk commits only when every participant has prepared.
	RuleEveryPrepared omit.Rule = iota
	// RuleLostCopyFenced: a request without a response may have been logged, so its participant is fenced.
	RuleLostCopyFenced
	// RuleEveryCopyRejected: a rejection that was not logged aborts the attempt only if every other copy sent to that
	// participant was rejected too.
	RuleEveryCopyRejected
	// RuleAbortedBeforeNext: the next attempt starts only when the previous one can never commit.
	RuleAbortedBeforeNext
	// RuleWrongShardFenced: a shard that does not serve a key is fenced before the transaction is retried at another
	// shard.
	RuleWrongShardFenced
	// RuleAllParticipants: every PrepareTxn names all participants, for the terminators.
	RuleAllParticipants
	// RuleForgottenUnknown: a forgotten attempt may have committed, so it is never reported as aborted.
	RuleForgottenUnknown
	// RuleCancelledUnknown: cancellation does not stop requests in flight, so it is reported as an abort only if the
	// attempt can never commit.
	RuleCancelledUnknown
	// RuleCommittedEverywhere: if one participant reports a commit, the transaction is committed at all of them.
	RuleCommittedEverywhere
	// RuleEndWhenApplied: EndTxn is sent only after every participant has applied the commit.
	RuleEndWhenApplied
	// RuleAttemptSpan: all attempts of a transaction lie within the attempt span, after which a shard may forget that
	// the transaction was fenced and reported as aborted.
	RuleAttemptSpan

	ruleCount
)
