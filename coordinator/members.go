package coordinator

import (
	"errors"
	"slices"

	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// reportsMax limits the reports that wait for one change of a group's members.
const reportsMax = 64

// membership is the membership of the coordinator's own group, as the group last reported it.
type membership struct {
	// group is nil while the members or some of their addresses are unknown.
	group *state.Group
	// removed is set if this replica is not a member.
	removed bool
}

func (m membership) equal(other membership) bool {
	if m.group == nil || other.group == nil {
		return m == other
	}
	return m.removed == other.removed && m.group.Epoch == other.group.Epoch && slices.Equal(m.group.Members, other.group.Members)
}

// readMembership asks the group for its members. It must not be called within a step.
func (s *Server) readMembership(group replication.Replicator, layout *state.Map, self replication.ReplicaID) membership {
	changes, can := group.(replication.Reconfigurer)
	if !can {
		return membership{}
	}
	reported := changes.Membership()
	if len(reported.Members) == 0 {
		return membership{}
	}
	found := membership{group: &state.Group{Epoch: reported.Epoch}, removed: true}
	for _, member := range reported.Members {
		found.removed = found.removed && member.ID != self
		found.group.Members = append(found.group.Members, state.Member{
			Replica: uint32(member.ID), Witness: member.Witness, Address: s.address(layout, member.ID),
		})
	}
	if found.group.Validate() != nil {
		found.group = nil
	}
	return found
}

// reportPrimary handles a shard primary's report about itself. Reports go to the coordinator's primary, which watchers
// ask first. A report from a later epoch than the map's includes the members, and gets its response once the map
// contains them.
func (s *Server) reportPrimary(w *waiter, report *pb.ReportPrimaryRequest) {
	w.primary = parsePrimary(report.GetPrimary())
	var named *state.Group
	if report.GetGroup() != nil {
		group := parseGroup(report.GetGroup())
		named = &group
	}
	t, current := s.term, s.state.Map()
	switch {
	case w.primary.Group == 0:
		w.response = invalid("the primary's report names no shard")
	case t != nil && current != nil:
		change, err := s.primaries.Check(current, w.primary, named)
		switch {
		case err != nil:
			w.response = invalidReport(w, err)
		case change == nil:
			s.acceptReport(w)
		case len(t.memberChanges[change.Group.ID]) >= reportsMax:
			w.response = s.overloaded()
		default:
			s.changeMembers(t, change, w)
			return
		}
	}
	s.respond(w)
}

// changeMembers replicates a group's new members, with at most one such operation in flight for each group. Reports
// that arrive meanwhile wait for it and are then checked again; the sender of a newer report retries.
func (s *Server) changeMembers(t *term, change *state.ChangeGroup, reports ...*waiter) {
	group := change.Group.ID
	waiting, inFlight := t.memberChanges[group]
	t.memberChanges[group] = append(waiting, reports...)
	s.refreshWithin(s.options.tickInterval)
	if inFlight {
		return
	}
	s.options.Logger.Info("group membership changed", "group", group, "epoch", change.Group.Epoch, "members", len(change.Group.Members))
	s.propose(t, *change, func(bool) {
		if s.term != t {
			return // stepDown has responded to the reports
		}
		reports := t.memberChanges[group]
		delete(t.memberChanges, group)
		for _, w := range reports {
			s.acceptReport(w)
		}
		s.respond(reports...)
	})
}

// changeOwnMembers proposes the coordinator's own members if the map has an older epoch.
func (s *Server) changeOwnMembers(t *term) {
	current, own := s.state.Map(), s.membership.group
	if _, inFlight := t.memberChanges[0]; current != nil && own != nil && own.Epoch > current.Coordinator.Epoch && !inFlight {
		s.changeMembers(t, &state.ChangeGroup{Group: *own})
	}
}

// acceptReport accepts a report if the map has its epoch.
func (s *Server) acceptReport(w *waiter) {
	current := s.state.Map()
	isNew, err := s.primaries.Report(current, w.primary)
	if errors.Is(err, state.ErrEpoch) && w.primary.Epoch > current.Group(w.primary.Group).Epoch {
		return // the change failed, or was for an earlier epoch
	}
	if err != nil {
		w.response = invalidReport(w, err)
		return
	}
	if isNew {
		s.options.Logger.Info("new primary", "group", w.primary.Group, "epoch", w.primary.Epoch, "view", w.primary.View, "replica", w.primary.Replica)
		s.publish()
	}
	w.response = &pb.Response{Body: &pb.Response_ReportPrimary{ReportPrimary: &pb.ReportPrimaryResponse{}}}
}

// invalidReport returns the response to an invalid or outdated report.
func invalidReport(w *waiter, why error) *pb.Response {
	return invalid("replica %d at %.255q, primary of group %d in epoch %d: %v",
		w.primary.Replica, w.primary.Address, w.primary.Group, w.primary.Epoch, why)
}
