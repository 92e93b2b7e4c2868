package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
	"github.com/viewline/viewline/txn/terminate"
)

// Outcome is the final outcome of a transaction.
type Outcome struct {
	Committed bool
	// Attempt is the attempt that committed, or else the last one known. Its timestamp is that of the commit.
	Attempt txn.Attempt
	// Reason is why the transaction was aborted, and Shard the shard that reported it. Fenced means that it was
	// undecided, and that this call or a shard aborted it. Both are zero if it committed.
	Reason txn.Reason
	Shard  txn.ShardID
}

// Outcome returns the outcome of a transaction, given the Attempt of an *UnknownError. The result is final: if the
// transaction is undecided, Outcome decides it. Calling Outcome for a running transaction may therefore abort it.
//
// Errors are ErrOutcomeForgotten if the shards no longer retain the decision; ErrUnavailable if they did not respond
// before ctx ended; txn.ErrMalformedID if the id names no shard of this cluster or a timestamp that was never issued;
// and ErrRefused if a shard refuses the request as malformed.
func (c *Clerk) Outcome(ctx context.Context, attempt txn.Attempt) (Outcome, error) {
	if current := c.router.Map(); attempt.Number == 0 || attempt.TS == 0 || !current.Has(attempt.ID.Home) && !current.WasRemoved(attempt.ID.Home) {
		return Outcome{}, fmt.Errorf("%w: %v", txn.ErrMalformedID, attempt)
	}
	machine, err := terminate.NewOutcome(terminate.Options{}, attempt)
	if err != nil {
		return Outcome{}, err
	}
	permit, err := c.limiter.acquire(ctx, []txn.ShardID{attempt.ID.Home})
	if err != nil {
		return Outcome{}, c.link.Unavailable(ctx, err)
	}
	call := &outcomeCall{clerk: c, machine: machine, permit: permit}
	call.mu.Lock()
	call.perform(machine.Start())
	call.mu.Unlock()
	outcome, refused := call.wait(ctx)
	if refused != nil && outcome.Kind == terminate.Unknown {
		return Outcome{}, fmt.Errorf("%w (transaction %v)", refused, attempt)
	}
	return c.outcome(ctx, outcome, call.unresponsive)
}

func (c *Clerk) outcome(ctx context.Context, outcome terminate.Outcome, unresponsive []txn.ShardID) (Outcome, error) {
	switch outcome.Kind {
	case terminate.Committed:
		return Outcome{Committed: true, Attempt: outcome.Attempt}, nil
	case terminate.Aborted:
		return Outcome{Attempt: outcome.Attempt, Reason: outcome.Verdict.Reason, Shard: outcome.Verdict.Shard}, nil
	case terminate.Forgotten:
		return Outcome{}, fmt.Errorf("%w: %v", ErrOutcomeForgotten, outcome.Attempt)
	default:
		err := ErrOutcomeUnknown
		for _, shard := range unresponsive {
			err = fmt.Errorf("%w: shard %d did not respond", err, shard)
		}
		return Outcome{}, c.link.Unavailable(ctx, err)
	}
}

// outcomeCall drives the state machine of one call of Outcome, as commitCall does for a commit.
type outcomeCall struct {
	clerk *Clerk

	mu           sync.Mutex // guards all that follows
	machine      *terminate.Machine
	permit       *permit
	outcome      terminate.Outcome // its Kind is 0 until the outcome is known
	permanentErr error             // the first error that every retry would get too
	unresponsive []txn.ShardID     // had not responded when the caller stopped waiting
}

// wait returns the outcome, and the permanent error that stopped the call, if any.
func (call *outcomeCall) wait(ctx context.Context) (terminate.Outcome, error) {
	for {
		alive := call.permit.wait(ctx)
		call.mu.Lock()
		if call.outcome.Kind == 0 && (!alive || call.permanentErr != nil) {
			call.unresponsive = slices.Clone(call.permit.shards)
			call.step(terminate.Cancelled{})
		}
		outcome, refused := call.outcome, call.permanentErr
		call.mu.Unlock()
		if outcome.Kind != 0 {
			return outcome, refused
		}
	}
}

func (call *outcomeCall) post(event terminate.Event) {
	call.mu.Lock()
	defer call.mu.Unlock()
	call.step(event)
}

// step passes an event to the machine; the caller holds the lock. A shard stops counting against the permit once it has
// responded, unless the machine sends it another request.
func (call *outcomeCall) step(event terminate.Event) {
	actions := call.machine.Step(event)
	if reply, ok := event.(terminate.Reply); ok && !slices.ContainsFunc(actions, func(action terminate.Action) bool {
		next, again := action.(terminate.Send)
		return again && next.Shard == reply.Send.Shard && next.Kind != terminate.EndTxn
	}) {
		call.permit.release(reply.Send.Shard)
	}
	call.perform(actions)
}

func (call *outcomeCall) perform(actions []terminate.Action) {
	for _, action := range actions {
		switch action := action.(type) {
		case terminate.Send:
			if action.Kind != terminate.EndTxn {
				call.permit.awaitShard(action.Shard)
			}
			call.send(action)
		case terminate.WantTimer:
			call.clerk.afterDelay(action.Millis, func() { call.post(terminate.Timer{Token: action.Token}) })
		case terminate.Answer:
			call.outcome = action.Outcome
			call.permit.detach()
		case terminate.Done:
			if action.Contradiction {
				call.clerk.options.Logger.Error("shards contradict each other about a transaction",
					"machine", call.machine.String())
			}
			call.permit.end()
		}
	}
}

func (call *outcomeCall) send(send terminate.Send) {
	routed := route.Call{Group: uint32(send.Shard), Request: wire.TerminationRequest(send), Paced: true}
	call.clerk.router.Send(routed, func(response *pb.Response, err error) {
		if send.Kind == terminate.EndTxn {
			return
		}
		if err == nil {
			if verdict, malformed := wire.ParseVerdict(response.GetVerdict(), send.Attempt.ID); malformed == nil {
				call.post(terminate.Reply{Send: send, Verdict: verdict})
				return
			}
		}
		call.mu.Lock()
		defer call.mu.Unlock()
		if final := call.clerk.permanentError(err); final != nil && call.permanentErr == nil {
			call.permanentErr = final
			call.permit.wake()
		}
		call.step(terminate.Failed{Send: send})
	})
}

// permanentError returns an error if every retry would fail too, and otherwise nil. A shard reports a future timestamp
// only after it has checked with the coordinator.
func (c *Clerk) permanentError(err error) error {
	switch {
	case errors.Is(err, route.ErrFutureTimestamp):
		return fmt.Errorf("%w: its timestamp was never issued: %w", txn.ErrMalformedID, err)
	case failureEvent(commit.Send{}, err).Hopeless:
		return link.ClientError(err)
	default:
		return nil
	}
}
