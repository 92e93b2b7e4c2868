package clerk

import (
	"cmp"
	"context"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A transaction without writes has nothing to make atomic or durable. Each shard validates its part as a single-shard
// transaction, all at the same timestamp, and the transaction commits if all of them pass. A part has no effect, so it
// can be repeated or abandoned like a read, and the outcome is never unknown. A shard of an earlier release logs it.

// readOnlyResult is what follows from the responses to one round of validation. The greatest value prevails.
type readOnlyResult uint8

const (
	readsValid      readOnlyResult = iota
	needsPause                     // repeat the round after a backoff
	needsTimestamp                 // repeat the round at once
	readsConflict                  // retry the function
	validationFails                // every retry would fail too
)

// classifyResponse returns what follows from the response of one shard.
func classifyResponse(verdict txn.Verdict, err error) readOnlyResult {
	switch {
	case err != nil && retryable(err):
		return needsPause
	case err != nil, verdict.Reason == txn.Invariant:
		return validationFails
	case verdict.Status == txn.StatusCommitted:
		return readsValid
	case verdict.Reason == txn.TooOld, verdict.Reason == txn.NeedsNewerTimestamp:
		return needsTimestamp
	case verdict.Reason.Retimeable():
		return needsPause
	default:
		return readsConflict
	}
}

// readOnlyRound is the validation of all parts at one timestamp.
type readOnlyRound struct {
	attempt txn.Attempt
	result  readOnlyResult
	// verdict and err belong to the response that has decided the result.
	verdict txn.Verdict
	err     error
	newest  newestValues
}

// commitReadOnly commits a transaction without writes.
func (t *Txn) commitReadOnly(ctx context.Context, all content) (txn.Timestamp, error) {
	t.reservations().beginCommit(all)
	if ctx.Err() != nil {
		t.recordAbort(txn.Verdict{}, nil)
		return 0, &AbortedError{Cause: ctxerr.Cause(ctx)}
	}
	if t.view.isEnabled && len(all.conditions) == 0 { // rule: ConditionsAreValidated
		return t.finishCommit(txn.Attempt{ID: t.clerk.newID(0), Number: 1, TS: t.view.at}, all), nil
	}
	t.dropUnusableTimestamps()
	aborted := &AbortedError{}
	pause := t.clerk.options.BackoffMin
	for rejections := 0; ; {
		round, err := t.validateRound(ctx, all)
		switch {
		case err != nil:
			aborted.Cause = err
		case round.result == readsValid:
			return t.finishCommit(round.attempt, all), nil
		case round.err == nil:
			rejections++
			aborted = &AbortedError{Attempt: round.attempt, Verdict: round.verdict}
		case round.result == validationFails:
			aborted.Cause = t.clerk.clientError(round.err)
		default:
			aborted = &AbortedError{Attempt: round.attempt, Last: wrapCommitError(route.WithoutOutcome(round.err))}
		}
		switch round.result {
		case needsPause:
			_ = t.clerk.backoff(ctx, pause) // it fails only if ctx has ended
			pause = min(2*pause, t.clerk.options.BackoffMax)
			aborted.Cause = ctxerr.Cause(ctx)
		case validationFails:
			aborted.Cause = cmp.Or(aborted.Cause, ErrRefused)
		default:
		}
		if aborted.Cause != nil || round.result == readsConflict || rejections == commit.DefaultAttemptsMax {
			t.recordAbort(aborted.Verdict, round.newest)
			if aborted.Cause == nil && aborted.Verdict.Reason == txn.ConditionFailed {
				return 0, t.explainRejection(ctx, aborted)
			}
			return 0, aborted
		}
	}
}

// validateRound validates the reads at a new timestamp. It returns an error if it could send nothing.
func (t *Txn) validateRound(ctx context.Context, all content) (readOnlyRound, error) {
	current := t.clerk.router.Map()
	parts := splitParts(current, all)
	shards := make([]txn.ShardID, len(parts))
	for i := range parts {
		shards[i] = parts[i].Shard
	}
	if err := t.admitCommit(ctx, shards); err != nil {
		return readOnlyRound{}, wrapOverload(err)
	}
	timestamp, prefetched, err := t.takeTimestamp(ctx)
	if err != nil {
		return readOnlyRound{}, err
	}
	// The id is new, because an older shard remembers the part that it has committed in an earlier round.
	round := readOnlyRound{attempt: txn.Attempt{ID: t.clerk.newID(shards[0]), Number: 1, TS: timestamp}}
	responses := t.sendValidations(ctx, parts, func(i int) *pb.Request {
		part := txn.Transaction{
			Attempt: round.attempt, Participants: shards[i : i+1], MapVersion: current.Version,
			Reads: parts[i].Reads, Ranges: parts[i].Ranges, Conditions: parts[i].Conditions,
		}
		part.ID.Home = shards[i]
		request := wire.OnePhaseRequest(&part, false)
		body := request.GetCommitOnePhase()
		body.Claim = cmp.Or(t.reservations().id(), t.locks.id())
		body.Prefetched = prefetched
		body.Unlogged = true
		return t.reservations().annotate(request)
	})
	for i := range responses {
		p := &responses[i]
		t.watch().recordQueued(p.queued())
		t.reservations().record(p.shard, p.response)
		if round.add(p) == readsConflict {
			var newest *pb.ReadResponse
			if len(parts) == 1 { // otherwise the retry may have to wait at another shard
				newest = p.response.GetNewest()
			}
			round.newest.add(t.clerk.cache, p.shard, parts[i].Reads, newest)
		}
	}
	t.reservations().endCommit(shards, round.result == readsValid)
	t.trace().recordCommit(round.outcome())
	return round, nil
}

// sendValidations sends a request to each shard. It returns when all have responded, or one has rejected its part.
func (t *Txn) sendValidations(ctx context.Context, parts []commit.Part, request func(int) *pb.Request) []readPart {
	requests := &readRound{parts: make([]readPart, len(parts)), onHeld: t.reservations().onHeld()}
	for i := range parts {
		requests.parts[i] = readPart{shard: parts[i].Shard, validated: &parts[i]}
	}
	if len(parts) > 1 {
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		defer stop()
		requests.onResponse = func(p *readPart) {
			if classifyResponse(p.verdict(txn.TxnID{})) >= needsTimestamp {
				stop()
			}
		}
	}
	sent := 0
	t.clerk.sendAll(ctx, requests, func([]string) *pb.Request {
		sent++
		return request(sent - 1)
	})
	return requests.parts
}

func (p *readPart) verdict(id txn.TxnID) (txn.Verdict, error) {
	if p.err != nil {
		return txn.Verdict{}, p.err
	}
	return wire.ParseVerdict(p.response.GetVerdict(), id)
}

// add counts one response, and returns its own result.
func (r *readOnlyRound) add(p *readPart) readOnlyResult {
	verdict, err := p.verdict(r.attempt.ID)
	result := classifyResponse(verdict, err)
	if result > r.result {
		r.result = result
		r.verdict = verdict
		r.err = err
	}
	return result
}

// outcome describes the round for the log of slow calls.
func (r *readOnlyRound) outcome() (_ commit.Outcome, rejection *txn.Verdict) {
	outcome := commit.Outcome{Kind: commit.Aborted, Attempt: r.attempt, Verdict: r.verdict}
	if r.result == readsValid {
		outcome.Kind = commit.Committed
	} else if r.err == nil {
		rejection = new(r.verdict)
	}
	return outcome, rejection
}
