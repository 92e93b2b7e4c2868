package clerk

import (
	"cmp"
	"context"
	"slices"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A transaction without writes has nothing to make atomic or durable. Each shard validates its part as a single-shard
// transaction, all at the same timestamp, and the transaction commits if all of them pass. A part has no effect, so it
// can be repeated or abandoned like a read, and the outcome is never unknown.

// readOnlyResult is what follows from the responses to one round of validation. The greatest value prevails.
type readOnlyResult uint8

const (
	readsValid      readOnlyResult = iota
	needsPause                     // repeat the round after a backoff
	needsTimestamp                 // repeat the round at once
	readsConflict                  // see Txn.resends
	validationFails                // every retry would fail too
)

// classifyResponse returns what follows from the response of one shard.
func classifyResponse(verdict txn.Verdict, err error) readOnlyResult {
	switch {
	case err != nil && link.Retryable(err):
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
func (t *Txn) commitReadOnly(ctx context.Context, all workset.Content) (txn.Timestamp, error) {
	if ctx.Err() != nil {
		aborted := &AbortedError{Cause: ctxerr.Cause(ctx)}
		t.recordAbort(aborted, nil)
		return 0, aborted
	}
	if t.view.kind == freshView && len(all.Conditions) == 0 { // rule: ConditionsAreValidated
		return t.finishCommit(txn.Attempt{ID: t.clerk.newID(0), Number: 1, TS: t.view.at}, all), nil
	}
	t.timestamps.dropUnusable()
	round, aborted := t.validateReadOnly(ctx, all)
	if aborted == nil {
		return t.finishCommit(round.attempt, all), nil
	}
	t.recordAbort(aborted, round.newest)
	if aborted.Cause == nil && aborted.Verdict.Reason == txn.ConditionFailed {
		return 0, t.explainRejection(ctx, aborted)
	}
	return 0, aborted
}

// validateReadOnly repeats rounds until one passes, or shows that the transaction must abort. It returns the last one.
func (t *Txn) validateReadOnly(ctx context.Context, all workset.Content) (readOnlyRound, *AbortedError) {
	aborted := &AbortedError{}
	pause := t.clerk.options.BackoffMin
	for rejections := 0; ; {
		round, err := t.validateRound(ctx, all)
		switch {
		case err != nil:
			aborted.Cause = err
		case round.result == readsValid:
			return round, nil
		case round.err == nil:
			rejections++
			aborted = &AbortedError{Attempt: round.attempt, Verdict: round.verdict}
		case round.result == validationFails:
			aborted.Cause = link.ClientError(round.err)
		default:
			aborted = &AbortedError{Attempt: round.attempt, Last: wrapCommitError(route.WithoutOutcome(round.err))}
		}
		switch round.result {
		case needsPause:
			_ = t.clerk.link.Backoff(ctx, pause) // it fails only if ctx has ended
			pause = min(2*pause, t.clerk.options.BackoffMax)
			aborted.Cause = ctxerr.Cause(ctx)
		case validationFails:
			aborted.Cause = cmp.Or(aborted.Cause, ErrRefused)
		default:
		}
		if aborted.Cause != nil || round.result == readsConflict || rejections == commit.DefaultAttemptsMax {
			return round, aborted
		}
	}
}

// validateRound validates the reads at one timestamp. It returns an error if it could send nothing.
func (t *Txn) validateRound(ctx context.Context, all workset.Content) (readOnlyRound, error) {
	current := t.clerk.router.Map()
	parts := all.Split(current)
	shards := make([]txn.ShardID, len(parts))
	for i := range parts {
		shards[i] = parts[i].Shard
	}
	if err := t.clerk.controls.AdmitCommit(ctx, t.control, &t.run, shards); err != nil {
		return readOnlyRound{}, link.WrapOverload(err)
	}
	timestamp, prefetched, err := t.timestamps.take(ctx)
	if err != nil {
		return readOnlyRound{}, err
	}
	round := readOnlyRound{attempt: txn.Attempt{ID: t.clerk.newID(shards[0]), Number: 1, TS: timestamp}}
	responses := t.clerk.sendValidations(ctx, parts, func(p *link.Part) *pb.Request {
		i := slices.Index(shards, p.Shard)
		part := txn.Transaction{
			Attempt: round.attempt, Participants: shards[i : i+1], MapVersion: current.Version,
			Reads: parts[i].Reads, Ranges: parts[i].Ranges, Conditions: parts[i].Conditions,
		}
		part.ID.Home = p.Shard
		request := wire.OnePhaseRequest(&part, false)
		body := request.GetCommitOnePhase()
		body.Prefetched = prefetched
		body.Unlogged = true
		t.control.Annotate(request)
		return request
	})
	for i := range responses {
		p := &responses[i]
		t.run.Watch.RecordQueued(p.Queued())
		t.control.Observe(control.Event{Kind: control.Responded, Shard: p.Shard, Response: p.Response})
		if round.add(p) == readsConflict {
			var newest *pb.ReadResponse
			if len(parts) == 1 { // otherwise the retry may have to wait at another shard
				newest = p.Response.GetNewest()
			}
			round.newest.add(t.clerk.cache, p.Shard, parts[i].Reads, newest)
		}
	}
	outcome, rejection := round.outcome()
	t.recordCommit(shards, outcome, rejection)
	return round, nil
}

// sendValidations sends a request to each shard. It returns when all have responded, or one has rejected its part.
func (c *Clerk) sendValidations(ctx context.Context, parts []commit.Part, request link.Requester) []link.Part {
	requests := &link.Round{Parts: make([]link.Part, len(parts))}
	for i := range parts {
		requests.Parts[i] = link.Part{Shard: parts[i].Shard}
	}
	if len(parts) > 1 {
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		defer stop()
		requests.OnResponse = func(p *link.Part) {
			if classifyResponse(verdictOf(p, txn.TxnID{})) >= needsTimestamp {
				stop()
			}
		}
	}
	c.link.SendAll(ctx, requests, request)
	return requests.Parts
}

func verdictOf(p *link.Part, id txn.TxnID) (txn.Verdict, error) {
	if p.Err != nil {
		return txn.Verdict{}, p.Err
	}
	return wire.ParseVerdict(p.Response.GetVerdict(), id)
}

// add counts one response, and returns its own result.
func (r *readOnlyRound) add(p *link.Part) readOnlyResult {
	verdict, err := verdictOf(p, r.attempt.ID)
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
