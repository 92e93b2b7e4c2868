package shardserver

import (
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// waitReason is the event for which a request waits. Each reason has its own budget, so that requests that wait for one
// event cannot crowd out those that wait for another.
type waitReason uint8

const (
	waitDecision    waitReason = iota // undecided transactions; see awaitDecisions
	waitBound                         // proof that a timestamp was issued; see timestamps.awaitIssued
	waitBoundToEnd                    // waitBound, for a request that ends a transaction
	waitTimestamp                     // a shard-assigned timestamp; see timestamps.assign
	waitExpiryCheck                   // a timestamp to compare with a TTL; see timestamps.awaitCurrent
	waitChanges                       // changes in a watched range; see watches
	waitReservation                   // an older transaction in a wait queue; see contender.await
	waitReasonCount
)

// String completes the phrase "requests wait for".
func (r waitReason) String() string {
	return [waitReasonCount]string{
		waitDecision:    "transactions to be decided",
		waitBound:       "the coordinator to confirm their timestamps",
		waitBoundToEnd:  "the coordinator to confirm the timestamps of the transactions they end",
		waitTimestamp:   "the coordinator to issue their commit timestamps",
		waitExpiryCheck: "the coordinator to issue a timestamp for a TTL check",
		waitChanges:     "changes",
		waitReservation: "older transactions on the same keys",
	}[r]
}

// waiter is a suspended request. The component that observes the awaited event keeps the waiter in its own index,
// enforces the budget, and calls wake. A wait for the coordinator needs no timer, because Options.CallTimeout ends it.
type waiter struct {
	*call
	reason waitReason
	resume func()    // continues the request after the event; nil for a watch, which its index resumes in paced batches
	cancel func()    // removes the waiter from its index at until, and continues or fails the request
	until  time.Time // the deadline of the wait
	timer  timer
}

// setTimeout sets the deadline of the wait, but not beyond the deadline of the request.
func (w *waiter) setTimeout(timeout time.Duration) {
	w.until = w.server.loop.Now().Add(timeout)
	if !w.deadline.IsZero() && w.deadline.Before(w.until) {
		w.until = w.deadline
	}
}

// cancelAt schedules a call of cancel.
func (w *waiter) cancelAt(at time.Time) {
	w.timer.fire = w.cancel
	w.server.setTimer(&w.timer, at)
}

// wake ends the wait. It resumes the request, or fails it if its deadline has passed.
func (w *waiter) wake() {
	w.server.stopTimer(&w.timer)
	if err := w.checkDeadline(); err != nil {
		w.fail(err)
		return
	}
	w.resume()
}

// tooManyWaitsError means that the budget of a reason, Options.waitsMax, is exhausted.
func (s *Server) tooManyWaitsError(reason waitReason) error {
	return errorf(pb.Code_CODE_OVERLOADED, "%d requests wait for %v", s.options.waitsMax, reason)
}

// park precedes a wait for the turn at a key, or for a decision if that is "". If too many of the caller's requests
// wait, it fails this one instead.
func (c *call) park(key string) (mayWait bool) {
	if c.caller.Parker == nil {
		return true
	}
	exceeded := c.caller.Parker.Park(key)
	if exceeded != nil {
		c.server.counters.overloaded++
		c.reply(errorResponse(&pb.Error{
			Code: pb.Code_CODE_OVERLOADED, LimitName: exceeded.Name, Limit: exceeded.Limit, Actual: exceeded.Actual,
			Message: "the request would have to wait for another transaction",
		}))
	}
	return exceeded == nil
}

// awaitDecisions suspends a request until the blockers are decided, and then calls resume. After the timeout it calls
// timedOut instead.
func (c *call) awaitDecisions(blockers []txn.Attempt, timeout time.Duration, resume, timedOut func()) {
	c.awaitBlockers(c.server.primary.Wait, blockers, timeout, resume, timedOut)
}

// awaitNewest is awaitDecisions for a request that reads the proposed state, and so can resume as soon as the commits
// of its blockers are proposed. It also resumes after the timeout.
func (c *call) awaitNewest(blockers []txn.Attempt, timeout time.Duration, resume func()) {
	c.awaitBlockers(c.server.primary.WaitForNewest, blockers, timeout, resume, resume)
}

// awaitBlockers registers a waiter with history.Primary, which indexes waiters by blocker and enforces their budget.
// After Options.terminateEarlyAfter, the waiter asks for the early termination of its blockers.
func (c *call) awaitBlockers(
	register func(uint64, []txn.Attempt) bool, blockers []txn.Attempt, timeout time.Duration, resume, timedOut func(),
) {
	if !c.park("") {
		return
	}
	s, w := c.server, &waiter{call: c, reason: waitDecision, resume: resume}
	s.lastBlockedID++
	id := s.lastBlockedID
	if !register(id, blockers) {
		c.fail(s.tooManyWaitsError(waitDecision))
		return
	}
	s.counters.waits++
	c.awaitedDecision = true
	if s.primary.AwaitsApplied() { // the awaited decision may be among the deferred proposals
		s.flushProposals()
	}
	s.blocked[id] = w
	w.setTimeout(timeout)
	w.cancel = func() {
		if s.loop.Now().Before(w.until) { // the early call
			s.terminator.expedite(blockers)
			w.cancelAt(w.until)
			return
		}
		s.primary.DropWait(id)
		delete(s.blocked, id)
		w.resume = timedOut
		w.wake()
	}
	early := s.loop.Now().Add(s.options.terminateEarlyAfter)
	if s.options.terminateEarlyAfter > 0 && early.Before(w.until) {
		w.cancelAt(early)
	} else {
		w.cancelAt(w.until)
	}
	s.resumeUnblocked()
}

// resumeUnblocked resumes the requests whose blockers are decided. Every step that can decide a transaction must call
// it. The end of a term releases all requests; each then detects that its term is over.
func (s *Server) resumeUnblocked() {
	s.votes.send()
	for _, id := range s.primary.TakeReleased() {
		w := s.blocked[id]
		delete(s.blocked, id)
		w.wake()
	}
}

// congested reports whether waiting requests use half of the available capacity.
func (s *Server) congested() bool {
	return s.primary.Waiting() >= s.options.waitsMax/2 || s.requestBytes >= s.options.underWayBytesMax/2
}
