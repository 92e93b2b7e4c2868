package clerk

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A run that holds reservations blocks other calls, and those hold their other keys meanwhile. This file keeps such
// chains short. A run gives up its reservations, and continues as in plain OCC, in two cases:
//
//   - It takes much longer than the runs on its keys usually do, or its deadline has passed.
//   - It is a first run, and would have to wait for a key before it knows what it needs: it holds another key, or the
//     calls on this one vary. It only learns its keys and writes then, and its retry waits for all of them at once.

const (
	// A turn lasts turnFactor times the usual run, plus turnSlack for the scheduler and the garbage collector.
	turnFactor = 3
	turnSlack  = 2 * time.Millisecond
	// idleTurnTimersMax limits the timers that a clerk keeps for reuse.
	idleTurnTimersMax = 256
	// unqueuedPriority is implausible, so a shard neither reserves nor waits for a read that has it.
	unqueuedPriority = 2
	// optimisticRuns is the number of runs in which writers do not wait for the keys that a call only reads.
	optimisticRuns = 3
	// A run on several shards is not optimistic if it writes at least 1/writerShare of its keys.
	writerShare = 3
	// After promptRetriesMax retries, a call pauses for 1/pauseShare of its age, and at most pauseMax.
	promptRetriesMax = 8
	pauseShare       = 4
	pauseMax         = time.Second
)

func turnFor(usual time.Duration) time.Duration { return turnFactor*usual + turnSlack }

// runState is the part of reservations that belongs to the current run.
type runState struct {
	isRetry bool
	// began is when the run began, plus the time that it has been blocked.
	began time.Time
	// turnBegan is zero until the run holds a reservation. It also moves by the time blocked.
	turnBegan time.Time
	// inFunction is set while the caller's code runs.
	inFunction bool
	// unqueued is set once the run has given up its reservations.
	unqueued bool
	// wontWait is set if the current round of reads must not wait for its turn.
	wontWait bool
	// lastWait is set if the run is not expected to wait at another shard.
	lastWait bool
	// isOverdue is set if the last request had no time left to wait.
	isOverdue   bool
	hasIntent   bool
	firstShard  txn.ShardID // whose gate has admitted a first run, or 0
	rounds      int
	commitBegan time.Time
}

// beginRound is called before the requests of a read. A write intent always waits for its turn.
func (r *reservations) beginRound(oids []string, intent readIntent) {
	if r == nil {
		return
	}
	shards := r.clerk.shardsOf(oids, make([]txn.ShardID, 0, 4))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.run.inFunction, r.history.wait = false, 0
	r.run.rounds++
	r.history.addKeys(r.clerk.profiles, oids)
	r.history.firstRound = cmp.Or(r.history.firstRound, len(r.history.keys))
	if intent == writeIntent {
		r.run.hasIntent, r.run.unqueued = true, false // rule: IntentRejoins
		r.history.usesIntents = true
	}
	// rule: FirstRunDoesNotWait, RetryWaits, IntentWaits
	r.run.wontWait = !r.run.isRetry && !r.run.hasIntent && (len(r.shards) > 0 || r.mustLearn())
	r.updatePromise(shards)
}

// repeatRound is called before a blocked read is sent again. A move may have spread its keys over several shards.
func (r *reservations) repeatRound(oids []string) {
	shards := r.clerk.shardsOf(oids, make([]txn.ShardID, 0, 4))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.run.lastWait { // rule: PromiseFollowsMoves
		r.updatePromise(shards)
	}
}

// mustLearn reports whether a first run should learn its keys and writes before it waits. The caller holds the lock.
func (r *reservations) mustLearn() bool {
	learnsKeys := r.history.hotKeysFollow && !r.isRemote()          // rule: LearnKeys, RemoteCallKeepsFirstTurn
	return (r.history.writesVary || learnsKeys) && r.canWasteRuns() // rule: LearnWrites
}

// skipCommit aborts a learning run that has read several shards and writes, without a request. Its commit would
// probably be rejected at one shard and prepared at another, where it aborts the runs that read its writes. In an
// overload, the calls that are later refused would waste most turns that way.
func (t *Txn) skipCommit(all content) error {
	r := t.reservations()
	if r == nil {
		return nil
	}
	key := r.keyLostAcrossShards()
	if key == "" {
		return nil
	}
	r.beginCommit(all)
	r.mu.Lock()
	r.granted = true // the retry waits in the queues instead of backing off
	r.mu.Unlock()
	t.keepForRetry(nil)
	verdict := txn.Verdict{Status: txn.StatusRefused, Reason: txn.ConflictWithPrepared, OIDs: []string{key}}
	verdict.Shard = t.clerk.router.Map().Locate(key)
	if hook := t.clerk.options.Hooks.Aborted; hook != nil {
		hook(verdict)
	}
	return &AbortedError{Verdict: verdict}
}

// keyLostAcrossShards returns the key at which a learning run on several shards has given up its turn, if the run has
// not begun to commit and has time for a retry. Otherwise it returns "".
func (r *reservations) keyLostAcrossShards() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	isLearning := !r.run.isRetry && r.run.unqueued && r.run.commitBegan.IsZero()
	if isLearning && r.canWasteRuns() && len(r.clerk.shardsOf(r.history.keys, nil)) > 1 { // rule: LearnerSkipsCommit
		return r.history.lostAt
	}
	return ""
}

// canWasteRuns reports whether the call has the time for runs that fail. The caller holds the lock.
func (r *reservations) canWasteRuns() bool {
	deadline, run := r.deadline(), max(cmp.Or(r.history.usual.run, r.history.usual.total), r.history.lastRun)+2*r.roundTrip
	hasTime := deadline.IsZero() || deadline.Sub(r.clerk.env.Now()) > (optimisticRuns+1)*run // rule: WasteNeedsTime
	return hasTime && !r.isRenewal
}

// pauseAfterLosses returns how long a call should leave the queues before its retry, or 0. Older calls that wait for
// another key arrive one by one, and each would waste one of its runs. The call keeps its priority, which a shard
// accepts again only while it is recent.
func (r *reservations) pauseAfterLosses() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	age := r.clerk.env.Now().Sub(r.priorityTime())
	if !r.granted || r.retries < promptRetriesMax || age > timeouts.AgeMax || !r.canWasteRuns() {
		return 0
	}
	if left, limited := r.timeToWait(); limited {
		age = min(age, left)
	}
	return min(age/pauseShare, pauseMax)
}

// runFlags returns pb.Request.RunFlags. The caller holds the lock.
func (r *reservations) runFlags() (flags uint32) {
	if r.history.usesIntents { // rule: IntentKeepsOrder
		return 0
	}
	if r.isOptimistic() {
		flags |= wire.RunOptimistic
	}
	if r.run.lastWait && !r.run.unqueued {
		flags |= wire.RunLastWait
	}
	return flags
}

// isOptimistic reports whether writers may ignore the keys that the run only reads. The caller holds the lock.
func (r *reservations) isOptimistic() bool {
	run := r.retries
	if !r.run.commitBegan.IsZero() { // a rejection begins the turn of the next run
		run++
	}
	risksTurns := !r.run.lastWait && writerShare*len(r.history.writes) >= len(r.history.keys) // rule: WriterIsProtected
	// rule: ReadsAreOptimistic, OptimismEnds, OptimismNeedsWrites
	return run < optimisticRuns && !risksTurns && !r.history.endedEarly && r.canWasteRuns()
}

// updatePromise sets lastWait for a read of some shards. Older transactions may be waiting for a run that has made that
// promise, so the run withdraws it before it waits elsewhere. The caller holds the lock.
func (r *reservations) updatePromise(shards []txn.ShardID) {
	isElsewhere := func(s reservedShard) bool { return s.id != shards[0] }
	r.run.lastWait = len(shards) == 1 && !slices.ContainsFunc(r.shards, isElsewhere) // rule: PromiseLastWait
	switch id := r.promisedTo; {
	case r.run.lastWait:
		r.promisedTo = shards[0]
	case id != 0 && !r.run.wontWait && !slices.Contains(shards, id): // rule: PromiseIsWithdrawn
		r.promisedTo = 0
		r.notify(id, r.annotateLocked(r.request(pb.ReserveAction_RESERVE_ACTION_RENEW)))
	}
}

// onHeld returns the route.Call.OnHeld of a request, which is nil unless older transactions may be waiting for the run.
func (r *reservations) onHeld() func() {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.promisedTo == 0 || len(r.shards) == 0 { // rule: HeldRunIsNotAwaited
		return nil
	}
	return r.suspendPromise
}

// suspendPromise withdraws the promise while a request is held back in the clerk. The shard cannot see that wait, and
// the reads ahead of the request may be waiting for the run. The request restores the promise if it has the flag.
func (r *reservations) suspendPromise() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.promisedTo != 0 && len(r.shards) > 0 {
		request := r.annotateLocked(r.request(pb.ReserveAction_RESERVE_ACTION_RENEW))
		request.RunFlags &^= wire.RunLastWait
		r.notify(r.promisedTo, request)
	}
}

// resumeFunction is called when the caller's code continues. It starts the timer that ends the turn.
func (r *reservations) resumeFunction() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.run.inFunction = true
	if len(r.shards) == 0 {
		return
	}
	now := r.clerk.env.Now()
	if r.run.turnBegan.IsZero() {
		r.run.turnBegan = now
	}
	if end := r.turnEnd(); !end.IsZero() {
		if r.turnTimer == nil {
			r.turnTimer = r.clerk.takeTurnTimer(r)
		}
		r.turnTimer.Reset(end.Sub(now))
	}
}

// turnEnd returns the zero time if only the reservation's timeout limits the turn. Each retry gets twice the longest run
// so far, so the turn grows until it covers the function. The caller holds the lock.
func (r *reservations) turnEnd() (end time.Time) {
	if usual := cmp.Or(r.history.usual.run, r.history.lastRun); usual > 0 { // rule: TurnEnds, OwnRunLimitsTurn
		// rule: TurnAllowsVariation, TurnAllowsPause, TurnGrows
		end = r.run.turnBegan.Add(max(turnFor(usual), r.history.turnMin))
	}
	if r.schedule.ExcludesFunction { // rule: TurnOutlastsExtendedDeadline
		return end
	}
	// rule: TurnEndsAtDeadline
	if deadline := r.deadline(); !deadline.IsZero() && (end.IsZero() || deadline.Before(end)) {
		return deadline
	}
	return end
}

// turnTimer calls checkTurn. Most calls on a busy cluster need one, so the clerk reuses them. A late or extra call of
// checkTurn is harmless.
type turnTimer struct {
	env.Timer
	owner atomic.Pointer[reservations]
}

func (c *Clerk) takeTurnTimer(owner *reservations) *turnTimer {
	var timer *turnTimer
	select {
	case timer = <-c.turnTimers:
	default:
		timer = &turnTimer{}
		timer.Timer = c.env.AfterFunc(timeouts.ReservationMax, timer.fire)
	}
	timer.owner.Store(owner)
	return timer
}

func (t *turnTimer) fire() {
	if owner := t.owner.Load(); owner != nil {
		owner.checkTurn()
	}
}

func (c *Clerk) returnTurnTimer(timer *turnTimer) {
	timer.Stop()
	timer.owner.Store(nil)
	select {
	case c.turnTimers <- timer:
	default:
	}
}

// checkTurn ends the turn if the function is still running at its end.
func (r *reservations) checkTurn() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.run.inFunction || r.run.turnBegan.IsZero() { // rule: TurnEndsOnlyInFunction
		return
	}
	switch end, now := r.turnEnd(), r.clerk.env.Now(); {
	case end.IsZero():
	case !now.Before(end):
		r.endTurn()
	case r.turnTimer != nil: // the deadline has moved; rule: TurnFollowsDeadline
		r.turnTimer.Reset(end.Sub(now))
	}
}

// endTurn releases the reservations, and makes the run's further reads bypass the queues. The caller holds the lock.
func (r *reservations) endTurn() {
	for _, shard := range r.shards {
		r.notify(shard.id, r.annotateLocked(r.request(pb.ReserveAction_RESERVE_ACTION_RELEASE)))
	}
	r.shards, r.run.unqueued, r.run.turnBegan = nil, true, time.Time{}
}
