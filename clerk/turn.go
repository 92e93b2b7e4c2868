package clerk

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file passes the events of a call to its turns.Call, and carries out the resulting actions.

// idleTurnTimersMax limits the timers that a clerk keeps for reuse.
const idleTurnTimersMax = 256

// recordAdmission notes the shard at which the call begins.
func (r *reservations) recordAdmission(shard txn.ShardID) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.firstShard = shard
	}
}

// beginRound is called before the requests of a read.
func (r *reservations) beginRound(oids []string, intent readIntent) {
	if r == nil {
		return
	}
	shards := r.clerk.shardsOf(oids, make([]txn.ShardID, 0, 4))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rounds++
	for _, shard := range r.turns.BeginRound(oids, shards, intent == writeIntent, r.moment()) {
		r.notify(shard, r.renewal())
	}
}

// continueRound is called after the responses to a read of some keys. It returns those that must be read next, or an
// ErrOverloaded if the call has no time left to wait.
func (r *reservations) continueRound(oids []string, result readResult) (next []string, err error) {
	if r == nil {
		return nil, nil
	}
	current := r.clerk.router.Map()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns.Waited(int64(result.waited))
	step := r.turns.AfterRead(result.Blockage, int64(result.roundTrip), r.moment())
	if step.Refuse {
		return nil, result.refusal(time.Duration(r.turns.TotalWait()))
	}
	if step.Release {
		r.endTurn()
	}
	if step.Read == turns.NoKeys {
		return nil, nil
	}
	next = slices.DeleteFunc(slices.Clone(oids), func(oid string) bool { return !step.Reads(current.Locate(oid)) })
	if len(next) == 0 { // the keys have moved
		next = oids
	}
	for _, shard := range r.turns.RepeatRound(r.clerk.shardsOf(next, make([]txn.ShardID, 0, 4))) {
		r.notify(shard, r.renewal())
	}
	return next, nil
}

// onHeld returns the route.Call.OnHeld of a request, which is nil unless older transactions may be waiting for the run.
func (r *reservations) onHeld() route.HoldObserver {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.turns.IsAwaited() {
		return nil
	}
	return r
}

// RequestHeld withdraws wire.RunLastWait while a request is held back in the clerk. The request restores the promise if
// it has the flag.
func (r *reservations) RequestHeld() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, shard := range r.turns.AwaitedAt() {
		request := r.renewal()
		request.RunFlags &^= wire.RunLastWait
		r.notify(shard, request)
	}
}

// record notes a shard's response to a request. A nil response means that the request may have reserved keys.
func (r *reservations) record(shard txn.ShardID, response *pb.Response) {
	if r == nil || (response != nil && !response.GetReserved()) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns.Reserved(shard, response != nil, r.now())
}

func (r *reservations) recordWait(waited time.Duration) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns.Waited(int64(waited))
}

// resumeFunction is called when the caller's code continues. It starts the timer that ends the turn.
func (r *reservations) resumeFunction() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.moment()
	if checkAt := r.turns.ResumeFunction(at); checkAt != 0 {
		if r.turnTimer == nil {
			r.turnTimer = r.clerk.takeTurnTimer(r)
		}
		r.turnTimer.Reset(time.Duration(checkAt - at.Now))
	}
}

// checkTurn ends the turn if the function is still running at its end.
func (r *reservations) checkTurn() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.turns.IsTurnOver(r.now()) {
		r.endTurn()
	}
}

// recordEarlyEnd is called before the reads of a function that has failed are validated.
func (r *reservations) recordEarlyEnd() {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.turns.FunctionFailed()
	}
}

// skipCommit aborts a run that writes, without a request, if it has a turns.Call.ExpectedConflict.
func (t *Txn) skipCommit(all content) error {
	r := t.reservations()
	if r == nil {
		return nil
	}
	key := r.expectedConflict()
	if key == "" {
		return nil
	}
	r.beginCommit(all)
	r.mu.Lock()
	r.turns.SkippedCommit()
	r.mu.Unlock()
	t.keepForRetry(nil)
	verdict := txn.Verdict{Status: txn.StatusRefused, Reason: txn.ConflictWithPrepared, OIDs: []string{key}}
	verdict.Shard = t.clerk.router.Map().Locate(key)
	if hook := t.clerk.options.Hooks.Aborted; hook != nil {
		hook(verdict)
	}
	return &AbortedError{Verdict: verdict}
}

func (r *reservations) expectedConflict() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.turns.IsLearning() {
		return ""
	}
	return r.turns.ExpectedConflict(len(r.clerk.shardsOf(r.turns.Keys(), nil)), r.moment())
}

// beginCommit ends the measurement of a run.
func (r *reservations) beginCommit(all content) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	isFirst := r.turns.BeginCommit(all.writes, r.now())
	if isFirst && r.firstShard != 0 && r.rounds > 0 {
		r.clerk.roundsAt(r.firstShard).add(r.rounds)
	}
}

// endCommit notes the outcome of a commit. One that succeeds ends the reservations at its shards. One that fails may
// return before all of them have responded.
func (r *reservations) endCommit(shards []txn.ShardID, committed bool) {
	switch {
	case r == nil:
	case committed:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.turns.Committed(shards)
	case len(shards) > 1:
		for _, shard := range shards {
			r.record(shard, nil)
		}
	}
}

// isGranted reports whether the last commit was rejected by a shard that keeps a reservation for the retry.
func (r *reservations) isGranted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.turns.IsGranted()
}

// recordRejection is turns.Call.Rejected.
func (r *reservations) recordRejection() (hasNewPriority bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.turns.Rejected(r.now())
}

// isStrict is turns.Call.IsStrict.
func (r *reservations) isStrict() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.turns.IsStrict()
}

// overlongRun is turns.Call.OverlongRun.
func (r *reservations) overlongRun() time.Duration {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(r.turns.OverlongRun(r.now()))
}

// recordTransit notes how long a commit has needed to reach a shard.
func (r *reservations) recordTransit(transit time.Duration) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.turns.CommitArrived(int64(transit))
	}
}

// beginWait is called before a retry waits for its turn.
func (r *reservations) beginWait() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.turns.BeginWait()
}

// beginRetry begins the next run.
func (r *reservations) beginRetry(hasTurn bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.firstShard = 0
	r.rounds = 0
	r.turns.BeginRetry(hasTurn, r.now())
}

// recordCall adds a call that has ended to the profiles of its keys.
func (r *reservations) recordCall(ctx context.Context, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, refused := errors.AsType[refusalError](err); refused && r.turns.RefusedAt() != 0 {
		r.clerk.router.CountRefusal(uint32(r.turns.RefusedAt()))
	}
	switch {
	case !r.turns.IsContended():
	case err == nil:
		r.turns.End(turns.Succeeded, r.now())
	case ranOutOfTime(ctx, err) && !errors.Is(ctx.Err(), context.Canceled):
		r.turns.End(turns.OutOfTime, r.now())
	default:
		r.turns.End(turns.Failed, r.now())
	}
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
