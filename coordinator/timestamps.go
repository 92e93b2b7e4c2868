package coordinator

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// waiter is a request in progress. A request for timestamps, the high-water mark or the users waits for a read barrier.
// A primary's report may wait for a membership change.
type waiter struct {
	count       uint32        // of timestamps; 0 in a request for the high-water mark or the users
	common      txn.TxnID     // the transaction that needs a shard-assigned timestamp; Home is 0 for none
	placeholder txn.Timestamp // see state.Common
	users       *pb.UsersRequest
	read        func() *pb.Response // if set, it makes the response after the read barrier
	primary     state.Primary       // of a report
	deadline    time.Time
	respond     func(*pb.Response)
	response    *pb.Response // nil: redirect to the primary
}

// updateWaiters replaces each list of waiting requests by what change returns, in a fixed order.
func (t *term) updateWaiters(change func([]*waiter) []*waiter) {
	t.round, t.waiting = change(t.round), change(t.waiting)
	for _, group := range slices.Sorted(maps.Keys(t.memberChanges)) {
		t.memberChanges[group] = change(t.memberChanges[group])
	}
}

// expireWaiters refuses the requests whose deadline has passed.
func (s *Server) expireWaiters() {
	if s.term == nil {
		return
	}
	var late []*waiter
	s.term.updateWaiters(func(waiting []*waiter) []*waiter {
		return slices.DeleteFunc(waiting, func(w *waiter) bool {
			if w.deadline.IsZero() || s.run.Now().Before(w.deadline) {
				return false
			}
			w.response = s.refusal(pb.Code_CODE_DEADLINE, "the deadline was exceeded")
			late = append(late, w)
			return true
		})
	})
	s.respond(late...)
}

// enqueue adds a request to the next read barrier.
func (s *Server) enqueue(w *waiter) {
	t := s.term
	switch {
	case t == nil:
		s.respond(w)
	case len(t.waiting)+len(t.round) >= s.options.waitingMax:
		w.response = s.overloaded()
		s.respond(w)
	default:
		if w.users == nil && w.read == nil {
			s.useMark(t)
		}
		t.waiting = append(t.waiting, w)
		s.refreshWithin(s.options.tickInterval)
		s.startRound(t)
	}
}

// startRound starts one read barrier for all waiting requests, unless one is in flight. The barrier proves that this
// replica was still the primary after each of them arrived, so a request that arrives later must wait for the next one.
func (s *Server) startRound(t *term) {
	if !t.serving || t.waking || t.roundInFlight || len(t.waiting) == 0 {
		return
	}
	t.round, t.waiting, t.roundInFlight = t.waiting, nil, true
	s.counts.rounds++
	s.run.ReadBarrier(t.view, func(err error) { s.finishRound(t, err) })
}

// finishRound responds to the requests that shared a read barrier. It checks the term and issues the timestamps in the
// same step.
func (s *Server) finishRound(t *term, err error) {
	if s.term != t {
		return // stepDown has responded to them
	}
	round := t.round
	t.round, t.roundInFlight = nil, false
	switch {
	case err == nil:
		round = s.allocate(t, round)
	case errors.Is(err, replication.ErrOverloaded):
		for _, w := range round {
			w.response = s.overloaded()
		}
	}
	s.respond(round...)
	s.startRound(t)
}

// allocate issues the requested timestamps and returns the requests that have a response. If the high-water mark is too
// low, the others wait until it is raised, and then for another read barrier.
func (s *Server) allocate(t *term, round []*waiter) []*waiter {
	now := s.nowMillis()
	steady := s.monotonicMicros()
	for i, w := range round {
		if w.read != nil {
			w.response = w.read()
			continue
		}
		if w.users != nil {
			w.response = s.usersResponse(t, w.users)
			continue
		}
		if w.count == 0 {
			w.response = &pb.Response{Body: &pb.Response_Bound{Bound: &pb.BoundResponse{Bound: uint64(s.state.Mark())}}}
			continue
		}
		issued, err := s.issue(now, w)
		switch {
		case err == nil:
			s.counts.timestamps += uint64(issued.Count)
			// A shard-assigned timestamp may be an earlier one, and the counter may have overflowed into a later time.
			reached := max(txn.TimestampAt(now), txn.Timestamp(issued.First+uint64(issued.Count)))
			lag := s.observePace(t, reached, steady)
			w.response = &pb.Response{Lag: wire.Lag(lag), Body: &pb.Response_Timestamps{Timestamps: issued}}
		case errors.Is(err, state.ErrMark):
			s.counts.lowMarks++
			t.serving = false
			t.waiting = append(round[i:], t.waiting...)
			s.maintain()
			return round[:i]
		default:
			w.response = errorResponse(&pb.Error{Code: pb.Code_CODE_INTERNAL, Message: err.Error()})
		}
	}
	return round
}

func (s *Server) issue(now uint64, w *waiter) (*pb.TimestampsResponse, error) {
	next := func() (txn.Timestamp, error) { return s.oracle.Allocate(now, w.count) }
	if w.common.Home == 0 {
		first, err := next()
		return &pb.TimestampsResponse{First: uint64(first), Count: w.count}, err
	}
	common, err := s.common.Of(w.common, w.placeholder, next)
	if common == 0 {
		return &pb.TimestampsResponse{}, err
	}
	return &pb.TimestampsResponse{First: uint64(common), Count: 1}, err
}

// Provisional issues a timestamp without a read barrier, and returns it with the high-water mark of this term. It
// returns zeros unless this replica takes itself for the primary.
//
// A later primary may already have issued higher timestamps, all of them above mark. So the timestamp is as good as any
// other only if an ordinary request, which begins no earlier than the caller's operation, gets one up to mark.
func (s *Server) Provisional() (ts, mark txn.Timestamp) {
	s.run.Step(func() {
		if t := s.term; t == nil || !t.serving || t.waking {
			return
		}
		if first, err := s.oracle.Allocate(s.nowMillis(), 1); err == nil {
			ts, mark = first, s.oracle.Mark()
		}
	})
	return ts, mark
}

// clocks holds the last samples of the other members' clocks.
type clocks struct {
	// origin is the zero point of monotonicMicros; only its monotonic reading is used.
	origin time.Time
	// others are the other members' clocks at the monotonic time sampledAt, in microseconds.
	others    []int64
	sampledAt int64
}

// sampleClocks updates the readings of the other members' clocks.
func (s *Server) sampleClocks() {
	s.clocks.others = s.clocks.others[:0]
	for _, clock := range s.options.Clocks() {
		s.clocks.others = append(s.clocks.others, clock.UnixMicro())
	}
	s.clocks.sampledAt = s.monotonicMicros()
}

func (s *Server) monotonicMicros() int64 { return s.run.Now().Sub(s.clocks.origin).Microseconds() }

// readClocks returns the current readings of all clocks.
func (s *Server) readClocks() state.Reading {
	steady, members := s.monotonicMicros(), 0
	others := make([]int64, len(s.clocks.others))
	for i, clock := range s.clocks.others {
		others[i] = clock + steady - s.clocks.sampledAt
	}
	if s.membership.group != nil {
		members = len(s.membership.group.Members)
	} else if layout := s.mapOrLayout(); layout != nil {
		members = len(layout.Coordinator.Members)
	}
	return state.Read(steady, s.options.Now().UnixMicro(), others, members)
}

// nowMillis returns the time that timestamps follow while this replica is the primary.
func (s *Server) nowMillis() uint64 { return s.time.Millis(s.readClocks()) }

// aheadMillisMax is how far timestamps may be ahead of a clock, and still count as following it.
const aheadMillisMax = 100

// ResetHistory makes the primary issue only timestamps above floor, the timestamp of a backup that is being restored.
// If the primary's time is behind floor, it continues as if it had inherited a high-water mark there. The change is
// durable once such a timestamp is issued, because the mark is raised first.
//
// start is always 0, because the coordinator keeps no history. The only error is ErrNotServing.
func (s *Server) ResetHistory(floor txn.Timestamp, done func(start txn.Timestamp, err error)) {
	var err error
	s.run.Step(func() {
		switch {
		case s.term == nil:
			err = ErrNotServing
		case s.nowMillis() <= floor.Millis():
			s.time.Begin(txn.TimestampAt(floor.Millis()+1), s.readClocks())
			s.maintain()
		}
	})
	done(0, err)
}
