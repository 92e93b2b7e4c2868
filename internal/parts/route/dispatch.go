package route

import (
	"cmp"
	"container/heap"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/base/timeouts"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// tick is the resolution of deadlines and backoffs.
	tick = time.Millisecond
	// nodesMax is the number of known nodes at which unused ones are evicted immediately, instead of after idleMax.
	nodesMax = 4096
	idleMax  = 10 * time.Second
)

// unlock releases the lock and then calls done for the completed requests. Nothing else calls done.
func (r *Router) unlock() {
	over := r.completed
	r.completed = queue{}
	r.mu.Unlock()
	for q := over.first; q != nil; q = q.next {
		q.done.Complete(q.response, q.err)
	}
}

// add puts a request into the table.
func (r *Router) add(q *request, due int64) {
	q.due = due
	heap.Push(&r.table, q)
	r.wakeAt(due)
}

// remove takes a request out of the table.
func (r *Router) remove(q *request) { heap.Remove(&r.table, q.slot) }

// schedule sets when the timer next checks a request.
func (r *Router) schedule(q *request, due int64) {
	due = min(due, q.deadline)
	if !q.impatient && q.done != nil {
		due = min(due, q.queueUntil)
	}
	if due != q.due {
		q.due = due
		heap.Fix(&r.table, q.slot)
	}
	r.wakeAt(due)
}

func (r *Router) wakeAt(due int64) {
	if due < r.timerDue {
		r.timerDue = due
		wait := max(time.Duration(due-r.now()), tick)
		if r.timer == nil {
			r.timer = r.env.AfterFunc(wait, r.onTimer)
		} else {
			r.timer.Reset(wait)
		}
	}
}

// onTimer handles the requests that are due.
func (r *Router) onTimer() {
	r.timerMu.Lock()
	defer r.timerMu.Unlock()
	r.mu.Lock()
	defer r.unlock()
	if r.closed {
		return
	}
	now := r.now()
	for len(r.table) > 0 && r.table[0].due <= now {
		r.handleDue(r.table[0], now)
	}
	r.timerDue = never
	if len(r.table) > 0 {
		r.wakeAt(r.table[0].due)
	}
}

// handleDue handles one request that is due.
func (r *Router) handleDue(q *request, now int64) {
	if q.done != nil && !q.impatient && q.queueUntil <= now {
		q.impatient = true
		if q.held && q.queue != nil { // it is enqueued again below, and the shard ends its wait
			q.held, q.heldFor = false, q.heldFor+now-q.enqueued
			q.setWait(notWaiting)
			r.withdraw(q)
		}
	}
	if q.held && q.queue != nil { // for as long as an attempt may take
		q.setWait(longWait)
	}
	if q.queue != nil {
		r.leaveUnresponsiveNode(q.group)
	}
	quiet := q.isIgnored(now)
	switch {
	case q.done == nil: // abandoned
		due := stalledAt(q.written, q.node.heard, int64(r.options.StallTimeout))
		if due <= now {
			due = never
			if q.node.end != nil {
				q.node.end(errStalled)
			}
		}
		r.schedule(q, due)
	case q.deadline <= now:
		if q.node != nil && q.paced && !isReadOnly(q.body) { // a read may block on a transaction in a healthy group
			q.group.backOff(q, now)
		}
		r.handleEvent(q, event{kind: eventDeadline, address: q.address(), err: ErrDeadline, written: q.node != nil, silent: quiet && !q.watch})
	case q.node == nil && q.queue == nil: // its backoff has ended
		r.enqueue(q)
	case q.node != nil && (r.timeoutAt(q) <= now || (quiet || q.watch || q.retry.resend && q.group.hasPrimary()) && q.node.address != q.group.choose()):
		if q.group.silentSince != 0 && q.group.silentSince <= q.enqueued {
			q.retry.silences++
		}
		r.handleEvent(q, event{kind: eventTimeout, address: q.node.address, err: ErrDeadline, silent: quiet})
	case q.node != nil:
		r.pollLocal(q, now, r.timeoutAt(q))
	default:
		r.pollLocal(q, now, after(now, q.timeout))
	}
}

// leaveUnresponsiveNode continues the search for a primary after a request has timed out in a queue. A hung node
// completes no handshake and frees no slot, so there may be no request in flight whose timeout would do that.
func (r *Router) leaveUnresponsiveNode(g *group) {
	if n := r.nodes[g.choose()]; n != nil && n.isUnresponsive() {
		g.failed(n.address)
		r.dispatch(g)
	}
}

// isIgnored reports whether the node that has the request should be suspected: it is silent, or it responds only for other
// groups, as it may with a hung disk.
func (r *request) isIgnored(now int64) bool {
	if r.node == nil {
		return false
	}
	waited := time.Duration(now - r.activeAt())
	return silent(waited, time.Duration(now-r.node.heard)) ||
		waited >= timeouts.Suspect && r.retry.resend && r.group.unreachable(now)
}

// after returns now plus a duration, saturating at never.
func after(now, while int64) int64 { return now + min(while, never-now) }

// noteNodeFailure attributes the node's last failure to a queued request that has no error of its own.
func (r *request) noteNodeFailure() {
	if n := r.group.node; r.queue != nil && n != nil && r.last == nil {
		r.last, r.lastAt = n.lastFailure.err, n.address
	}
}

// address returns the node that has the request or will get it, if that is known.
func (r *request) address() string {
	switch {
	case r.node != nil:
		return r.node.address
	case r.queue != nil && r.group.node != nil:
		return r.group.node.address
	default:
		return ""
	}
}

// handleEvent carries out what retryState.next decides.
func (r *Router) handleEvent(q *request, e event) {
	if r.redirectRead(q, e) {
		return
	}
	if e.silent {
		q.node.ignoring = true
		r.subscription.endIfSilent(q.node.address, q.activeAt())
	}
	r.withdraw(q)
	g := q.group
	if e.kind == eventRejected {
		named := r.nodes[e.refusal.PrimaryAddress]
		e.unreachable = named != nil && named.backingOff
	}
	s := q.retry.next(g, e, r.retryBackoff, r.random())
	if s.kind == stepFinish {
		if e.kind == eventRejected && !q.retry.unknown {
			q.last = nil // the new error contains it
		}
		if e.kind != eventResponse {
			q.err = q.failure(e.err, e.address)
		}
		r.finish(q)
	} else {
		q.last, q.lastAt = e.err, e.address
		q.setWait(notWaiting)
		if e.isHandedBack { // rule: RepeatedWaitTakesNoSlot
			q.setWait(longWait)
		}
		if s.kind == stepRetry {
			r.enqueue(q)
		} else {
			r.schedule(q, r.now()+int64(s.delay))
		}
	}
	if s.newPrimary {
		r.resume(g)
	}
	r.dispatch(g)
}

// finish completes a request.
func (r *Router) finish(q *request) {
	r.remove(q)
	r.count(q, -1)
	r.completed.push(q)
}

// withdraw takes a request out of its queue or detaches it from its node.
func (r *Router) withdraw(q *request) {
	if q.queue != nil {
		q.noteNodeFailure()
		q.queue.remove(q)
		q.group.release(q)
	}
	if q.node != nil {
		r.abandon(q)
	}
}

// expire sets a request's deadline to now, so that it is not written again.
func (r *Router) expire(q *request) {
	if q.slot < 0 {
		return
	}
	if q.queue != nil {
		r.withdraw(q)
	}
	q.callDeadline = r.now()
	q.deadline = q.callDeadline
	r.schedule(q, q.deadline)
}

// enqueue queues a request for the node that its group chooses.
func (r *Router) enqueue(q *request) { r.enqueueAt(q, r.now()) }

// enqueueAt is enqueue for a caller that has read the clock.
func (r *Router) enqueueAt(q *request, now int64) {
	g := q.group
	chosen := r.nodes[g.choose()]
	switch {
	case r.groups[g.id] != g && g.single == nil:
		q.err = q.failure(ErrUnknownGroup, "")
		r.respondIfRemoved(q, g.id)
		r.finish(q)
		return
	case q.deadline <= now:
		r.schedule(q, now)
		return
	case chosen != nil && chosen.backingOff && (chosen.lastFailure.kind == eventNoStream || g.single != nil):
		r.handleEvent(q, chosen.lastFailure)
		return
	case q.endsTxn:
		g.ends.push(q)
	case q.watch:
		g.watches.push(q)
	default:
		g.others.push(q)
	}
	q.enqueued = now
	q.limitFrom = max(q.limitFrom, q.progress.last())
	q.progress = progress{}
	if g.silentSince == 0 && !q.watch {
		g.silentSince = now
	}
	q.timeout = never
	if q.paced && q.retry.resend {
		q.timeout = int64(min(g.estimator.timeout(0)<<min(q.retry.silences, 5), timeoutMax))
	}
	r.schedule(q, min(after(now, q.timeout), r.overdueAt(q, now)))
	r.dispatch(g)
}

// dispatch assigns a group's queued requests to its chosen node. If there are other members, it skips a node that waits
// to reconnect, and an unresponsive one unless that is the known primary: a search that reached a hung node would
// stay there until a timeout.
func (r *Router) dispatch(g *group) {
	g.releaseIfMoved()
	if !g.hasQueued() || r.closed {
		return
	}
	for range g.members {
		n := r.nodes[g.choose()]
		if n == nil || !n.backingOff && (g.hasPrimary() || !n.isUnresponsive()) {
			break
		}
		r.keepConnected(n) // so that its recovery is noticed
		g.failed(n.address)
	}
	g.releaseIfMoved()
	n := r.nodeAt(g.choose())
	if g.node != n {
		if g.node != nil {
			g.node.groups = slices.DeleteFunc(g.node.groups, func(other *group) bool { return other == g })
			g.moved = r.now()
		}
		g.node, n.groups = n, append(n.groups, g)
	}
	r.keepConnected(n)
	env.Notify(n.wake)
}

// keepConnected starts a node's goroutine, unless it is running.
func (r *Router) keepConnected(n *node) {
	if !n.running {
		n.running = true
		r.work.Go(r.env, func() { r.run(n) })
	}
}

func (r *Router) nodeAt(address string) *node {
	if n := r.nodes[address]; n != nil {
		return n
	}
	if len(r.nodes) >= nodesMax {
		r.evictNodes(0)
	}
	n := &node{address: address, wake: make(chan struct{}, 1), sent: map[uint64]*request{}, taken: map[*group]slots{}}
	r.nodes[address] = n
	return n
}

// evictNodes drops the nodes that no group chooses, that have no requests in flight, and that have been idle for a
// while. A node that is connecting stays, because nothing would end its stream otherwise.
func (r *Router) evictNodes(idle time.Duration) {
	chosen := map[string]bool{}
	for _, g := range r.groups {
		chosen[g.choose()] = true
	}
	for _, address := range slices.Sorted(maps.Keys(r.nodes)) {
		n := r.nodes[address]
		connecting := n.running && n.end == nil
		if chosen[address] || connecting || n.hasQueued() || len(n.sent) > 0 || r.now()-n.heard < int64(idle) {
			continue
		}
		delete(r.nodes, address)
		if n.end != nil {
			n.end(errIdle)
		}
	}
}

// resume retries a group's requests after its primary or members have changed. A former primary may hang until their
// deadlines, so requests in flight there get only a short grace period.
func (r *Router) resume(g *group) {
	for _, q := range slices.Clone(r.table) {
		switch {
		case q.group != g || q.done == nil || q.queue != nil:
		case q.node == nil:
			r.enqueue(q)
		case q.node.address != g.choose():
			now := r.now()
			r.schedule(q, min(now+int64(timeouts.Suspect), r.overdueAt(q, now)))
		}
	}
	r.dispatch(g)
}

// raiseBound updates the bound if the new one is higher.
func (r *Router) raiseBound(bound txn.Timestamp) {
	for {
		old := r.bound.Load()
		if uint64(bound) <= old || r.bound.CompareAndSwap(old, uint64(bound)) {
			return
		}
	}
}

// respondIfRemoved replaces the error of a request to a removed shard by that shard's last response. It had no slots, and had
// forgotten all transactions. Without a response, a transaction that names it as a participant would never be decided.
func (r *Router) respondIfRemoved(q *request, group uint32) {
	if !errors.Is(q.err, ErrUnknownGroup) || !r.Map().WasRemoved(txn.ShardID(group)) {
		return
	}
	attempt := cmp.Or(q.body.GetFence().GetAttempt(), q.body.GetCommitTxn().GetAttempt(), q.body.GetAbortTxn().GetAttempt())
	switch {
	case attempt != nil:
		q.response, q.err = &pb.Response{Body: &pb.Response_Verdict{Verdict: &pb.Verdict{
			Status: pb.Status_STATUS_FORGOTTEN, Reason: pb.Reason_REASON_FORGOTTEN, Shard: group, Attempt: attempt.GetNumber(), Timestamp: attempt.GetTimestamp(),
		}}}, nil
	case q.body.GetEndTxn() != nil:
		q.response, q.err = &pb.Response{Body: &pb.Response_EndTxn{EndTxn: &pb.EndTxnResponse{}}}, nil
	case !q.retry.unknown:
		q.err = &Error{Code: pb.Code_CODE_WRONG_SHARD, Message: groupname.Label(group) + " was removed"}
	}
}
