package gate

import "github.com/viewline/viewline/internal/base/omit"

// The special cases of the gate, under the principles that docs/internals/OVERLOAD.md explains. Each has a scenario in
// scenarios_test.go, which shows the harm without it.
const (
	// Measure only the latency that load causes.

	// RuleSkipRetried: a retry is not measured, because the shard may answer it from its record of an earlier attempt.
	RuleSkipRetried omit.Rule = iota
	// RuleSkipHeld: a read that the Router has held behind others of its key is not measured.
	RuleSkipHeld
	// RuleSkipLarge: a large request is not measured, because its size explains its latency.
	RuleSkipLarge
	// RuleSkipAwaitedDecision: a request that has waited for another transaction is not measured.
	RuleSkipAwaitedDecision
	// RuleSkipErrors: an error is not measured, because it can arrive much sooner than any result.
	RuleSkipErrors
	// RuleMeasureExpired: a request that has expired at the shard is measured. A long queue may leave no other samples.
	RuleMeasureExpired
	// RuleSubtractTurnWait: the wait for a turn at a hot key is not part of the latency.
	RuleSubtractTurnWait

	// The latency under a light load is no queue.

	// RuleBaseRises: the latency under a light load becomes the base, so that a slower link or disk is not a queue.
	RuleBaseRises
	// RuleOneRequestIsLight: in an overload, only one request is a light load. With many clerks, lightLoadMax requests
	// of each can be more than the group serves within a timeout.
	RuleOneRequestIsLight
	// RuleWaves: that request must still be alone at its response. Responses arrive in waves, and the first request
	// after one only seems to meet a light load.
	RuleWaves
	// RuleCommitBaseFollowsReads: the base of commits is at least that of reads. Commits may never meet a light load.
	RuleCommitBaseFollowsReads

	// Start a call only if the queues leave it time to spare.

	// RuleStartingCallsCount: admitted calls count as load before they send a request.
	RuleStartingCallsCount
	// RuleCommitDelayFollowsReads: commits that have met only a light load expect at least the delay of reads. When an
	// overload begins, its reads are measured long before its commits.
	RuleCommitDelayFollowsReads
	// RuleSpareExcludesBase: the base latency of a call's requests is not spare time.
	RuleSpareExcludesBase
	// RuleSomeTimeIsSpare: a share of the time is always spare, because a call may have fewer rounds than expected.
	RuleSomeTimeIsSpare
	// RuleRouterHasRoom: no call starts while the Router's queue is full, because calls in progress and renewals wait
	// there too.
	RuleRouterHasRoom

	// Act only on a recent measurement.

	// RuleAdaptsInARoundTrip: a sample has more weight if fewer requests are pending, because samples are then rare.
	RuleAdaptsInARoundTrip
	// RuleAgeAllowsLatency: a measurement stays recent for the base latency longer, because the next cannot arrive
	// sooner.
	RuleAgeAllowsLatency
	// RuleProbe: without a recent measurement, one call starts to get one.
	RuleProbe
	// RuleLateCommitProbes: one of many late commits is sent, because only a commit can correct their estimate.
	RuleLateCommitProbes
	// RuleSilentIsNotBusy: no call is refused without a recent measurement, because the group may be pausing or failing
	// over.
	RuleSilentIsNotBusy
	// RuleDownIsNotBusy: no call is refused while there is no primary.
	RuleDownIsNotBusy
	// RuleDownAdmitsAll: all calls start while there is no primary, so that the next one finds their requests ready.
	RuleDownAdmitsAll

	// Refuse a call as soon as it is clear that it cannot start in time.

	// RuleStartBy: a waiting call is refused at Ticket.StartBy, instead of timing out.
	RuleStartBy
	// RuleRefuseByPace: a new call is refused at once if, at the queue's pace, it would wait beyond its deadline.
	RuleRefuseByPace
	// RulePaceNeedsTime: the pace is unknown until the queue has existed for a while, because a short pause would
	// distort it.
	RulePaceNeedsTime
	// RulePaceNeedsCalls: the pace is unknown until more calls have left the queue than are pending. It stands still
	// while the first calls of a burst finish.
	RulePaceNeedsCalls

	// Absorb a burst, but be strict in an overload.

	// RuleRefuseAtOnce: in an overload, a new call is refused without waiting.
	RuleRefuseAtOnce
	// RuleShortQueueIsNotFull: a new call may always join a short queue, which keeps the group busy between arrivals.
	RuleShortQueueIsNotFull
	// RuleShortWaitInOverload: in an overload, a call may wait only briefly. Calls with more time left take its place.
	RuleShortWaitInOverload
	// RuleShortDelayInOverload: an overload allows less delay, which leaves a margin for pauses and slow functions.
	RuleShortDelayInOverload
	// RuleDelayFillsBatches: even an overload allows the delay that a group needs to fill its batches.
	RuleDelayFillsBatches
	// RuleLateCommit: a commit that would probably end after its deadline is not sent, so that its outcome is known.
	RuleLateCommit
	// RuleLateOnlyInOverload: a commit is late only in an overload. Otherwise a slow function or a pause is the likely
	// cause, and the commit may well succeed.
	RuleLateOnlyInOverload
	// RuleSimilarTimeouts: an overload does not affect calls with much more time than the refused ones.
	RuleSimilarTimeouts
	// RuleOverloadLingers: an overload lasts longer if the base latency is high. One of many clerks has few calls, so
	// its refusals are rare, but its base includes the queue of the others.
	RuleOverloadLingers
)
