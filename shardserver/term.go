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
	leadBackoffMin = 5 * time.Millisecond
	leadBackoffMax = 500 * time.Millisecond
)

// view is a view that this replica leads, from one event of the group to the next. Compare views by pointer.
type view struct {
	number  replication.ViewNumber
	backoff time.Duration
	// seeking: the steps to a Lead are under way: fetchFloor, proposeLead, serve.
	seeking bool
	// format is that of the log which the next Lead is to begin, and upgraded is called when it has: see Upgrade.
	format   uint32
	upgraded func(error)
}

// lead is an applied Lead of this replica. Compare leads by pointer.
type lead struct {
	number uint64
	view   replication.ViewNumber
	floor  txn.Timestamp
	// confirmed: the group has confirmed this primary after this timestamp was issued.
	confirmed txn.Timestamp

	// advanced is when threshold and horizons were last raised, and applied the last operation at that time.
	advanced time.Time
	applied  txn.OpNumber
	// issued holds timestamps with the times at which they were issued, ascending, back to the longest lag; asking: for
	// the next of them.
	issued []sighting
	asking bool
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
	s.endLead(s.lead)
	if event.Leading {
		s.view = &view{number: event.View, backoff: leadBackoffMin}
		s.fetchFloor(s.view) // rule: OwnLead
	}
}

// serving returns the lead under which the server serves, or nil.
func (s *Server) serving() *lead {
	if s.lead == nil || !s.front.Serving() {
		return nil
	}
	return s.lead
}

// endLead ends the service under a lead, if it is the present one, and releases all requests that wait under it. If
// the view goes on, the replica establishes another Lead.
func (s *Server) endLead(lead *lead) {
	if lead == nil || s.lead != lead {
		return
	}
	s.lead = nil
	s.front.StopServing()
	s.release()
	s.claims.clear()
	s.watches.end()
	s.terminator.scanSoon()
	if s.view != nil && !s.view.seeking {
		s.fetchFloor(s.view)
	}
}

// fetchFloor begins the way to a Lead. All inherited operations are applied at this point, so a timestamp fetched now
// is higher than those of all reads that an earlier primary answered from memory.
func (s *Server) fetchFloor(in *view) {
	if s.view != in {
		return
	}
	in.seeking = true
	s.timestamps.fetch(func(floor txn.Timestamp, err error) { // rule: FloorInView
		if err != nil {
			s.retryLead(in, fmt.Errorf("no timestamp from the coordinator: %w", err))
			return
		}
		s.proposeLead(in, floor)
	})
}

// errNoEffect: another Lead was applied first.
var errNoEffect = errors.New("shardserver: the Lead had no effect")

// proposeLead logs the next Lead. The service begins only when it is applied.
func (s *Server) proposeLead(in *view, floor txn.Timestamp) {
	if s.view != in {
		return
	}
	next := history.BeginTerm{Number: s.state.Term() + 1, View: uint64(in.number), Floor: floor, Format: in.format}
	if next.Number == 1 && s.options.Format > 1 {
		next.Format = s.options.Format
	}
	s.proposeOwn(in.number, leadOperation(next), next, func(tookEffect bool, err error) {
		switch {
		case err != nil:
			s.retryLead(in, err)
		case s.view != in || !tookEffect || !s.front.StartServing(next.Number):
			s.retryLead(in, errNoEffect)
		default:
			s.serve(in, &lead{number: next.Number, view: in.number, floor: floor})
		}
	})
}

func (s *Server) retryLead(in *view, err error) {
	if s.view != in {
		return
	}
	s.options.Logger.Warn("no lead yet", "shard", s.options.Shard, "view", in.number, "error", err)
	s.after(in.backoff, func() { s.fetchFloor(in) })
	in.backoff = min(2*in.backoff, leadBackoffMax)
}

// serve begins the service under an applied Lead, and the regular work of a primary. Each piece of it goes on until
// the lead is over.
func (s *Server) serve(in *view, lead *lead) {
	in.seeking, in.backoff = false, leadBackoffMin
	s.lead = lead
	s.endUpgrade(in, nil)
	s.counts.leads++
	s.options.Logger.Info("serving as primary", "shard", s.options.Shard, "view", in.number, "lead", lead.number)
	s.turns.Then(func() { s.options.Leads(in.number) })
	s.takeSlots(lead)
	s.report(lead)
	s.after(s.options.AdvanceInterval, func() { s.advance(lead) })
	s.terminator.scanSoon()
	s.terminator.redriveSoon()
	s.marks.soon()
}

// takeSlots proposes the slots that the map assigns to this shard, until its log has some. If there are several
// proposals, the first one in the log counts.
func (s *Server) takeSlots(lead *lead) {
	if _, owned := s.state.Owned(); owned || s.lead != lead {
		return
	}
	again := func() { s.after(s.options.ScanInterval, func() { s.takeSlots(lead) }) }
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
	s.proposeOwn(lead.view, ownOperation(own), own, func(_ bool, err error) {
		if err != nil {
			s.options.Logger.Warn("no slots yet", "shard", s.options.Shard, "error", err)
		}
		again()
	})
}

// proposeOwn replicates one of the server's own operations.
func (s *Server) proposeOwn(
	in replication.ViewNumber, message *pb.ShardOperation, operation history.Operation, done func(tookEffect bool, err error),
) {
	encoded, err := encodeOperation(message)
	if err != nil {
		done(false, err)
		return
	}
	s.propose(in, encoded, operation, func(result outcome) { done(result.tookEffect, result.Err) })
}

// report tells the coordinator again and again the shard's primary and members, as long as the lead is the present
// one. It always includes the members, because the coordinator's primary may be a new one that has not heard of them.
func (s *Server) report(lead *lead) {
	replicator := s.turns.Replicator()
	if s.lead != lead || replicator == nil {
		return
	}
	s.turns.Call(s.options.CallTimeout, func(ctx context.Context) func() {
		primary, members, ok := s.describeGroup(replicator, lead.view)
		err := error(nil)
		if ok { // otherwise the epoch is ending right now, and the lead with it
			err = s.options.Router.ReportPrimary(ctx, primary, members)
		}
		return func() {
			pause := s.options.ReportInterval
			if err != nil || !ok {
				pause = s.options.ScanInterval
			}
			if err != nil && s.lead == lead {
				s.options.Logger.Warn("the coordinator did not hear who is primary", "shard", s.options.Shard, "error", err)
			}
			s.after(pause, func() { s.report(lead) })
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
