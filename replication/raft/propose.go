package raft

import (
	"errors"
	"fmt"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// pendingProposalsMax bounds the operations that are pending in hashicorp/raft.
const pendingProposalsMax = 4096

// pendingProposal is an operation that was passed to hashicorp/raft, or rejected before that.
type pendingProposal struct {
	proposal proposal
	future   hraft.ApplyFuture
	refused  error
}

// Submit implements replication.Replicator.
func (r *Replica) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	if len(operation) > r.options.OperationBytesMax {
		done(replication.Result{Err: fmt.Errorf("%w: %d bytes, at most %d", replication.ErrTooLarge, len(operation), r.options.OperationBytesMax)})
		return
	}
	if err := r.checkLeading(view); err != nil {
		done(replication.Result{Err: err})
		return
	}
	if err := r.queue.put(proposal{view: view, operation: operation, done: done}); err != nil {
		r.countRefusal(err)
		done(replication.Result{Err: err})
	}
}

func (r *Replica) countRefusal(err error) {
	if errors.Is(err, replication.ErrOverloaded) {
		r.counters.overloads.Add(1)
	}
}

// propose passes operations to the library in arrival order, until the queue is closed.
func (r *Replica) propose() {
	defer close(r.pending)
	var batch []proposal
	for {
		var ok bool
		if batch, ok = r.queue.take(batch); !ok {
			return
		}
		for _, p := range batch {
			if err := r.checkLeading(p.view); err != nil {
				r.pending <- pendingProposal{proposal: p, refused: err}
				continue
			}
			future := r.raft.ApplyLog(hraft.Log{Data: p.operation, Extensions: extension(p.view)}, 0)
			r.pending <- pendingProposal{proposal: p, future: future}
		}
	}
}

// completeProposals calls the callback of each operation. The library completes futures in log order, except for
// operations that it rejects.
func (r *Replica) completeProposals() {
	finished := false
	defer func() {
		if !finished { // a callback called runtime.Goexit, as t.FailNow does
			r.options.Logger.Error("a Submit callback exited its goroutine", "group", r.options.Group, "replica", r.options.Self)
			r.running.Go(r.completeProposals)
		}
	}()
	for t := range r.pending {
		r.queue.complete(t.proposal, r.result(t))
	}
	finished = true
}

// result waits for the result of an operation.
func (r *Replica) result(t pendingProposal) replication.Result {
	if t.refused != nil {
		return replication.Result{Err: t.refused}
	}
	err := t.future.Error()
	switch {
	case err == nil:
	case errors.Is(err, errHalted):
		return replication.Result{Err: r.closedError()} // nothing was written
	case errors.Is(err, hraft.ErrNotLeader):
		return replication.Result{Err: r.notPrimary()}
	default:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, err)}
	}
	switch o, ok := t.future.Response().(applyResult); {
	case !ok:
		return replication.Result{Err: fmt.Errorf("%w: not applied here", replication.ErrOutcomeUnknown)}
	case o.failed != nil:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, o.failed)}
	case o.stale:
		return replication.Result{Err: r.notPrimary()}
	default:
		return replication.Result{Op: replication.OpNumber(t.future.Index()), Value: o.value}
	}
}
