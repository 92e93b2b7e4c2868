package coordinator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/replication"
)

// term is one period of leading one view. Compare leads by pointer: a result from the group that belongs to another
// lead comes too late.
type term struct {
	view replication.ViewNumber
	// bootstrapping and raising: such an operation is in progress.
	bootstrapping, raisingMark bool
	// changingUser and recordingSettings: such an operation is in progress.
	changingUser, recordingSettings bool
	// serving: there are a map and timestamps below the mark.
	serving bool
	// waiting are the requests that wait for a round; round are those that share the round in progress.
	waiting       []*waiter
	round         []*waiter
	roundInFlight bool
	// memberChanges holds the membership changes in progress, by group, each with the reports that wait for it.
	memberChanges map[uint32][]*waiter
}

// onEvent begins and ends leading, as the group says.
func (s *Server) onEvent(event replication.Event) {
	leads := event.Leading && !s.closed
	if s.term == nil || !leads || s.term.view != event.View {
		s.stepDown()
		if leads {
			// Everything inherited is applied, so all timestamps issued by earlier primaries are at or below the mark.
			mark := s.state.Mark()
			s.oracle.Lead(mark)
			s.common.Lead(mark)
			s.sampleClocks()
			s.time.Begin(mark, s.readClocks())
			s.term = &term{view: event.View, memberChanges: map[uint32][]*waiter{}}
			s.counts.terms++
			s.options.Logger.Info("the coordinator's primary", "view", event.View, "mark", uint64(mark))
			s.run.Then(func() { s.options.Leads(event.View) })
		}
	}
	s.refresh()
}

// stepDown stops leading and refuses the waiting requests.
func (s *Server) stepDown() {
	ended := s.term
	if ended == nil {
		return
	}
	s.term = nil
	s.oracle.Unlead()
	s.primaries.Forget()
	ended.updateWaiters(func(waiting []*waiter) []*waiter {
		s.respond(waiting...)
		return nil
	})
}

// refresh asks the group for its primary and its members, and then does what is due. It is called after each event of
// the group, and when the time has come that tend has set.
func (s *Server) refresh() {
	replicator, layout := s.run.Replicator(), s.mapOrLayout()
	if replicator == nil {
		return
	}
	s.run.Then(func() {
		status := replicator.Status()
		own := state.Primary{Epoch: status.Epoch, View: uint64(status.View), Replica: uint32(status.Primary)}
		if status.Primary != status.Replica || status.Leading { // otherwise it is not ready yet
			own.Address = s.address(layout, status.Primary)
		}
		members := s.readMembership(replicator, layout, status.Replica)
		s.run.Step(func() {
			if own != s.primary || !members.equal(s.membership) {
				s.primary, s.membership = own, members
				s.publish()
			}
			s.expireWaiters()
			s.sampleClocks()
			s.maintain()
		})
	})
}

// maintain proposes the operations that the primary needs: the layout, a mark ahead of the clock, and its own group's
// members. Each kind is proposed once at a time. It begins to serve as soon as there are a map and timestamps below
// the mark, and sets the time for the next look.
func (s *Server) maintain() {
	t := s.term
	if t == nil {
		if s.watchers > 0 {
			s.refreshWithin(s.options.TickInterval) // a backup has no event when another replica becomes primary
		}
		return
	}
	now := s.nowMillis()
	if s.state.Map() == nil && s.layout != nil && !t.bootstrapping {
		t.bootstrapping = true
		s.propose(t, state.Bootstrap{Map: s.layout, Format: s.options.Format}, func(bool) { t.bootstrapping = false })
	}
	s.changeOwnMembers(t)
	if early := time.Duration(s.time.Early(s.readClocks())) * time.Microsecond; early > 0 {
		s.refreshWithin(min(early, s.options.TickInterval))
		return
	}
	s.raiseMark(t, now)
	t.serving = t.serving || s.state.Map() != nil && s.oracle.Ready(now)
	s.startRound(t)
	if len(t.waiting)+len(t.round)+len(t.memberChanges) > 0 || s.primary.View != uint64(t.view) || s.primary.Address == "" {
		s.refreshWithin(s.options.TickInterval) // the group's status may be a little older than its event
	}
	if !t.raisingMark {
		s.refreshWithin(time.Duration(s.oracle.Rest(now)) * time.Millisecond)
	}
}

// raiseMark proposes the next mark if one is needed.
func (s *Server) raiseMark(t *term, nowMillis uint64) {
	mark, need := s.oracle.NeedMark(nowMillis)
	if !need || t.raisingMark {
		return
	}
	t.raisingMark = true
	proposed := s.run.Now()
	s.propose(t, state.RaiseMark{Mark: mark}, func(applied bool) {
		t.raisingMark = false
		// This lead may use the mark only when the group confirms that its own operation took effect: a mark that
		// was merely applied here may be that of a later primary.
		if applied && s.term == t {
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
		if s.term != nil {
			wait = time.Duration(s.oracle.BeginHandover(s.nowMillis())) * time.Millisecond
		}
	})
	_ = env.Sleep(ctx, s.options.Env, wait) // the caller finds out itself that ctx has ended
}

// refreshWithin asks for a look after some time at the latest.
func (s *Server) refreshWithin(wait time.Duration) { s.run.WakeAt(s.run.Now().Add(wait)) }

// propose replicates an operation. over is called when it has ended, with whether it took effect. An operation that
// failed is proposed again after TickInterval, or by another primary.
func (s *Server) propose(t *term, operation state.Operation, onResult func(applied bool)) {
	done := func(result replication.Result) {
		onResult(result.Err == nil && bytes.Equal(result.Value, tookEffect))
		if result.Err != nil {
			s.options.Logger.Debug("an operation of the coordinator failed", "view", t.view, "error", result.Err)
			s.refreshWithin(s.options.TickInterval)
			return
		}
		s.maintain()
	}
	encoded, err := encodeOperation(operation)
	if err != nil {
		done(replication.Result{Err: err})
		return
	}
	s.counts.proposals++
	s.run.Propose(t.view, encoded, done)
}

// Errors of Upgrade.
var (
	// ErrNotServing: the replica does not lead this view, or the group has not confirmed the operation. It may be asked again.
	ErrNotServing = errors.New("coordinator: not serving")
	// ErrFormat: the coordinator's log cannot get this format.
	ErrFormat = errors.New("coordinator: impossible format")
)

// Upgrade gives the group's log a format, on the primary of this view, and calls done when the group has it. The caller has made sure that
// all members can read it.
func (s *Server) Upgrade(view replication.ViewNumber, format uint32, done func(error)) {
	s.run.Step(func() {
		t := s.term
		switch {
		case t == nil || t.view != view || !t.serving:
			s.run.Then(func() { done(ErrNotServing) })
		case format < state.FormatUsers || format > state.FormatSettings:
			s.run.Then(func() { done(fmt.Errorf("%w: %d, the newest is %d", ErrFormat, format, state.FormatSettings)) })
		case s.state.Format() >= format:
			s.run.Then(func() { done(nil) })
		default:
			s.propose(t, state.RaiseFormat{Format: format}, func(applied bool) {
				var err error
				if !applied {
					err = ErrNotServing
				}
				s.run.Then(func() { done(err) })
			})
		}
	})
}
