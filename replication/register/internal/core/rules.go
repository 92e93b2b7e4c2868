package core

import "github.com/viewline/viewline/internal/base/omit"

// The rules that make the register linearizable and live. Tests disable each of them.
const (
	// RuleMajority: a phase ends when more than half of the members have responded.
	RuleMajority omit.Rule = iota
	// RuleDistinctMembers: a member counts once in a phase, however often it responds.
	RuleDistinctMembers
	// RuleMembersOnly: messages from outside the group are ignored.
	RuleMembersOnly
	// RuleMatchOperation: a response counts only for the operation that requested it.
	RuleMatchOperation
	// RuleMatchPhase: a response to a query does not count for the write-back.
	RuleMatchPhase
	// RuleMatchSession: a response to a request from before a restart is ignored.
	RuleMatchSession
	// RuleHighestResponse: the result of a query is the response with the highest tag.
	RuleHighestResponse
	// RuleNextCounter: a new tag has a higher counter than any that the query found.
	RuleNextCounter
	// RuleUniqueTag: concurrent writes get different tags, even at one member.
	RuleUniqueTag
	// RuleRetryKeepsTag: a retried write keeps its tag, so it cannot bring back an overwritten value.
	RuleRetryKeepsTag
	// RuleWriteBack: a read returns a value only when a majority holds it or a later one.
	RuleWriteBack
	// RuleTagsIncrease: a member never replaces a write with one that has a lower tag.
	RuleTagsIncrease
	// RuleSyncBeforeResponse: a member acknowledges a write only when it, or a later one, is durable.
	RuleSyncBeforeResponse
	// RuleQuerySynced: a query reports only durable writes, because a read may skip its write-back.
	RuleQuerySynced
	// RuleKeepTombstones: a deleted key keeps its tag.
	RuleKeepTombstones
	// RuleStateRequired: a member that has lost its state does not start.
	RuleStateRequired
	// RuleRetransmit: a request is retransmitted until its phase ends.
	RuleRetransmit

	ruleCount
)
