package gate

import "github.com/viewline/viewline/internal/omit"

// The special cases of the gate. Each has a scenario in scenarios_test.go, which shows the harm without it.
const (
	// Which responses are measured; see Gate.Measure.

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

	// The estimate of the latency.

	// RuleBaseRises: the latency under a light load becomes the base, so that a slower link or disk is not a queue.
	RuleBaseRises
	// RuleWaves: a load is light only if it still is at the response. Responses arrive in waves, and the first request
	// after one only seems to meet a light load.
	RuleWaves
	// RuleWaveSharesItsDelay: the first requests of a large wave are answered with the later ones, so they count as
	// having met its average load. Otherwise the delay of the wave would seem to be that of a few requests. With a
	// tight timeout, RuleDelayFillsBatches leaves no margin, so the higher estimate stays.
	RuleWaveSharesItsDelay
	// RuleWavesOnlyInOverload: RuleWaves applies only in an overload, because a slower link also raises the load during
	// a request.
	RuleWavesOnlyInOverload
	// RuleCommitBaseFollowsReads: the base of commits is at least that of reads. Commits may never meet a light load.
	RuleCommitBaseFollowsReads
	// RuleFirstCommitSetsBase: reads do not set the base of commits before the first one, or its sync would count as a
	// queue.
	RuleFirstCommitSetsBase
	// RuleLightSampleIsDamped: a delay is divided among at least the requests of a light load, so that one slow
	// response does not look like a small capacity.
	RuleLightSampleIsDamped
	// RuleAdaptsInARoundTrip: a sample has more weight if fewer requests are pending, because samples are then rare.
	RuleAdaptsInARoundTrip
	// RuleAgeFollowsTimeout: a measurement becomes stale sooner for a call with a short timeout.
	RuleAgeFollowsTimeout
	// RuleAgeAllowsLatency: a measurement stays recent for the base latency longer, because the next cannot arrive
	// sooner.
	RuleAgeAllowsLatency

	// When a call starts.

	// RuleLightLoadStarts: a call starts under a light load, whatever the estimate is.
	RuleLightLoadStarts
	// RuleOneRequestIsLight: in an overload, only one request is a light load. With many clerks, loadMin requests of
	// each can be more than the group serves within a timeout.
	RuleOneRequestIsLight
	// RuleStartingCallsCount: admitted calls count as load before they send a request.
	RuleStartingCallsCount
	// RuleLoadGrowsGradually: in an overload, the estimate holds only near the load that was measured. A gate with few
	// requests takes the queue of other clerks for its base, and so expects no delay at all.
	RuleLoadGrowsGradually
	// RuleSpareExcludesBase: the base latency of a call's requests is not spare time.
	RuleSpareExcludesBase
	// RuleSomeTimeIsSpare: a share of the time is always spare, because a call may have fewer rounds than expected.
	RuleSomeTimeIsSpare
	// RuleShortDelayInOverload: an overload allows less delay, which leaves a margin for pauses and slow functions.
	RuleShortDelayInOverload
	// RuleDelayFillsBatches: even an overload allows the delay that a group needs to fill its batches.
	RuleDelayFillsBatches
	// RuleDownAdmitsAll: all calls start while there is no primary, so that the next one finds their requests ready.
	RuleDownAdmitsAll
	// RuleRouterHasRoom: no call starts while the Router's queue is full, because calls in progress and renewals wait
	// there too.
	RuleRouterHasRoom
	// RuleProbe: without a recent measurement, one call starts to get one.
	RuleProbe

	// When a call is refused.

	// RuleDownIsNotBusy: no call is refused while there is no primary.
	RuleDownIsNotBusy
	// RuleSilentIsNotBusy: no call is refused without a recent measurement, because the group may be pausing or failing
	// over.
	RuleSilentIsNotBusy
	// RuleStartBy: a waiting call is refused at Ticket.StartBy, instead of timing out.
	RuleStartBy
	// RuleStartByAllowsLatency: a waiting call is refused sooner by the least time of its requests. It would
	// otherwise start too late to finish, and no refusal would reveal the overload.
	RuleStartByAllowsLatency
	// RuleQuietExcludesBursts: that time leaves out the delays that a clerk's own burst causes. The burst's last
	// calls do not meet them.
	RuleQuietExcludesBursts
	// RuleShortWaitInOverload: in an overload, a waiting call is refused sooner. Calls with more time left take its
	// place.
	RuleShortWaitInOverload
	// RuleRefuseAtOnce: in an overload, a new call is refused without waiting.
	RuleRefuseAtOnce
	// RuleShortQueueIsNotFull: a new call may always join a short queue, which keeps the group busy between arrivals.
	RuleShortQueueIsNotFull
	// RuleRefuseByPace: a new call is refused if, at the queue's pace, it would wait beyond its deadline.
	RuleRefuseByPace
	// RulePaceNeedsTime: the pace is unknown until the queue has existed for a while, because a short pause would
	// distort it.
	RulePaceNeedsTime
	// RulePaceNeedsCalls: the pace is unknown until more calls have left the queue than are pending. It stands still
	// while the first calls of a burst finish.
	RulePaceNeedsCalls
	// RuleLateCommit: a commit that would probably end after its deadline is not sent, so that its outcome is known.
	RuleLateCommit
	// RuleLateCommitProbes: one of many late commits is sent, because only a commit can correct their estimate.
	RuleLateCommitProbes
	// RuleLateOnlyIfCallsWait: a commit is late only while calls wait at the gate.
	RuleLateOnlyIfCallsWait
	// RuleLateOnlyNearDeadline: a commit is late only near its deadline, because the estimate is too high after a
	// pause.
	RuleLateOnlyNearDeadline
	// RuleLateInOverload: an overload lifts the two limits above. The queue of many clerks can take much of a
	// timeout, while no call waits at this gate.
	RuleLateInOverload

	// The extent of an overload.

	// RuleSimilarTimeouts: an overload does not affect calls with much more time than the refused ones.
	RuleSimilarTimeouts
	// RuleLongestTimeout: the refusal of a call with less time does not end the overload for the others.
	RuleLongestTimeout
	// RuleShortCallsDoNotProlong: the refusal of a call with much less time does not prolong the overload for the
	// others.
	RuleShortCallsDoNotProlong
	// RuleOverloadEnds: an overload ends when the queue has been unused for a while, so that the next burst may wait.
	RuleOverloadEnds
	// RuleOverloadLingers: an overload lasts longer if the base latency is high. One of many clerks has few calls, so
	// its queue is often unused, but its base includes the queue of the others.
	RuleOverloadLingers
)
