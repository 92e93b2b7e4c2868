package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// The harm is the delay of another call, in milliseconds.
func TestTurnsBlockOthersBriefly(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"stall after a queue", delayByAStall(longQueue), 60, rules("turns.RuleTurnEnds", "turns.RuleRunExcludesWaits")},
		{"stall after a slow call", delayByAStall(oneSlowCall), 60, rules("turns.RuleIgnoreLongest")},
		{"stall after slow failures", delayByAStall(slowFailures), 60, rules("turns.RuleOnlyCommittedRuns")},
		{"stall after cold keys", delayByAStall(manyColdKeys), 60, rules("turns.RuleSkipUncontended")},
		{"stall after cancellations", delayByAStall(cancellations), 60, nil},
		{"stall after refusals", delayByAStall(refusals), 60, nil},
		{"stall after refused retries", delayByAStall(refusedRetries), 60, nil},
		{"stall on a new key", delayOnANewKey, 60, rules("turns.RuleNewKeyHasClerksRun")},
		{"second stall of a call", delayByASecondStall, 60, rules("turns.RuleOneLongRunIsAStall")},
		{"cancelled call", delayByACancelledCall, 60, rules("control.RuleTurnEndsWithCall")},
		{"second key is busy", delayByABlockedRun, 60, rules(
			"turns.RuleFirstRunDoesNotWait", "turns.RuleLostTurnReservesNothing")},
		{"endless retry", delayByAnEndlessRetry, 1000, rules("turns.RuleTurnIgnoresHopelessRun")},
		{"shared key", delayAtASharedKey, 40, rules("control.RuleRarelyWrittenIsShared")},
		{"retry only reads", delayByAReadingRetry, 60, rules("control.RuleRetryExpectsItsWrites")},
		{"renewal in a crowd", delayOfARenewalInACrowd, 400, rules("turns.RuleLateRenewalGoesFirst")},
		{"renewal", delayOfARenewal, 400, rules("turns.RuleLateRenewalGoesFirst")},
	})
}

// delayByAStall stalls a function on a key whose calls are fast, after some other calls.
func delayByAStall(before func(*turnStage)) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		s.teach(rewrite(s.a))
		before(s)
		s.running.Wait()
		s.start(s.own, 0, read(s.c), rewrite(s.a), inRun(1, think(s.between(130*ms, 190*ms))))
		time.Sleep(6 * ms)
		return s.delayAt(s.a)
	}
}

func longQueue(s *turnStage) {
	assert.Zero(s.t, failedPercent(s.startMany(40, s.own, 0, rewrite(s.a))...))
}

func oneSlowCall(s *turnStage) {
	s.commit(s.start(s.own, 0, rewrite(s.a), think(s.between(80*ms, 400*ms))))
}

func slowFailures(s *turnStage) {
	failure := errors.New("the function fails")
	for range 2 {
		call := s.start(s.own, 0, rewrite(s.a), think(s.between(80*ms, 200*ms)), func(turnRun) error { return failure })
		assert.ErrorIs(s.t, call.wait().err, failure)
	}
}

func manyColdKeys(s *turnStage) {
	for call := range 40 {
		s.commit(s.start(s.own, 0, read(coldKeys(fmt.Sprint(call), 64)...)))
	}
	s.teach(read("cold"), think(s.between(80*ms, 120*ms)))
}

func cancellations(s *turnStage) {
	s.occupy(s.a, 100*ms)
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	for range 20 {
		s.startIn(ctx, s.own, 0, rewrite(s.a))
	}
	time.Sleep(20 * ms)
}

func refusals(s *turnStage) { refuseMany(s, rewrite(s.a)) }

func refusedRetries(s *turnStage) { refuseMany(s, inRun(1, read(s.b)), rewrite(s.a)) }

func refuseMany(s *turnStage, actions ...action) {
	s.occupy(s.a, 500*ms)
	for _, call := range s.startMany(20, s.own, s.between(300*ms, 400*ms), actions...) {
		assert.ErrorIs(s.t, call.wait().err, clerk.ErrOverloaded)
	}
}

func coldKeys(prefix string, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint("cold/", prefix, "/", i))
	}
	return keys
}

func delayOnANewKey(s *turnStage) float64 {
	s.teach(rewrite(s.c))
	s.start(s.own, 0, rewrite(s.a), inRun(1, think(s.between(130*ms, 190*ms))))
	time.Sleep(4 * ms)
	return s.delayAt(s.a)
}

func delayByASecondStall(s *turnStage) (delay float64) {
	s.teach(rewrite(s.a))
	s.commit(s.start(s.own, 0, rewrite(s.a), inRun(1, think(s.between(60*ms, 90*ms))), s.conflictAt(s.a),
		inRun(2, do(func() { delay = s.delayAt(s.a) }))))
	return delay
}

func delayByACancelledCall(s *turnStage) float64 {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.startIn(ctx, s.own, 0, rewrite(s.a), do(cancel), func(turnRun) error { return ctx.Err() }).wait()
	return s.delayAt(s.a)
}

// delayByABlockedRun measures the keys that a first run reads before and after a busy one.
func delayByABlockedRun(s *turnStage) float64 {
	s.occupy(s.b, s.between(120*ms, 145*ms))
	s.start(s.own, 0, rewrite(s.a), rewrite(s.b), rewrite(s.c), inRun(1, think(190*ms)))
	time.Sleep(15 * ms)
	return s.delayAt(s.a) + s.delayAt(s.c)
}

func delayByAnEndlessRetry(s *turnStage) (delay float64) {
	s.commit(s.start(s.own, 0, rewrite(s.a),
		inRun(1, do(func() { s.put(s.other, s.a) }), think(timeouts.ReservationMax)),
		inRun(2, do(func() { delay = s.delayAt(s.a) }))))
	return delay
}

// delayAtASharedKey returns the wait of the second of two readers, after another reader has written the key.
func delayAtASharedKey(s *turnStage) float64 {
	takes := s.between(80*ms, 120*ms)
	for range 2 {
		s.teach(read(s.a), think(takes))
	}
	s.commit(s.start(s.other, 0, rewrite(s.a)))
	s.start(s.own, 0, read(s.a), think(takes))
	time.Sleep(4 * ms)
	return millis(s.commit(s.start(s.own, 0, read(s.a), think(takes))).took - takes)
}

// conflictAt makes the first run conflict at a key that it has read, without a wait.
func (s *turnStage) conflictAt(key string) action {
	return inRun(1, do(func() {
		first := callopt.Schedule{Began: time.Now().Add(-10 * time.Second)}
		s.commit(s.startIn(callopt.WithSchedule(s.t.Context(), first), s.other, 0, write(key)))
	}))
}

// delayByAReadingRetry reads a key that a retry has reserved, and that its first run has only read.
func delayByAReadingRetry(s *turnStage) (delay float64) {
	cold := onShard(s.own, 2, "cold")
	s.commit(s.start(s.own, 0, read(cold), rewrite(s.a), inRun(1, think(s.between(60*ms, 100*ms))), s.conflictAt(s.a),
		inRun(2, do(func() { delay = millis(s.commit(s.start(s.other, 0, read(cold))).took) }))))
	return delay
}

func delayOfARenewal(s *turnStage) float64 {
	s.occupy(s.a, s.between(700*ms, 1000*ms))
	return millis(s.commit(s.startIn(callopt.MarkRenewal(s.t.Context()), s.own, 0, rewrite(s.a))).took)
}

// delayOfARenewalInACrowd has so many older calls in its own clerk that the clerk holds its read back.
func delayOfARenewalInACrowd(s *turnStage) float64 {
	s.startMany(250, s.own, 0, intend(s.a), think(5*ms))
	time.Sleep(4 * ms)
	return millis(s.commit(s.startIn(callopt.MarkRenewal(s.t.Context()), s.own, 0, rewrite(s.a))).took)
}

// The harm is the percentage of calls that need a second run.
func TestTurnsSaveRuns(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"slower than usual", retriedIfSlower(20*ms, 60*ms), 50, rules(
			"turns.RuleTurnAllowsVariation")},
		{"always slow", retriedIfSlower(150*ms, 250*ms), 50, rules("turns.RuleTimeoutCoversTurn")},
		{"pause", retriedAfterAPause, 50, rules("turns.RuleTurnAllowsPause")},
		{"mixed lengths", retriedAmongFastCalls, 50, rules("turns.RuleCoverSlowFunctions")},
		{"intent at a busy key", retriedAfterAWait, 50, rules(
			"turns.RuleIntentWaits", "turns.RuleTurnEndsOnlyInFunction", "turns.RuleTurnExcludesWaits",
			"turns.RuleReadsRenew")},
		{"intent after a lost turn", retriedAfterALostTurn, 50, rules("turns.RuleIntentRejoins")},
		{"burst after late calls", retriedInABurst(lateCalls), 50, nil},
	})
}

// challenge starts a younger call that rewrites a key as soon as it may.
func (s *turnStage) challenge(key string) action {
	return inRun(1, do(func() { s.start(s.other, 0, rewrite(key)) }))
}

// retriedIfSlower runs a function for twice the usual time of its key.
func retriedIfSlower(least, most time.Duration) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		usual := s.between(least, most)
		s.teach(rewrite(s.a), think(usual))
		return retriedPercent(s.start(s.own, 0, rewrite(s.a, s.c), s.challenge(s.a), think(2*usual)))
	}
}

func retriedAfterAPause(s *turnStage) float64 {
	s.cluster.Network().(*memnet.Network).SetLatency(50 * time.Microsecond)
	s.teach(rewrite(s.a))
	return retriedPercent(s.start(s.own, 0, rewrite(s.a), s.challenge(s.a), think(s.between(ms, 2*ms))))
}

// retriedAmongFastCalls counts the slow calls of a key whose other calls are fast.
func retriedAmongFastCalls(s *turnStage) float64 {
	var slow []*turnCall
	for takes := s.between(30*ms, 80*ms); len(slow) < 8; {
		failedPercent(s.startMany(3, s.own, 0, rewrite(s.a))...)
		slow = append(slow, s.start(s.own, 0, rewrite(s.a), s.challenge(s.a), think(takes)).wait())
	}
	return retriedPercent(slow[2:]...)
}

// retriedAfterAWait holds one key, and waits for another for longer than its turn and its reservation's timeout.
func retriedAfterAWait(s *turnStage) float64 {
	s.teach(rewrite(s.a), think(10*ms))
	s.occupy(s.b, s.between(400*ms, 700*ms))
	return retriedPercent(s.start(s.own, 0, rewrite(s.a), s.challenge(s.a), intend(s.b), think(10*ms)))
}

func retriedAfterALostTurn(s *turnStage) float64 {
	s.teach(rewrite(s.a))
	s.occupy(s.b, s.between(80*ms, 140*ms))
	return retriedPercent(s.start(s.own, 0, rewrite(s.a), think(30*ms), intend(s.b)))
}

// retriedInABurst starts writers of a key, after calls that have not written it.
func retriedInABurst(before func(*turnStage)) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		before(s)
		s.commit(s.start(s.other, 0, rewrite(s.a)))
		return retriedPercent(s.startMany(8+s.random.IntN(8), s.own, 0, rewrite(s.a))...)
	}
}

func lateCalls(s *turnStage) {
	for range 6 {
		timeout := s.between(20*ms, 60*ms)
		assert.Error(s.t, s.start(s.own, timeout, rewrite(s.a), work(2*timeout)).wait().err)
	}
}

// The harm is the number of runs of a call.
func TestRetriesDoNotStarve(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"slow function", runsOfASlowFunction, 3.5, rules("turns.RuleTurnGrows", "turns.RuleTimeoutCoversTurn")},
		{"two busy keys", runsOnTwoBusyKeys, 3.5, rules("turns.RuleRetryWaits")},
		{"late read", runsWithALateRead, 2.5, rules("clerk.RuleKnownValuesExpire")},
	})
}

func TestOldCallDoesNotStarve(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	playTurnScenarios(t, []turnScenario{{"slow function", runsOfAnOldCall, 3.5, rules("turns.RuleAgeIsBounded")}})
}

// runsOfAnOldCall loses a turn after its priority has become implausible.
func runsOfAnOldCall(s *turnStage) float64 {
	s.teach(rewrite(s.a))
	takes := s.between(3*time.Second, 4*time.Second)
	ctx := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-timeouts.AgeMax)})
	slow := onlyIf(func(run int) bool { return run <= 3 }, []action{think(takes)})
	return float64(s.rewriteUntil(s.startIn(ctx, s.own, 0, rewrite(s.a), slow), s.other, s.a, 500*ms).runs)
}

func runsOfASlowFunction(s *turnStage) float64 {
	s.teach(rewrite(s.a))
	takes := s.between(300*ms, 400*ms)
	return float64(s.rewriteUntil(s.start(s.own, 5*takes, rewrite(s.a), think(takes)), s.own, s.a, 100*ms).runs)
}

func runsOnTwoBusyKeys(s *turnStage) float64 {
	s.occupy(s.c, s.between(200*ms, 400*ms))
	return float64(s.commit(s.start(s.own, 0, rewrite(s.a), rewrite(s.c))).runs)
}

// runsWithALateRead reads a key in its retry after its reservation has expired, and the key has changed again.
func runsWithALateRead(s *turnStage) float64 {
	late := inRun(2, think(s.between(300*ms, 500*ms)), do(func() { s.put(s.other, s.a) }))
	return float64(s.commit(s.start(s.own, 0, late, rewrite(s.a), s.conflictAt(s.a))).runs)
}

// The harm is the time for which a retry holds its turn while it reads, in milliseconds.
func TestRetriesReadQuickly(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"two shards", readsOfARetry(12), 10, rules("control.RuleReadAhead")},
		{"one shard", readsOfARetry(0), 1, rules("control.RuleRejectionHasValues")},
		{"timestamp", commitOfARetry, 3, rules("clerk.RuleKnownValuesPrefetch")},
	})
}

// commitOfARetry returns the time from the end of the function to that of the call.
func commitOfARetry(s *turnStage) float64 {
	var returned time.Time
	s.commit(s.start(s.own, 0, rewrite(s.a), s.conflictAt(s.a), think(s.between(5*ms, 20*ms)),
		do(func() { returned = time.Now() })))
	return millis(time.Since(returned))
}

func readsOfARetry(moreKeys int) func(*turnStage) float64 {
	return func(s *turnStage) (took float64) {
		var began time.Time
		actions := []action{do(func() { began = time.Now() }), rewrite(s.a)}
		for _, key := range coldKeys("", moreKeys) {
			actions = append(actions, read(key))
		}
		actions = append(actions, do(func() { took = millis(time.Since(began)) }), s.conflictAt(s.a))
		assert.Equal(s.t, 2, s.commit(s.start(s.own, 0, actions...)).runs)
		return took
	}
}

// The harm is the percentage of calls that fail although they have enough time.
func TestCallsThatFitAreNotRefused(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"short burst", lostInABurst(24, 3*ms, 145), 12, rules("turns.RuleTotalExcludesWait")},
		{"burst after slow calls on its key", lostAfterSlowCalls, 20, rules(
			"turns.RuleSomeTimeToWait", "turns.RuleRefreshEstimate", "turns.RuleWaitResumes")},
		{"burst after slow calls on another key", lostAfterUnrelatedCalls, 1, nil},
		{"renewal on a slow key", lostRenewal, 50, rules("turns.RuleRenewalIsNotRefused")},
		{"fast retry on a slow key", lostInAFastRetry, 50, rules("turns.RuleRetryExpectsOwnRun")},
	})
}

// lostInABurst gives calls a percentage of the time that all of them need.
func lostInABurst(count int, takes time.Duration, percent time.Duration) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		timeout := time.Duration(count) * (takes + 2*ms) * percent / 100
		return failedPercent(s.startMany(count, s.own, timeout, rewrite(s.a), think(takes))...)
	}
}

func lostAfterSlowCalls(s *turnStage) float64 {
	timeout := s.between(240*ms, 300*ms)
	s.teach(rewrite(s.a), think(timeout))
	return failedPercent(s.startMany(56, s.own, timeout, rewrite(s.a))...)
}

// lostAfterUnrelatedCalls passes all functions through the same code, as every scenario does. The burst is too short to
// correct an estimate.
func lostAfterUnrelatedCalls(s *turnStage) float64 {
	count, takes := 6+s.random.IntN(8), s.between(5*ms, 40*ms)
	s.teach(intend(s.c), think(s.between(time.Second, 2*time.Second)))
	s.put(s.own, s.a)
	return lostInABurst(count, takes, 150)(s)
}

func lostRenewal(s *turnStage) float64 {
	timeout := s.between(200*ms, 300*ms)
	s.teach(rewrite(s.a), think(timeout))
	s.occupy(s.a, 2*timeout)
	return failedPercent(s.startIn(callopt.MarkRenewal(s.t.Context()), s.own, timeout, rewrite(s.a)))
}

func lostInAFastRetry(s *turnStage) float64 {
	timeout := s.between(300*ms, 400*ms)
	s.teach(intend(s.b), think(timeout))
	s.put(s.own, s.a)
	s.occupy(s.b, timeout*6/10)
	return failedPercent(s.start(s.own, timeout, read(s.a), rewrite(s.b)))
}

// The harm is the time that a hopeless call takes, as a percentage of its timeout.
func TestHopelessCallsAreRefusedEarly(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"wait before a retry", timeOfAHopelessRetry, 90, nil},
		{"slower than usual", timeOfASlowerCall, 95, rules("turns.RuleMargin")},
	})
}

// timeOfASlowerCall would have its turn in time for the usual work, but needs more.
func timeOfASlowerCall(s *turnStage) float64 {
	timeout := s.between(700*ms, 900*ms)
	s.teach(rewrite(s.a), think(30*ms))
	s.occupy(s.a, timeout-75*ms)
	call := s.start(s.own, timeout, rewrite(s.a), work(85*ms)).wait()
	assert.Error(s.t, call.err)
	return 100 * float64(call.took) / float64(timeout)
}

// The harm is the number of calls that use their turn, and then run out of time.
func TestClerkLearnsFromLateCalls(t *testing.T) {
	playTurnScenarios(t, []turnScenario{{"new clerk", lateCallsOfANewClerk, 10, rules("turns.RuleLateCallDoubles")}})
}

// lateCallsOfANewClerk joins an overload with a function that is much longer than the margin.
func lateCallsOfANewClerk(s *turnStage) (late float64) {
	timeout := s.between(250*ms, 280*ms)
	s.occupy(s.a, timeout*8/10)
	var calls []*turnCall
	for range 150 {
		calls = append(calls, s.start(s.own, timeout, rewrite(s.a), work(timeout*2/3)))
		time.Sleep(10 * ms)
	}
	return percentOf(calls, func(c *turnCall) bool {
		return c.err != nil && !errors.Is(c.err, clerk.ErrOverloaded)
	}) * float64(len(calls)) / 100
}

func timeOfAHopelessRetry(s *turnStage) float64 {
	takes := s.between(100*ms, 150*ms)
	s.occupy(s.b, takes*5/2)
	call := s.start(s.own, 3*takes, think(takes), write(s.a, s.b)).wait()
	assert.Error(s.t, call.err)
	return 100 * float64(call.took) / float64(3*takes)
}

// The harm is the percentage of a key's time that serves no call that commits.
func TestOverloadedKeysStayBusy(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	scenarios := []turnScenario{{"long function", wastedByALongFunction, 20, rules("turns.RuleLeaveTimeForWork")}}
	for multiple := range testutil.Size[time.Duration](1, 4) {
		timeout := (multiple + 1) * timeouts.Blocked
		scenarios = append(scenarios, turnScenario{fmt.Sprint("near ", timeout), wastedNear(timeout), 20, nil})
	}
	playTurnScenarios(t, scenarios)
}

func wastedByALongFunction(s *turnStage) float64 {
	takes := s.between(40*ms, 80*ms)
	return wastedInOverload(s, 5*takes, takes)
}

// wastedNear draws a timeout with which a request could be reported as blocked just before its wait ends.
func wastedNear(timeout time.Duration) func(*turnStage) float64 {
	return func(s *turnStage) float64 { return wastedInOverload(s, timeout+s.between(-2*ms, 4*ms), 0) }
}

// wastedInOverload offers a key twice its capacity, and measures the second half of the calls.
func wastedInOverload(s *turnStage, timeout, takes time.Duration) float64 {
	var calls []*turnCall
	for began := time.Now(); time.Since(began) < 4*timeout || len(calls) < 80; time.Sleep((takes + 2*ms) / 2) {
		calls = append(calls, s.start(s.own, timeout, rewrite(s.a), think(takes)))
	}
	return 2*failedPercent(calls[len(calls)/2:]...) - 100
}

// A function follows a pointer, which changes during its first run. The retry does not need the old target. The harm is
// the time of the retry, as a percentage of what the scenario allows, unless the scenario says otherwise.
func TestRetryNeedsOnlyItsOwnKeys(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	var scenarios []turnScenario
	for i, name := range []string{"reads ahead", "waits for its turn"} {
		waits := i == 1
		scenarios = append(scenarios, []turnScenario{
			{name + ", shard is dead", timeWithoutAShard(killShard, waits, 0), 100, nil},
			{name + ", shard is dead, short deadline", timeWithoutAShard(killShard, waits, 200*ms), 100, nil},
			{name + ", shard hangs", timeWithoutAShard(pauseShard, waits, 0), 100, rules("control.RuleLeaveSilentShard")},
			{name + ", shard hangs, short deadline", timeWithoutAShard(pauseShard, waits, 200*ms), 100, rules(
				"turns.RuleSilenceFollowsDeadline")},
			{name + ", shard hangs during the wait", timeWithoutAShard(pauseShardLater, waits, 500*ms), 100, nil},
		}...)
	}
	playTurnScenarios(t, append(scenarios,
		turnScenario{"key is busy", lostToAnUnneededKey, 50, rules("control.RuleOptionalKeyRefusesNothing")},
		turnScenario{"busy key is needed again", timeOfARefusedRetry, 97, nil}))
}

func killShard(s *turnStage)  { assert.NoError(s.t, s.cluster.Kill(2, 1)) }
func pauseShard(s *turnStage) { assert.NoError(s.t, s.cluster.Pause(2, 1)) }

// pauseShardLater lets the retry queue at the shard, which then responds to another request, and hangs beyond the
// deadline.
func pauseShardLater(s *turnStage) {
	s.queueOlderCalls()
	s.running.Go(func() {
		time.Sleep(s.between(20*ms, 300*ms))
		s.put(s.own, onShard(s.own, 2, "other"))
		pauseShard(s)
		time.Sleep(2 * timeouts.Unreachable)
		assert.NoError(s.t, s.cluster.Resume(2, 1))
	})
}

// followPointer reads the key a, and b only in the first run. A blind write makes the retry wait before it
// runs. A call that is stuck is cancelled, which it cannot foresee as it can a deadline.
func (s *turnStage) followPointer(timeout time.Duration, waits bool, inFirstRun func()) *turnCall {
	target := s.a
	if waits {
		target = s.c
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	defer time.AfterFunc(4*timeouts.Unreachable, cancel).Stop()
	return s.startIn(ctx, s.own, timeout, read(s.a), inRun(1, read(s.b)), s.conflictAt(s.a),
		inRun(1, do(inFirstRun)), write(target)).wait()
}

func timeWithoutAShard(fail func(*turnStage), waits bool, timeoutMin time.Duration) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		timeout, allowed := time.Duration(0), 2*timeouts.Unreachable
		if timeoutMin > 0 {
			timeout = s.between(timeoutMin, 2*timeoutMin)
			allowed = timeout * 95 / 100
		}
		s.t.Cleanup(func() { _ = s.cluster.Resume(2, 1) })
		call := s.followPointer(timeout, waits, func() { fail(s) })
		if call.err != nil {
			return 200
		}
		return 100 * float64(call.took) / float64(allowed)
	}
}

// lostToAnUnneededKey returns 100 if the call fails.
func lostToAnUnneededKey(s *turnStage) float64 {
	return failedPercent(s.followPointer(s.between(200*ms, 400*ms), false, s.queueOlderCalls))
}

// queueOlderCalls occupies the key b for 600 ms.
func (s *turnStage) queueOlderCalls() {
	first := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-time.Second)})
	for range 4 {
		s.startIn(first, s.other, 0, intend(s.b), think(150*ms))
	}
	time.Sleep(4 * ms)
}

func timeOfARefusedRetry(s *turnStage) float64 {
	timeout := s.between(200*ms, 400*ms)
	call := s.start(s.own, timeout, read(s.a, s.b), s.conflictAt(s.a),
		inRun(1, do(s.queueOlderCalls)), write(s.c)).wait()
	assert.ErrorIs(s.t, call.err, clerk.ErrOverloaded)
	return 100 * float64(call.took) / float64(timeout)
}

// The harm is the time of a snapshot's read in milliseconds.
func TestSnapshotsPassALongQueue(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"in the turn", timeOfASnapshot(true), 20, nil},
		{"in a view", timeOfASnapshot(false), 20, nil},
	})
}

// timeOfASnapshot reads a key for which more calls wait than the clerk sends reads at once.
func timeOfASnapshot(inTurn bool) func(*turnStage) float64 {
	return func(s *turnStage) (took float64) {
		count := 140 + s.random.IntN(100)
		ctx, cancel := context.WithCancel(s.t.Context())
		defer cancel()
		s.commit(s.start(s.own, 0, rewrite(s.a), inRun(1, func(r turnRun) error {
			for range count {
				s.startIn(ctx, s.own, 0, rewrite(s.a))
			}
			time.Sleep(30 * ms)
			get := func(snapshot *clerk.Snapshot) error {
				_, err := snapshot.Get(r.ctx, s.a)
				return err
			}
			defer func(began time.Time) { took = millis(time.Since(began)) }(time.Now())
			if !inTurn {
				return s.own.View(r.ctx, get)
			}
			snapshot, err := r.tx.Snapshot(r.ctx)
			if err != nil {
				return err
			}
			return get(snapshot)
		})))
		return took
	}
}

// A server describes the call of a remote client with a callopt.Schedule. The harm is a percentage of the calls,
// unless the scenario returns a delay.
func TestScheduleOfARemoteCall(t *testing.T) {
	playTurnScenarios(t, []turnScenario{
		{"began earlier", lostByAnOldCall(time.Second, 20*time.Second), 50, rules("turns.RuleRemoteCallKeepsItsAge")},
		{"began long ago", lostByAnOldCall(time.Minute, time.Hour), 50, rules("turns.RuleAgeIsBounded")},
		{"has run before", retriedAfterARemoteRun, 50, rules("turns.RuleTurnCoversRemoteRun")},
		{"deadline passes in a wait", keptBeyondTheDeadline, 50, nil},
		{"deadline moves in a wait", lostToAnOldDeadline, 50, rules("turns.RuleWaitResumes")},
		{"function outlasts the deadline", retriedByAnExcludedFunction, 50, rules(
			"turns.RuleWaitExcludesFunction")},
	})
}

// lostByAnOldCall starts a call that is older than a queue, and has no time to wait for it.
func lostByAnOldCall(ageMin, ageMax time.Duration) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		s.startMany(40, s.other, 0, rewrite(s.a), think(10*ms))
		time.Sleep(30 * ms)
		old := callopt.Schedule{Began: time.Now().Add(-s.between(ageMin, ageMax))}
		return retriedPercent(s.startIn(callopt.WithSchedule(s.t.Context(), old), s.own, 200*ms,
			rewrite(s.a), think(40*ms)))
	}
}

func retriedAfterARemoteRun(s *turnStage) float64 {
	takes := s.between(300*ms, 3*time.Second)
	ctx := callopt.WithSchedule(s.t.Context(), callopt.Schedule{FirstRun: takes})
	return retriedPercent(s.startIn(ctx, s.own, 0, rewrite(s.a), s.challenge(s.a), think(takes)))
}

// scheduled returns a context with a deadline in its schedule, and a function that sets the time until that deadline.
func (s *turnStage) scheduled(timeout time.Duration, excludesFunction bool) (context.Context, func(time.Duration)) {
	var deadline atomic.Pointer[time.Time]
	set := func(left time.Duration) { deadline.Store(new(time.Now().Add(left))) }
	set(timeout)
	return callopt.WithSchedule(s.t.Context(), callopt.Schedule{
		Deadline: func() time.Time { return *deadline.Load() }, ExcludesFunction: excludesFunction,
	}), set
}

func keptBeyondTheDeadline(s *turnStage) float64 {
	timeout := s.between(50*ms, 250*ms)
	s.occupy(s.a, 2*timeout)
	ctx, _ := s.scheduled(timeout, false)
	return percentOf([]*turnCall{s.startIn(ctx, s.own, time.Minute, rewrite(s.a))}, func(c *turnCall) bool {
		return !errors.Is(c.err, clerk.ErrOverloaded) || c.took > timeout || c.took < timeout/2
	})
}

func lostToAnOldDeadline(s *turnStage) float64 {
	timeout := s.between(50*ms, 100*ms)
	s.occupy(s.a, 3*timeout)
	ctx, setTimeout := s.scheduled(timeout, false)
	call := s.startIn(ctx, s.own, 0, rewrite(s.a))
	time.Sleep(timeout / 2)
	setTimeout(5 * timeout)
	return failedPercent(call)
}

// retriedByAnExcludedFunction waits for half of its time, and then runs a function that is longer than all of it.
func retriedByAnExcludedFunction(s *turnStage) float64 {
	timeout := s.between(100*ms, 200*ms)
	s.teach(rewrite(s.a), think(2*timeout))
	s.occupy(s.a, timeout/2)
	ctx, setTimeout := s.scheduled(timeout, true)
	return retriedPercent(s.startIn(ctx, s.own, 0, rewrite(s.a), s.challenge(s.a), think(2*timeout),
		do(func() { setTimeout(timeout / 2) })))
}
