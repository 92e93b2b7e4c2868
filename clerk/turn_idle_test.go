package clerk_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// The harm is the time of a call, in milliseconds.
func TestKeysAreNotKeptIdle(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	playTurnScenarios(t, []turnScenario{
		{"slow reader", delayByASlowReader, 60, rules("turns.RuleReadsAreOptimistic")},
		{"reader of a key that is often written", delayByAnUnexpectedReader, 170, rules("turns.RuleLearnWrites")},
		{"reads in sequence", speculating(delayByReadsInSequence), 128, rules("turns.RuleLearnKeys")},
		{"reads in sequence, with one state", delayByReadsInSequence, 140, rules("turns.RuleLearnKeys")},
		{"waiter for another key", timeAtAnIdleKey, 40, rules("turns.RulePromiseLastWait")},
		{"waiter at another shard", delayByAWaiter, 40, rules("turns.RuleWaitWithoutKeys")},
		{"two keys that are never free together", timeAtAlternatingKeys, 1000, rules("turns.RuleTriesEnd")},
		{"refresh if stale", timeOfARefresh(refreshKey), 130, nil},
		{"refresh of another key", timeOfARefresh(refreshAnotherKey), 130, nil},
		{"insert if empty", timeOfARefresh(insertIfEmpty), 160, nil},
		{"refresh with consistent reads", timeOfAConsistentRefresh, 160, nil},
		{"keys in opposite orders", timeInADeadlock, 60, rules("turns.RulePromiseIsWithdrawn")},
		{"run that is held back", timeBehindAHeldRun, 70, rules("turns.RuleHeldRunIsNotAwaited")},
		{"blind write at another shard", timeBehindAWaitingRetry, 70, nil},
		{"move during a read", timeBehindASplitRead, 500, nil},
	})
}

// teachReads makes a key rarely written.
func (s *turnStage) teachReads(key string, takes time.Duration) {
	for range 2 {
		s.put(s.other, key)
		s.teach(read(key), think(takes))
	}
	s.put(s.other, key)
}

func delayByASlowReader(s *turnStage) float64 {
	takes := s.between(100*ms, 180*ms)
	s.teachReads(s.a, takes)
	s.start(s.own, 0, read(s.a), think(takes))
	time.Sleep(4 * ms)
	return s.delayAt(s.a)
}

func delayByAnUnexpectedReader(s *turnStage) float64 {
	takes := s.between(80*ms, 110*ms)
	s.teach(read(s.a), think(takes))
	s.teach(rewrite(s.a), think(takes))
	s.occupy(s.a, 130*ms)
	s.start(s.own, 0, read(s.a), think(takes))
	time.Sleep(4 * ms)
	return s.delayAt(s.a)
}

// teachHotSequence makes calls that read a, many other keys, and then the busy key c. It returns their function.
func (s *turnStage) teachHotSequence() action {
	actions := []action{rewrite(s.a)}
	for _, key := range coldKeys("", 25+s.random.IntN(15)) {
		actions = append(actions, read(key))
	}
	actions = append(actions, rewrite(s.c))
	for range 2 {
		s.occupy(s.c, 140*ms)
		s.commit(s.start(s.own, 0, actions...))
	}
	return inOrder(actions...)
}

func delayByReadsInSequence(s *turnStage) float64 {
	function := s.teachHotSequence()
	s.occupy(s.a, 120*ms)
	s.start(s.own, 0, function)
	time.Sleep(4 * ms)
	return s.delayAt(s.a)
}

func timeAtAnIdleKey(s *turnStage) float64 {
	for range 2 {
		s.occupy(s.a, s.between(80*ms, 140*ms))
	}
	s.start(s.other, 0, rewrite(s.a, s.c))
	time.Sleep(4 * ms)
	return millis(s.commit(s.start(s.own, 0, rewrite(s.c))).took)
}

// delayByAWaiter measures the key a while a slow call that needs it waits for b.
func delayByAWaiter(s *turnStage) float64 {
	function := inOrder(rewrite(s.a, s.b), think(s.between(10*ms, 40*ms)))
	s.teach(function)
	s.occupy(s.b, s.between(100*ms, 400*ms))
	s.start(s.own, 0, function)
	time.Sleep(6 * ms)
	return s.delayAt(s.a)
}

// timeAtAlternatingKeys keeps a and b busy with younger calls, whose turns end at different times.
func timeAtAlternatingKeys(s *turnStage) float64 {
	takes := s.between(20*ms, 30*ms)
	s.teach(rewrite(s.a, s.b), think(takes))
	var isDone atomic.Bool
	defer isDone.Store(true)
	for _, key := range []string{s.a, s.b, s.a, s.b} {
		s.running.Go(func() {
			for began := time.Now(); !isDone.Load() && time.Since(began) < 1500*ms; {
				s.commit(s.start(s.other, 0, rewrite(key), think(takes)))
			}
		})
		time.Sleep(takes / 2)
	}
	return millis(s.commit(s.start(s.own, 0, rewrite(s.a, s.b), think(takes))).took)
}

// timeOfARefresh starts calls whose first runs all write, and whose retries do not.
func timeOfARefresh(function func(*turnStage) action) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		s.teachReads(s.a, 10*ms)
		began := time.Now()
		assert.Zero(s.t, failedPercent(s.startMany(24+s.random.IntN(16), s.own, 0, function(s), think(10*ms))...))
		return millis(time.Since(began))
	}
}

func refreshKey(s *turnStage) action { return inOrder(read(s.a), inRun(1, write(s.a))) }

func refreshAnotherKey(s *turnStage) action {
	return inOrder(refreshKey(s), inRun(1, rewrite(onShard(s.own, 1, "cold"))))
}

func insertIfEmpty(*turnStage) action {
	return func(r turnRun) error {
		for _, err := range r.tx.Scan(r.ctx, clerk.Prefix("empty/"), clerk.ScanOptions{}) {
			return err
		}
		return write("empty/first")(r)
	}
}

// timeOfAConsistentRefresh has retries that send no commit.
func timeOfAConsistentRefresh(s *turnStage) float64 {
	s.own = clustertest.ClerkWith(s.t, s.cluster, clerk.Options{ConsistentReads: true})
	return timeOfARefresh(refreshKey)(s)
}

// timeInADeadlock lets an older call hold b and wait for a, while a younger one holds a and waits for b.
func timeInADeadlock(s *turnStage) float64 {
	s.start(s.own, 0, rewrite(s.a), inRun(1, think(s.between(12*ms, 25*ms))), intend(s.b))
	time.Sleep(4 * ms)
	older := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-time.Second)})
	return millis(s.commit(s.startIn(older, s.other, 0, intend(s.b), intend(s.a))).took)
}

// timeBehindAHeldRun lets a run pass an older call at c. Its clerk then holds back its read of a, behind reads that
// wait for that call.
func timeBehindAHeldRun(s *turnStage) float64 {
	s.occupy(s.a, s.between(20*ms, 40*ms))
	s.start(s.other, 0, intend(s.a))
	time.Sleep(2 * ms)
	older := s.start(s.other, 0, rewrite(s.a, s.c))
	time.Sleep(2 * ms)
	s.startMany(route.DefaultOutstandingMax/2, s.own, 0, intend(s.a))
	time.Sleep(4 * ms)
	s.commit(s.start(s.own, 0, rewrite(s.c), intend(s.a)))
	return millis(s.commit(older).took)
}

// timeBehindAWaitingRetry lets an older call hold b and read a, while a rejected one has its turn at a and waits for b.
func timeBehindAWaitingRetry(s *turnStage) float64 {
	older := s.start(s.other, 0, intend(s.b), think(s.between(25*ms, 45*ms)), intend(s.a))
	time.Sleep(4 * ms)
	s.start(s.own, time.Second, rewrite(s.a), write(s.b))
	return millis(s.commit(older).took)
}

// timeBehindASplitRead moves c during a read of a and c. The read then holds a, and waits at c for an older call that
// only reads a.
func timeBehindASplitRead(s *turnStage) float64 {
	s.replaceOwn(2 * ms)
	older := callopt.WithSchedule(s.t.Context(), callopt.Schedule{Began: time.Now().Add(-time.Second)})
	older = callopt.WithReadOnly(older, s.a)
	network := s.cluster.Network().(*memnet.Network)
	network.Pause("own")
	s.start(s.own, 5*time.Second, rewrite(s.a, s.c))
	s.move(s.c)
	s.put(s.other, s.a, s.c)
	resume := do(func() { network.Resume("own") })
	return millis(s.commit(s.startIn(older, s.other, 0, intend(s.c), resume, think(80*ms), read(s.a))).took)
}

// The harm is the percentage of calls that fail, or need more runs than the scenario allows.
func TestRunsAreNotWastedInVain(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	playTurnScenarios(t, []turnScenario{
		{"reader of a busy key", lostByAReader(40, 4), 50, rules("turns.RuleOptimismEnds")},
		{"reader with little time", lostByAReader(3, 1), 50, rules("turns.RuleWasteNeedsTime")},
		{"writer on two shards", lostByAWriter, 50, rules("turns.RuleWriterIsProtected")},
		{"intent, and a key that is only read", retriedDespiteAnIntent, 50, rules("turns.RuleIntentKeepsOrder")},
		{"hot key and keys of its own", retriedWithColdKeys, 50, nil},
		{"successor of a learning run", speculating(retriedBehindALearner), 50, rules("turns.RuleLearnerSkipsCommit")},
		{"successor of a learning run, with one state", retriedBehindALearner, 50, nil},
		{"older calls queue for another key", lostToLateArrivals, 50, nil},
		{"reader among intents", retriedAmongIntents, 50, rules("turns.RuleIntentIsNoGuess")},
		{"error before the writes", lostAfterAnError, 50, rules("turns.RuleOptimismNeedsWrites")},
	})
}

// lostByAReader gives a reader the time for some runs, while its key is rewritten during each.
func lostByAReader(timeForRuns time.Duration, runsMax int) func(*turnStage) float64 {
	return func(s *turnStage) float64 {
		takes := s.between(40*ms, 90*ms)
		s.teachReads(s.a, takes)
		call := s.rewriteUntil(s.start(s.own, timeForRuns*takes, read(s.a), work(takes)), s.other, s.a, takes/3)
		return percentOf([]*turnCall{call}, func(c *turnCall) bool { return c.err != nil || c.runs > runsMax })
	}
}

func lostByAWriter(s *turnStage) float64 {
	call := s.start(s.own, 0, read(s.a, s.b), write(s.b), s.conflictAt(s.a),
		inRun(2, do(func() { s.start(s.other, 0, write(s.a)) })), think(s.between(10*ms, 40*ms)))
	return percentOf([]*turnCall{call}, func(c *turnCall) bool { return c.err != nil || c.runs > 2 })
}

func retriedDespiteAnIntent(s *turnStage) float64 {
	takes := s.between(10*ms, 40*ms)
	s.teachReads(s.c, takes)
	return retriedPercent(s.start(s.own, 0, intend(s.a), read(s.c), s.challenge(s.c), think(takes)))
}

func retriedWithColdKeys(s *turnStage) float64 {
	var calls []*turnCall
	for _, key := range coldKeys("", 12+s.random.IntN(8)) {
		if calls = append(calls, s.start(s.own, 0, rewrite(s.a), rewrite(key))); len(calls) <= 3 {
			s.running.Wait()
		}
	}
	return retriedPercent(calls[3:]...)
}

// retriedBehindALearner reads a while the commit of a run that has lost its turn at b would be prepared there.
func retriedBehindALearner(s *turnStage) float64 {
	roundTrip, ran := s.between(8*ms, 12*ms), make(chan struct{})
	s.replaceOwn(roundTrip)
	s.occupy(s.b, s.between(60*ms, 90*ms))
	s.start(s.own, 0, rewrite(s.a), rewrite(s.b), inRun(1, do(func() { close(ran) })))
	<-ran
	time.Sleep(roundTrip + 2*ms)
	return retriedPercent(s.start(s.other, 0, rewrite(s.a)))
}

// lostToLateArrivals lets older calls take turns at a. Each then reads c, which the call needs.
func lostToLateArrivals(s *turnStage) float64 {
	older := s.startMany(100+s.random.IntN(20), s.other, 0, intend(s.a), think(4*ms), intend(s.c))
	time.Sleep(4 * ms)
	call := s.start(s.own, 0, rewrite(s.b, s.c), think(s.between(10*ms, 14*ms))).wait()
	var longest time.Duration
	for _, c := range older {
		longest = max(longest, s.commit(c).took)
	}
	assert.Less(s.t, call.took, longest*3/2)
	s.t.Log(call.runs, "runs")
	return percentOf([]*turnCall{call}, func(c *turnCall) bool { return c.err != nil || c.runs > 24 })
}

func retriedAmongIntents(s *turnStage) float64 {
	s.teach(read(s.a))
	s.teach(intend(s.a))
	s.occupy(s.a, s.between(20*ms, 100*ms))
	return retriedPercent(s.start(s.own, 0, read(s.a), think(120*ms)))
}

// lostAfterAnError starts a remote call whose first run fails on a stale read. During its second run, a younger call
// rewrites a.
func lostAfterAnError(s *turnStage) float64 {
	fail := func(r turnRun) error { return fmt.Errorf("run %d has read a stale value", r.number) }
	challenge := do(func() { s.start(s.other, 0, rewrite(s.a)) })
	ctx, _ := s.scheduled(time.Minute, false)
	call := s.startIn(ctx, s.own, 0, read(s.a), think(s.between(20*ms, 40*ms)), s.conflictAt(s.a), inRun(1, fail),
		inRun(2, challenge, think(10*ms)), write(s.a))
	s.commit(call)
	return percentOf([]*turnCall{call}, func(c *turnCall) bool { return c.runs > 2 })
}
