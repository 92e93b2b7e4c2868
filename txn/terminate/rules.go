package terminate

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules, for Options.Omit. Only the mutant build can disable them.
const (
	// RuleEveryPrepared: a terminator commits only if every participant has prepared or one has committed.
	RuleEveryPrepared omit.Rule = iota
	// RuleNoTimeout: a participant that does not respond never causes an abort, however long it takes.
	RuleNoTimeout
	// RuleForgottenNotAborted: a forgotten attempt may have committed, so it does not count as aborted.
	RuleForgottenNotAborted
	// RuleOwnFencedAfterForgotten: a forgotten attempt is aborted only if a later fence finds it still prepared on the
	// terminator's own shard.
	RuleOwnFencedAfterForgotten
	// RuleCommittedEverywhere: if one participant reports a commit, the transaction is committed at all of them.
	RuleCommittedEverywhere
	// RuleEndWhenApplied: EndTxn is sent only after every participant has applied the commit.
	RuleEndWhenApplied
	// RuleEveryLaterFenced: a request for the outcome fences the home shard against every later attempt, so the result
	// holds for the whole transaction.
	RuleEveryLaterFenced
	// RuleOutcomeFencesAll: an attempt that the home shard has prepared is committed only if all others have prepared
	// it too.
	RuleOutcomeFencesAll

	ruleCount
)
