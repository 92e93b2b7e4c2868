package raft

import (
	"sync"

	"github.com/viewline/viewline/replication"
)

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
	q.signal()
	return nil
}

// signal wakes the reader. The caller holds mu.
func (q *proposalQueue) signal() {
	select {
	case q.wake <- struct{}{}:
	default: // already signaled
	}
}

// take waits for operations and returns all of them, reusing the memory of the previous batch. It returns false when
// the queue is closed and empty.
func (q *proposalQueue) take(before []proposal) ([]proposal, bool) {
	clear(before)
	for {
		q.mu.Lock()
		if len(q.waiting) > 0 {
			taken := q.waiting
			q.waiting = before[:0]
			q.mu.Unlock()
			return taken, true
		}
		finished := q.closed != nil
		q.mu.Unlock()
		if finished {
			return nil, false
		}
		<-q.wake
	}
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
	q.signal()
}
