package shardserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// The pause before a primary tries again to establish its Lead. It doubles from the first value to the second.
const (
	termBackoffMin = 5 * time.Millisecond
	termBackoffMax = 500 * time.Millisecond
)

// view is a view that this replica leads, from one event of the group to the next. Compare views by pointer.
type view struct {
	number  replication.ViewNumber
	backoff time.Duration
	// seeking: the steps to a Lead are under way: fetchFloor, proposeLead, serve.
	establishing bool
	// format is that of the log which the next Lead is to begin, and upgraded is called when it has: see Upgrade.
	format    uint32
	onUpgrade func(error)
}

// term is an applied Lead of this replica. Compare leads by pointer.
type term struct {
	number uint64
	view   replication.ViewNumber
	floor  txn.Timestamp
	// confirmed: the group has confirmed this primary after this timestamp was issued.
	confirmed txn.Timestamp

	// advancedAt is when threshold and horizons were last raised, and applied the last operation at that time.
	advancedAt time.Time
	applied    txn.OpNumber
	// samples holds timestamps with the times at which they were issued, ascending, back to the longest lag; asking: for
	// the next of them.
	samples  []timestampSample
	sampling bool
}

// onEvent follows the group's events.
func (s *Server) onEvent(event replication.Event) {
	if s.view == nil && !event.Leading || s.view != nil && event.Leading && s.view.number == event.View {
		return
	}
	if s.view != nil {
		s.endUpgrade(s.view, ErrNotServing)
	}
	s.view = nil
	s.endTerm(s.term)
	if event.Leading {
		s.view = &view{number: event.View, backoff: termBackoffMin}
		s.fetchFloor(s.view) // rule: OwnLead
	}
}

// servingTerm returns the lead under which the server serves, or nil.
func (s *Server) servingTerm() *term {
	if s.term == nil || !s.primary.Serving() {
		return nil
	}
	return s.term
}

// endTerm ends the service under a lead, if it is the present one, and releases all requests that wait under it. If
// the view goes on, the replica establishes another Lead.
func (s *Server) endTerm(term *term) {
	if term == nil || s.term != term {
		return
	}
	s.term = nil
	s.primary.StopServing()
	s.resumeUnblocked()
	s.claims.clear()
	s.watches.failAll()
	s.terminator.scheduleScan()
	if s.view != nil && !s.view.establishing {
		s.fetchFloor(s.view)
	}
}

// fetchFloor begins the way to a Lead. All inherited operations are applied at this point, so a timestamp fetched now
// is higher than those of all reads that an earlier primary answered from memory.
func (s *Server) fetchFloor(v *view) {
	if s.view != v {
		return
	}
	v.establishing = true
	s.timestamps.fetch(func(floor txn.Timestamp, err error) { // rule: FloorInView
		if err != nil {
			s.retryTerm(v, fmt.Errorf("no timestamp from the coordinator: %w", err))
			return
		}
		s.proposeTerm(v, floor)
	})
}

// errNoEffect: another Lead was applied first.
var errNoEffect = errors.New("shardserver: the Lead had no effect")

// proposeTerm logs the next Lead. The service begins only when it is applied.
func (s *Server) proposeTerm(v *view, floor txn.Timestamp) {
	if s.view != v {
		return
	}
	next := history.BeginTerm{Number: s.state.Term() + 1, View: uint64(v.number), Floor: floor, Format: v.format}
	if next.Number == 1 && s.options.Format > 1 {
		next.Format = s.options.Format
	}
	s.proposeInternal(v.number, beginTermOperation(next), next, func(tookEffect bool, err error) {
		switch {
		case err != nil:
			s.retryTerm(v, err)
		case s.view != v || !tookEffect || !s.primary.StartServing(next.Number):
			s.retryTerm(v, errNoEffect)
		default:
			s.startServing(v, &term{number: next.Number, view: v.number, floor: floor})
		}
	})
}

func (s *Server) retryTerm(v *view, err error) {
	if s.view != v {
		return
	}
	s.options.Logger.Warn("no lead yet", "shard", s.options.Shard, "view", v.number, "error", err)
	s.after(v.backoff, func() { s.fetchFloor(v) })
	v.backoff = min(2*v.backoff, termBackoffMax)
}

// startServing begins the service under an applied Lead, and the regular work of a primary. Each piece of it goes on until
// the lead is over.
func (s *Server) startServing(v *view, term *term) {
	v.establishing, v.backoff = false, termBackoffMin
	s.term = term
	s.endUpgrade(v, nil)
	s.counters.terms++
	s.options.Logger.Info("serving as primary", "shard", s.options.Shard, "view", v.number, "lead", term.number)
	s.loop.Then(func() { s.options.Leads(v.number) })
	s.assignSlots(term)
	s.report(term)
	s.after(s.options.AdvanceInterval, func() { s.advance(term) })
	s.terminator.scheduleScan()
	s.terminator.scheduleRedrive()
	s.resolver.schedule()
}

// assignSlots proposes the slots that the map assigns to this shard, until its log has some. If there are several
// proposals, the first one in the log counts.
func (s *Server) assignSlots(term *term) {
	if _, owned := s.state.Owned(); owned || s.term != term {
		return
	}
	again := func() { s.after(s.options.ScanInterval, func() { s.assignSlots(term) }) }
	mapVersion, slots, plan := s.options.Router.SlotsOf(s.options.Shard)
	if len(slots) == 0 {
		again()
		return
	}
	if !plan.ByHash() && s.state.Format() < history.FormatPlan {
		s.options.Logger.Error("no slots: the map places objects by name, and this log is too old for that",
			"shard", s.options.Shard, "format", s.state.Format(), "needed", history.FormatPlan)
		again()
		return
	}
	own := history.AssignSlots{MapVersion: mapVersion, Shard: s.options.Shard, Slots: slots, Plan: plan}
	s.proposeInternal(term.view, assignSlotsOperation(own), own, func(_ bool, err error) {
		if err != nil {
			s.options.Logger.Warn("no slots yet", "shard", s.options.Shard, "error", err)
		}
		again()
	})
}

// proposeInternal replicates one of the server's own operations.
func (s *Server) proposeInternal(
	view replication.ViewNumber, message *pb.ShardOperation, operation history.Operation, done func(tookEffect bool, err error),
) {
	encoded, err := encodeOperation(message)
	if err != nil {
		done(false, err)
		return
	}
	s.propose(view, encoded, operation, func(result outcome) { done(result.tookEffect, result.Err) })
}

// report tells the coordinator again and again the shard's primary and members, as long as the lead is the present
// one. It always includes the members, because the coordinator's primary may be a new one that has not heard of them.
func (s *Server) report(term *term) {
	replicator := s.loop.Replicator()
	if s.term != term || replicator == nil {
		return
	}
	s.loop.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		primary, members, ok := s.describeGroup(replicator, term.view)
		err := error(nil)
		if ok { // otherwise the epoch is ending right now, and the lead with it
			err = s.options.Router.ReportPrimary(ctx, primary, members)
		}
		return func() {
			delay := s.options.ReportInterval
			if err != nil || !ok {
				delay = s.options.ScanInterval
			}
			if err != nil && s.term == term {
				s.options.Logger.Warn("the coordinator did not hear who is primary", "shard", s.options.Shard, "error", err)
			}
			s.after(delay, func() { s.report(term) })
		}
	})
}

// describeGroup returns the data to report. Epoch, view and members must be from the same moment: a primary of a
// past epoch must not report the members of the next.
func (s *Server) describeGroup(replicator replication.Replicator, view replication.ViewNumber) (
	primary route.Primary, members []route.Member, ok bool,
) {
	membership, epoch := replication.Membership{}, uint64(0)
	changes, can := replicator.(replication.Reconfigurer) // the members of other groups never change
	if can {
		membership = changes.Membership()
		epoch = membership.Epoch
	}
	status := replicator.Status()
	if status.View != view || can && epoch != status.Epoch {
		return primary, nil, false
	}
	primary = route.Primary{
		Group: uint32(s.options.Shard), Epoch: status.Epoch, View: uint64(view),
		Replica: uint32(s.options.Replica), Address: s.options.AddressOf(s.options.Replica),
	}
	for _, member := range membership.Members {
		address := s.options.AddressOf(member.ID)
		if address == "" {
			return primary, nil, true // without an address, nothing could reach it
		}
		members = append(members, route.Member{Replica: uint32(member.ID), Address: address, Witness: member.Witness})
	}
	return primary, members, true
}
