package coordinator

import (
	"bytes"
	"context"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/replication"
)

// lead is one period of leading one view. Compare leads by pointer: a result from the group that belongs to another
// lead comes too late.
type lead struct {
	view replication.ViewNumber
	// bootstrapping and raising: such an operation is in progress.
	bootstrapping, raising bool
	// changingUser and recordingSettings: such an operation is in progress.
	changingUser, recordingSettings bool
	// serving: there are a map and timestamps below the mark.
	serving bool
	// waiting are the requests that wait for a round; round are those that share the round in progress.
	waiting  []*waiter
	round    []*waiter
	underWay bool
	// changing holds the membership changes in progress, by group, each with the reports that wait for it.
	changing map[uint32][]*waiter
}

// follow begins and ends leading, as the group says.
func (s *Server) follow(event replication.Event) {
	leads := event.Leading && !s.closed
	if s.lead == nil || !leads || s.lead.view != event.View {
		s.unlead()
		if leads {
			// Everything inherited is applied, so all timestamps issued by earlier primaries are at or below the mark.
			mark := s.state.Mark()
			s.oracle.Lead(mark)
			s.common.Lead(mark)
			s.compare()
			s.time.Begin(mark, s.reading())
			s.lead = &lead{view: event.View, changing: map[uint32][]*waiter{}}
			s.counts.leads++
			s.options.Logger.Info("the coordinator's primary", "view", event.View, "mark", uint64(mark))
			s.run.Then(func() { s.options.Leads(event.View) })
		}
	}
	s.look()
}

// unlead stops leading and refuses the waiting requests.
func (s *Server) unlead() {
	gone := s.lead
	if gone == nil {
		return
	}
	s.lead = nil
	s.oracle.Unlead()
	s.primaries.Forget()
	gone.each(func(waiting []*waiter) []*waiter {
		s.respond(waiting...)
		return nil
	})
}

// look asks the group for its primary and its members, and then does what is due. It is called after each event of
// the group, and when the time has come that tend has set.
func (s *Server) look() {
	replicator, present := s.run.Replicator(), s.present()
	if replicator == nil {
		return
	}
	s.run.Then(func() {
		status := replicator.Status()
		own := state.Primary{Epoch: status.Epoch, View: uint64(status.View), Replica: uint32(status.Primary)}
		if status.Primary != status.Replica || status.Leading { // otherwise it is not ready yet
			own.Address = s.address(present, status.Primary)
		}
		standing := s.membership(replicator, present, status.Replica)
		s.run.Step(func() {
			if own != s.own || !standing.equal(s.standing) {
				s.own, s.standing = own, standing
				s.publish()
			}
			s.expire()
			s.compare()
			s.tend()
		})
	})
}

// tend proposes the operations that the primary needs: the layout, a mark ahead of the clock, and its own group's
// members. Each kind is proposed once at a time. It begins to serve as soon as there are a map and timestamps below
// the mark, and sets the time for the next look.
func (s *Server) tend() {
	l := s.lead
	if l == nil {
		if s.watchers > 0 {
			s.lookIn(s.options.TickInterval) // a backup has no event when another replica becomes primary
		}
		return
	}
	now := s.nowMillis()
	if s.state.Map() == nil && s.layout != nil && !l.bootstrapping {
		l.bootstrapping = true
		s.propose(l, state.Bootstrap{Map: s.layout, Format: s.options.Format}, func(bool) { l.bootstrapping = false })
	}
	s.changeOwn(l)
	if early := time.Duration(s.time.Early(s.reading())) * time.Microsecond; early > 0 {
		s.lookIn(min(early, s.options.TickInterval))
		return
	}
	s.raiseMark(l, now)
	l.serving = l.serving || s.state.Map() != nil && s.oracle.Ready(now)
	s.advance(l)
	if len(l.waiting)+len(l.round)+len(l.changing) > 0 || s.own.View != uint64(l.view) || s.own.Address == "" {
		s.lookIn(s.options.TickInterval) // the group's status may be a little older than its event
	}
	if !l.raising {
		s.lookIn(time.Duration(s.oracle.Rest(now)) * time.Millisecond)
	}
}

// raiseMark proposes the next mark if one is needed.
func (s *Server) raiseMark(l *lead, nowMillis uint64) {
	mark, need := s.oracle.NeedMark(nowMillis)
	if !need || l.raising {
		return
	}
	l.raising = true
	proposed := s.run.Now()
	s.propose(l, state.RaiseMark{Mark: mark}, func(took bool) {
		l.raising = false
		// This lead may use the mark only when the group confirms that its own operation took effect: a mark that
		// was merely applied here may be that of a later primary.
		if took && s.lead == l {
			s.oracle.Raised(mark)
			s.oracle.Replicated(uint64(s.run.Now().Sub(proposed).Milliseconds()))
		}
	})
}

// PrepareHandover returns when the primary's role can move without an interruption of timestamps, or when ctx ends. A new
// primary waits until its clock reaches the mark, so this one first lets the clock get close to it, and serves meanwhile. That
// usually takes less than 600 ms. A replica that does not lead returns at once.
func (s *Server) PrepareHandover(ctx context.Context) {
	var wait time.Duration
	s.run.Step(func() {
		if s.lead != nil {
			wait = time.Duration(s.oracle.BeginHandover(s.nowMillis())) * time.Millisecond
		}
	})
	_ = env.Sleep(ctx, s.options.Env, wait) // the caller finds out itself that ctx has ended
}

// lookIn asks for a look after some time at the latest.
func (s *Server) lookIn(wait time.Duration) { s.run.WakeAt(s.run.Now().Add(wait)) }

// propose replicates an operation. over is called when it has ended, with whether it took effect. An operation that
// failed is proposed again after TickInterval, or by another primary.
func (s *Server) propose(l *lead, operation state.Operation, over func(took bool)) {
	done := func(result replication.Result) {
		over(result.Err == nil && bytes.Equal(result.Value, tookEffect))
		if result.Err != nil {
			s.options.Logger.Debug("an operation of the coordinator failed", "view", l.view, "error", result.Err)
			s.lookIn(s.options.TickInterval)
			return
		}
		s.tend()
	}
	encoded, err := encodeOperation(operation)
	if err != nil {
		done(replication.Result{Err: err})
		return
	}
	s.counts.proposals++
	s.run.Propose(l.view, encoded, done)
}
