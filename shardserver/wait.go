package shardserver

import (
	"context"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Requests wait for two things: that undecided transactions are decided (park), and that their timestamp is known to
// have been issued (awaitIssue).

// parked is a request that waits for transactions to be decided.
type parked struct {
	*call
	resume func()
	alarm  alarm
}

// park makes a request wait until the blockers are decided, and then calls resume; if its patience ends before, it
// calls late instead. A request that has waited for TerminateEarlyAfter asks for the termination of its blockers.
func (s *Server) park(c *call, blockers []txn.Attempt, patience time.Duration, resume, late func()) {
	s.parkIn(s.front.Wait, c, blockers, patience, resume, late)
}

// parkForNewest is park for a request that will read the newest versions: it goes on when its blockers are known to commit.
func (s *Server) parkForNewest(c *call, blockers []txn.Attempt, patience time.Duration, resume func()) {
	s.parkIn(s.front.WaitForNewest, c, blockers, patience, resume, resume)
}

func (s *Server) parkIn(
	wait func(uint64, []txn.Attempt) bool, c *call, blockers []txn.Attempt, patience time.Duration, resume, late func(),
) {
	s.lastParked++
	id, now := s.lastParked, s.turns.Now()
	if !wait(id, blockers) {
		c.failWaits(forDecisions)
		return
	}
	s.counts.waits++
	s.proposeNow() // the request may wait for what is not submitted yet
	until, early := now.Add(patience), now.Add(s.options.TerminateEarlyAfter)
	if !c.deadline.IsZero() && c.deadline.Before(until) {
		until = c.deadline
	}
	p := &parked{call: c, resume: resume}
	p.alarm.ring = func() {
		if s.turns.Now().Before(until) {
			s.terminator.hurry(blockers)
			s.ringAt(&p.alarm, until)
			return
		}
		s.front.DropWait(id)
		s.unpark(id, late)
	}
	if early.After(now) && early.Before(until) {
		s.ringAt(&p.alarm, early)
	} else {
		s.ringAt(&p.alarm, until)
	}
	s.parked[id] = p
	s.release()
}

// release continues the requests whose blockers are decided. It is called in every turn that may decide a
// transaction. A request that waited under a lost Lead finds that out itself.
func (s *Server) release() {
	for _, id := range s.front.TakeReleased() {
		s.unpark(id, s.parked[id].resume)
	}
}

func (s *Server) unpark(id uint64, next func()) {
	p := s.parked[id]
	delete(s.parked, id)
	s.silence(&p.alarm)
	if !p.expired() {
		next()
	}
}

// crowded reports whether waiting requests use half of the available capacity.
func (s *Server) crowded() bool {
	return s.front.Waiting() >= s.options.WaitsMax/2 || s.underWay >= s.options.UnderWayBytesMax/2
}

// unissued holds requests whose timestamp is higher than any that this shard knows to have been issued. They share
// one question to the coordinator, sent after they came. So an invented timestamp cannot block writes, and a valid
// one costs at most one round trip.
type unissued struct {
	waiting []awaitingIssue
	ends    int // how many of them end a transaction; they do not queue behind the others
	asking  bool
}

type awaitingIssue struct {
	*call
	ts     txn.Timestamp
	resume func()
}

// isIssued reports whether a timestamp is known to have been issued.
func (c *call) isIssued(ts txn.Timestamp) bool {
	return ts <= c.server.options.Router.Bound() || c.server.omits(RuleIssued)
}

// awaitIssue keeps the request until its timestamp is known to have been issued, and then calls resume.
func (c *call) awaitIssue(ts txn.Timestamp, resume func()) {
	s := c.server
	before := len(s.unissued.waiting) - s.unissued.ends
	if c.ends {
		before = s.unissued.ends
	}
	switch {
	case s.turns.Replicator() == nil:
		c.failNotServing()
		return
	case before >= s.options.WaitsMax:
		c.failWaits(forCoordinator)
		return
	case c.ends:
		s.unissued.ends++
	}
	s.unissued.waiting = append(s.unissued.waiting, awaitingIssue{call: c, ts: ts, resume: resume})
	s.askForBound()
}

// askForBound asks the coordinator which timestamps it has issued, unless nobody waits for that, or an earlier
// question is still open.
func (s *Server) askForBound() {
	if s.unissued.asking || len(s.unissued.waiting) == 0 {
		return
	}
	waiting := s.unissued.waiting
	s.unissued = unissued{asking: true}
	s.counts.boundRefreshes++
	s.turns.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		bound, err := s.options.Router.RefreshBound(ctx)
		return func() {
			for _, w := range waiting {
				w.answerIssue(max(bound, s.options.Router.Bound()), err) // another call may have raised it
			}
			s.unissued.asking = false
			s.askForBound()
		}
	})
}

func (w *awaitingIssue) answerIssue(bound txn.Timestamp, err error) {
	switch {
	case w.ts <= bound:
		w.resume()
	case err != nil:
		w.fail(pb.Code_CODE_UNAVAILABLE, "the coordinator does not say how far its timestamps are: %v", err)
	default:
		w.server.counts.futureTimestamps++
		w.fail(pb.Code_CODE_FUTURE_TIMESTAMP, "timestamp %d was not handed out yet; the last known one is %d", w.ts, bound)
	}
}

// refuseUnissued answers, at the end of the service, those for which no question was sent.
func (s *Server) refuseUnissued() {
	for _, w := range s.unissued.waiting {
		w.failNotServing()
	}
	for _, p := range s.undated.waiting {
		p.failNotServing()
	}
	s.unissued.waiting, s.undated.waiting = nil, nil
}
