package raft

import (
	"errors"
	"fmt"
	"runtime"
	"sync"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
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
	err := r.rpc.space.admitProposal(len(operation))
	if err == nil {
		err = r.queue.put(proposal{view: view, operation: operation, done: done})
	}
	if err != nil {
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
	for r.queue.await() {
		// The library sends what it gets at once. No operation can commit before the current write ends, so collect
		// them until then, and let runnable callers add theirs.
		r.guard.writer.awaitCurrentWrite()
		runtime.Gosched()
		batch = r.queue.take(batch)
		for _, p := range batch {
			if err := r.checkLeading(p.view); err != nil {
				r.pending <- pendingProposal{proposal: p, refused: err}
				continue
			}
			future := r.raft.ApplyLog(hraft.Log{Data: p.operation, Extensions: extension(p.view)}, 0)
			r.pending <- pendingProposal{proposal: p, future: future}
		}
		clear(batch)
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

// proposal is a submitted operation with its callback.
type proposal struct {
	view      replication.ViewNumber
	operation []byte
	done      func(replication.Result)
}

// proposalQueue holds the operations not yet passed to hashicorp/raft, and bounds all pending operations. Adding never
// blocks.
type proposalQueue struct {
	max, bytesMax int
	wake          chan struct{} // signaled by put and close

	mu             sync.Mutex // guards the fields below
	waiting        []proposal
	pending, bytes int
	closed         error
	paused         bool // the leadership is being handed over
}

func newProposalQueue(o Options) *proposalQueue {
	return &proposalQueue{max: o.QueueMax, bytesMax: o.QueueBytesMax, wake: make(chan struct{}, 1)}
}

// put adds an operation. An error means that the operation did not happen.
func (q *proposalQueue) put(p proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed != nil:
		return q.closed
	case q.paused:
		return &replication.NotPrimaryError{View: p.view}
	case q.pending >= q.max || q.bytes+len(p.operation) > q.bytesMax:
		return replication.ErrOverloaded
	}
	q.pending++
	q.bytes += len(p.operation)
	q.waiting = append(q.waiting, p)
	env.Notify(q.wake)
	return nil
}

// await waits for operations. It returns false when the queue is closed and empty.
func (q *proposalQueue) await() bool {
	for {
		q.mu.Lock()
		waiting, closed := len(q.waiting) > 0, q.closed != nil
		q.mu.Unlock()
		if waiting || closed {
			return waiting
		}
		<-q.wake
	}
}

// take returns all queued operations, and reuses the memory of the previous batch.
func (q *proposalQueue) take(before []proposal) []proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.waiting
	q.waiting = before[:0]
	return taken
}

// load returns the number and total size of the pending operations.
func (q *proposalQueue) load() (operations, bytes uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return uint64(q.pending), uint64(q.bytes)
}

// complete calls an operation's callback and releases its capacity.
func (q *proposalQueue) complete(p proposal, result replication.Result) {
	defer func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.pending--
		q.bytes -= len(p.operation)
	}()
	p.done(result)
}

// pause makes the queue reject operations, and reports whether all earlier ones have completed.
func (q *proposalQueue) pause() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = true
	return q.pending == 0
}

// resume makes the queue accept operations again.
func (q *proposalQueue) resume() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = false
}

// close makes the queue reject operations with an error. take still returns the queued ones.
func (q *proposalQueue) close(cause error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = cause
	}
	env.Notify(q.wake)
}
