package shardserver

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules of the server. In the build of `make mutants`, Options.Omit disables them, so that tests can show
// that each is needed.
const (
	// RuleReadTimestampFirst: a snapshot read records its timestamp on its keys before it waits for anything.
	RuleReadTimestampFirst omit.Rule = iota
	// RuleBarrier: a latest read responds only after a read barrier that began after the read arrived, and a snapshot
	// read after one that began after its timestamp was issued.
	RuleBarrier
	// RuleOwnTerm: a primary serves only after a BeginTerm that it proposed in its own view has been applied.
	RuleOwnTerm
	// RuleFloorInView: the floor of a term is fetched after the view began.
	RuleFloorInView
	// RuleUnknownEndsTerm: a proposal with an unknown outcome ends the term in which it was made.
	RuleUnknownEndsTerm
	// RuleIssued: a request with a timestamp that the coordinator has not issued is refused.
	RuleIssued
	// RuleSettle: a latest read of a key with atomic operations or a TTL is served as a snapshot, so that no write can
	// commit below it.
	RuleSettle
	// RuleFreshPiggyback: the timestamp that a queued read returns was requested after the read arrived, so a run never
	// uses a timestamp from before its function began.
	RuleFreshPiggyback
	// RuleNoVoteIsUnknown: a PrepareTxn that stops waiting for its vote fails with an unknown outcome.
	RuleNoVoteIsUnknown
	// RuleShare: a scan or watch is served only by a replica that serves the slots that the client expects.
	RuleShare
	// RuleShareRequired: once slots can move, every replica refuses the scans, watches and ranges of clients that do not
	// say which slots they expect.
	RuleShareRequired
	// RuleRemoveOnlyForgotten: a shard is unused only when it has no transaction records, because requests to a removed
	// shard are answered with Forgotten.
	RuleRemoveOnlyForgotten
	// RuleStopAfterReadError: after a failed read of the disk, no result and no proposal leaves the replica.
	RuleStopAfterReadError
	// RuleApplyAwaitsFold: a replica whose unfolded rows exceed its memory limit applies nothing until its fold has ended.
	RuleApplyAwaitsFold
	// RuleMovesEnabled: a shard takes no step of a move until its log says that every member refuses older clients.
	RuleMovesEnabled
	// RuleNoLateBlocked: a request is not reported as blocked shortly before the end of its wait. Its clerk would still
	// have a place in the queue after that end, and leave the key idle. This rule protects throughput, not safety.
	RuleNoLateBlocked
	// ruleHigherBlockStays: a late block of timestamps does not replace a higher one, whose freshness it would inherit.
	ruleHigherBlockStays
	// ruleFreshSnapshot: the timestamp that a shard fetches for a snapshot read was requested after the read arrived.
	ruleFreshSnapshot
	// ruleLockOutlastsCommit: a lock is not released while a commit of its owner is in progress. Like the next rule, it
	// keeps the next holder from reading a stale value, for which validation would abort it.
	ruleLockOutlastsCommit
	// ruleLockAwaitsDecision: a lock request responds only when the prepared writers of its keys are decided.
	ruleLockAwaitsDecision
	// ruleResetBeforeServing: a forced shard raises its version horizon before it serves, for the replicas of older
	// releases.
	ruleResetBeforeServing
	// ruleReadOnlyBarrier: a commit without a log entry responds only after a read barrier.
	ruleReadOnlyBarrier
	// ruleRoundBarrier: watches read up to a new timestamp only after a read barrier that began after it was issued.
	ruleRoundBarrier
	// ruleWriteBelowIndex: a write that is admitted below the position of the watch index still wakes its watches.
	ruleWriteBelowIndex
	// ruleTurnRecordsSnapshot: the snapshot of a turn rejects later writes below it, on its compared keys too.
	ruleTurnRecordsSnapshot
	// ruleTurnBarrier: the snapshot of a turn is returned only after a read barrier.
	ruleTurnBarrier
	// ruleTurnAwaitsCommits: it is returned only when no writer below it can go either way.
	ruleTurnAwaitsCommits

	ruleCount
)
