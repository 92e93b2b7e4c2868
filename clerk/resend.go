package clerk

import (
	"cmp"
	"context"
	"slices"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Only a stale read shows that a transaction cannot commit. After any other rejection, such as one for a move, a
// reservation or an undecided writer, the clerk waits and sends the same reads and writes under a new id. That is safe,
// because the rejected commit has certainly aborted, and the shards validate the next one like any other.

// commit commits, and resends the commit until its outcome is final.
func (t *Txn) commit(ctx context.Context) (txn.Timestamp, error) {
	var previous *AbortedError
	for {
		timestamp, err := t.commitWith(ctx, foldGuess{})
		conflict, _ := splitConflict(err)
		if conflict == nil || !t.resends(conflict) { // rule: UnchangedCommitIsResent
			return timestamp, withConflict(ctx, previous, err)
		}
		if previous != nil && isSameWriter(previous.Verdict, conflict.Verdict) {
			t.clerk.awaitDecision(ctx, conflict.Verdict.OIDs[0])
		}
		if !t.awaitResend(ctx, conflict) {
			t.reportAbort(conflict.Verdict)
			return 0, conflict
		}
		previous = conflict
	}
}

// isSameWriter reports whether one undecided transaction has caused two rejections.
func isSameWriter(first, second txn.Verdict) bool {
	return namesUndecidedWriter(second) && first.Other == second.Other
}

// namesUndecidedWriter reports whether a rejection is for an undecided writer of its first key.
func namesUndecidedWriter(rejection txn.Verdict) bool {
	return rejection.Reason == txn.ConflictWithPrepared && rejection.Other != txn.Attempt{} && len(rejection.OIDs) > 0
}

// awaitDecision waits for the undecided writers of a key. A parked read takes no slot, unlike a commit that is sent
// again and again. After an error, the next commit waits instead.
func (c *Clerk) awaitDecision(ctx context.Context, oid string) {
	latest := func(p *link.Part) *pb.Request { return wire.ReadRequest(pb.ReadMode_READ_MODE_LATEST, p.OIDs) }
	_ = c.link.ReadAll(ctx, []string{oid}, latest, func(*link.Part) error { return nil })
}

// takeSilentShards returns nothing unless a prepare has failed without a verdict. It then returns the shards of such
// prepares, and of those that still wait. It also returns nothing if another shard has yet to validate the reads,
// because a retry of the function may not need the silent ones.
func (call *commitCall) takeSilentShards() []txn.ShardID {
	call.mu.Lock()
	defer call.mu.Unlock()
	shards, mayBeStale := call.silent, call.mayBeStale
	call.silent = nil
	call.mayBeStale = false
	if len(shards) == 0 || mayBeStale {
		return nil
	}
	for _, p := range call.prepares {
		shards = append(shards, p.send.Shard)
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// awaitShards precedes another attempt, and waits until the silent shards respond. While one of them hangs, attempts
// would only load the commit's other shards. It returns false if ctx has ended during the wait.
func (call *commitCall) awaitShards(ctx context.Context) bool {
	shards := call.takeSilentShards()
	if len(shards) == 0 { // rule: AttemptAwaitsShards (true)
		return true
	}
	round := link.NewRound()
	for _, shard := range shards {
		round.Parts = append(round.Parts, link.Part{Shard: shard})
	}
	unused := call.clerk.controls.NewClaim() // so the renewal has no effect
	call.clerk.link.SendAll(ctx, round, func(*link.Part) *pb.Request {
		renewal := &pb.ReserveRequest{Claim: unused, Action: pb.ReserveAction_RESERVE_ACTION_RENEW}
		return &pb.Request{Body: &pb.Request_Reserve{Reserve: renewal}}
	})
	call.mu.Lock()
	defer call.mu.Unlock()
	for i := range round.Parts {
		if err := round.Parts[i].Err; err != nil {
			call.lastErr = wrapCommitError(err)
		}
	}
	return ctx.Err() == nil
}

// resends reports whether an aborted commit is sent again. A function of Update runs again instead if other
// transactions contend for its reads: they will probably change them, and a retry reads them at its turn.
func (t *Txn) resends(aborted *AbortedError) bool {
	switch reason := aborted.Verdict.Reason; {
	case aborted.Cause != nil, aborted.Attempt == txn.Attempt{}, reason == txn.StaleRead:
		return false
	case t.isManual(), reason == txn.WrongShard:
		return true
	case t.run.IsBaseline, isFailedCheck(reason):
		return false
	default:
		return !t.set.HasRead() || t.hasUndecidedCondition(aborted.Verdict)
	}
}

// hasUndecidedCondition reports whether a rejection is for an undecided writer of the key of a condition. No read of a
// retry would wait for that writer.
func (t *Txn) hasUndecidedCondition(rejection txn.Verdict) bool {
	if !namesUndecidedWriter(rejection) {
		return false
	}
	_, isExpected := t.set.Conditions[rejection.OIDs[0]]
	return isExpected
}

// isManual reports whether the transaction is from Begin, and so cannot run again.
func (t *Txn) isManual() bool { return t.call == nil || t.call.isManual }

// isFailedCheck reports whether a shard has rejected a condition or an atomic operation.
func isFailedCheck(reason txn.Reason) bool {
	return reason == txn.ConditionFailed || reason == txn.Unfit
}

// isContention reports whether another transaction was in the way, so that the commit needs a turn.
func isContention(reason txn.Reason) bool {
	return reason == txn.ConflictWithPrepared || reason == txn.ReadByLater
}

// awaitResend waits until a commit may be sent again. If it returns false, it has added the reason to the conflict. A
// transaction from Begin gets the control of a call of Update, and with it a place in the wait queues.
func (t *Txn) awaitResend(ctx context.Context, conflict *AbortedError) bool {
	// A snapshot waits for a move or an undecided writer without blocking the commit's other keys, as an attempt would.
	if oid := t.findStaleRead(ctx); oid != "" {
		conflict.Verdict = txn.Verdict{
			Status: txn.StatusRefused, Reason: txn.StaleRead, OIDs: []string{oid},
			Shard: t.clerk.router.Map().Locate(oid),
		}
		return false
	}
	if t.call == nil {
		t.call = t.clerk.newUpdateCall(ctx)
		t.call.isManual = true
		t.control = t.call.control.BeginRun(&t.run)
	}
	var refusal error
	if isContention(conflict.Verdict.Reason) {
		refusal = t.call.awaitRetry(ctx, &t.run, control.RetryCommit)
	} else {
		t.call.backOff(ctx)
	}
	conflict.Cause = cmp.Or(ctxerr.Cause(ctx), refusal)
	return conflict.Cause == nil
}
