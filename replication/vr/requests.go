package vr

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// Reasons for an unknown outcome.
var (
	errDropped = errors.New("vr: no longer primary")
	errClosing = errors.New("vr: replica is closing")
)

// pendingProposal is an operation that the core has accepted and that has no result yet.
type pendingProposal struct {
	view core.ViewNumber
	op   core.OpNumber
	size int
	done func(replication.Result)
}

// before reports whether the proposal entered the log before the entry with that view and op-number.
func (p *pendingProposal) before(view core.ViewNumber, op core.OpNumber) bool {
	return p.view < view || p.view == view && p.op < op
}

// proposalQueue holds pending proposals in ascending order of view and op-number, which is the order of acceptance.
type proposalQueue struct {
	queue []pendingProposal
	head  int
}

func (q *proposalQueue) push(p pendingProposal) {
	// Compact only when at least half of the slice is free, so that the cost is amortized.
	if q.head > 0 && q.head >= len(q.queue)/2 && len(q.queue) == cap(q.queue) {
		moved := copy(q.queue, q.queue[q.head:])
		clear(q.queue[moved:])
		q.queue, q.head = q.queue[:moved], 0
	}
	q.queue = append(q.queue, p)
}

// first returns the oldest proposal, or nil.
func (q *proposalQueue) first() *pendingProposal {
	if q.head == len(q.queue) {
		return nil
	}
	return &q.queue[q.head]
}

func (q *proposalQueue) pop() pendingProposal {
	p := q.queue[q.head]
	q.queue[q.head] = pendingProposal{}
	q.head++
	if q.head == len(q.queue) {
		q.queue, q.head = q.queue[:0], 0
	}
	return p
}

// takeRange removes the proposals with op-numbers in a range.
func (q *proposalQueue) takeRange(first, last core.OpNumber) []pendingProposal {
	var taken, kept []pendingProposal
	for _, p := range q.queue[q.head:] {
		if p.op >= first && p.op <= last {
			taken = append(taken, p)
		} else {
			kept = append(kept, p)
		}
	}
	if len(taken) > 0 {
		q.queue, q.head = kept, 0
	}
	return taken
}

func (q *proposalQueue) takeAll() []pendingProposal {
	taken := q.queue[q.head:]
	q.queue, q.head = nil, 0
	return taken
}

// propose passes all operations of one view to the core at once, so that they form one batch.
func (l *eventLoop) propose(proposals []proposal) {
	for len(proposals) > 0 {
		view, n := proposals[0].view, 1
		for n < len(proposals) && proposals[n].view == view {
			n++
		}
		l.proposeBatch(view, proposals[:n])
		proposals = proposals[n:]
	}
}

func (l *eventLoop) proposeBatch(view core.ViewNumber, batch []proposal) {
	if l.refuseIfFull(batch) {
		return
	}
	l.payloads = l.payloads[:0]
	for i := range batch {
		l.payloads = append(l.payloads, batch[i].operation)
	}
	first, err := l.core.Propose(view, l.payloads)
	clear(l.payloads)
	if err == nil {
		for i := range batch {
			l.pending.push(pendingProposal{
				view: view, op: first + core.OpNumber(i), size: len(batch[i].operation), done: batch[i].done,
			})
		}
		return
	}
	size := 0
	for i := range batch {
		size += len(batch[i].operation)
	}
	l.mailbox.release(len(batch), size, 0)
	refusal := l.translate(err)
	for i := range batch {
		l.countRefusal(refusal)
		batch[i].done(replication.Result{Err: refusal})
	}
}

// translate converts an error of the core to one of package replication. Each means that the operation did not happen.
func (l *eventLoop) translate(err error) error {
	switch {
	case errors.Is(err, core.ErrNotPrimary):
		return l.notPrimary()
	case errors.Is(err, core.ErrOverloaded):
		return fmt.Errorf("%w: %w", replication.ErrOverloaded, err)
	case errors.Is(err, core.ErrNoMember):
		return fmt.Errorf("%w: %w", replication.ErrNoMember, err)
	case errors.Is(err, core.ErrHandingOver):
		return fmt.Errorf("%w: %w", replication.ErrTransferUnderWay, err)
	case errors.Is(err, core.ErrReconfiguring):
		return fmt.Errorf("%w: %w", replication.ErrReconfiguring, err)
	case errors.Is(err, core.ErrMembership):
		return fmt.Errorf("%w: %w", replication.ErrMembership, err)
	case errors.Is(err, core.ErrNewcomer):
		return fmt.Errorf("%w: %w", replication.ErrNewcomer, err)
	case errors.Is(err, core.ErrQuorum):
		return fmt.Errorf("%w: %w", replication.ErrQuorum, err)
	default:
		return stoppedBy(err)
	}
}

func (l *eventLoop) notPrimary() error {
	view, primary := l.core.Redirect()
	refusal := replication.NotPrimaryError{View: replication.ViewNumber(view), Primary: replication.ReplicaID(primary)}
	if !l.core.Status().Member {
		return &replication.NotMemberError{NotPrimaryError: refusal, Membership: describeMembership(l.core.Membership())}
	}
	return &refusal
}

// takeCallers removes and returns the callers whose proposals are among the committed entries. Both view and op-number
// must match, because another primary may have assigned the op-number to another operation.
func (l *eventLoop) takeCallers(entries []core.Entry) (callers []caller) {
	var overtaken []pendingProposal
	for i := range entries {
		e := &entries[i]
		for p := l.pending.first(); p != nil && p.before(e.View, e.Op+1); p = l.pending.first() {
			if taken := l.pending.pop(); taken.view == e.View && taken.op == e.Op {
				if callers == nil {
					callers = make([]caller, 0, len(entries)-i)
				}
				callers = append(callers, caller{at: i, size: taken.size, done: taken.done})
			} else {
				overtaken = append(overtaken, taken)
			}
		}
	}
	if len(overtaken) > 0 {
		l.failUnknown(overtaken, errDropped)
	}
	return callers
}

// failUnknown completes, with ErrOutcomeUnknown, proposals that another primary may still commit.
func (l *eventLoop) failUnknown(proposals []pendingProposal, reason error) {
	size := 0
	for i := range proposals {
		size += proposals[i].size
	}
	l.mailbox.release(len(proposals), size, 0)
	each(proposals, func(p pendingProposal) { p.done(unknown(reason)) })
}

func unknown(reason error) replication.Result {
	return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, reason)}
}

// startReads gives all queued reads of one view the same token, so that they share one round of messages.
func (l *eventLoop) startReads(reads []read) {
	for len(reads) > 0 {
		view, n := reads[0].view, 1
		for n < len(reads) && reads[n].view == view {
			n++
		}
		l.token++
		if err := l.core.ReadBarrier(view, l.token); err != nil {
			l.finishReads(reads[:n], l.translate(err))
		} else {
			l.reads[l.token] = append([]read(nil), reads[:n]...)
		}
		reads = reads[n:]
	}
}

// completeReads completes the reads that the core has confirmed or failed.
func (l *eventLoop) completeReads(results []core.Read) {
	for _, result := range results {
		waiting := l.reads[result.Token]
		delete(l.reads, result.Token)
		l.counters.countReads(result, len(waiting))
		if !result.OK {
			l.finishReads(waiting, l.notPrimary())
			continue
		}
		l.executor.after(func() { l.finishReads(waiting, nil) }, func(err error) { l.finishReads(waiting, stoppedBy(err)) })
	}
}

func (r *Replica) finishReads(reads []read, err error) {
	r.mailbox.release(0, 0, len(reads))
	each(reads, func(waiting read) {
		if err != nil {
			r.countRefusal(err)
		}
		waiting.done(err)
	})
}
