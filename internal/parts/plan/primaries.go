package plan

import "slices"

const (
	// idleWeight is added to the load of every group, so that idle groups are spread evenly.
	idleWeight = 100
	// overloadMillis is how long a node must be overloaded before it gives up primaries.
	overloadMillis = 60_000
	// pinMillis is the shortest time between two transfers of one group for load.
	pinMillis = 300_000
)

// weight is what a group's primary costs its node.
func (g *group) weight() uint64 { return idleWeight + g.report.Load }

// meanLoad returns the mean weight of the nodes that can take primaries.
func (r *round) meanLoad() uint64 {
	var sum uint64
	for _, h := range r.hosts {
		sum += h.weight
	}
	return sum / uint64(max(r.countHosts((*host).accepts), 1))
}

// overloaded reports whether a weight is more than 25 % above the mean.
func overloaded(weight, mean uint64) bool { return weight > mean+mean/4 }

// relieve moves a primary off a node that has been overloaded for a while. The larger weight of the two nodes must fall by
// a tenth, or the target must stay at or below the mean, which one of many small groups can achieve.
func (r *round) relieve(g *group) {
	p, source := r.planner, g.primary
	if !r.mayMove(g) || r.unsettled || p.now-p.nodes[source.ID].calmAt < overloadMillis || p.isPaired(g) {
		return
	}
	target, mean := r.transferTarget(g), r.meanLoad()
	if target == nil || !overloaded(source.weight, mean) {
		return
	}
	after := target.host.weight + g.weight()
	if after > mean && max(after, source.weight-g.weight()) > source.weight-source.weight/10 { // rule: TransferGains
		return
	}
	r.transfer(g, GoalLoad, target)
}

// mayMove reports whether a group's primary may move for the sake of performance.
func (r *round) mayMove(g *group) bool {
	if g.chosen() { // rule: ChosenPrimaryStays
		return false
	}
	return g.stable() && r.planner.now >= r.planner.pinnedUntil[g.ID]
}

// mayLead reports whether the planner may make a member the primary, for any goal. It excludes those that would hand
// the role back (see health.Assessor), and nodes that an operator has taken out of service.
func (r *round) mayLead(g *group, s *seat) bool {
	h := s.host
	switch {
	case h == g.primary || !s.healthy || !h.accepts():
	case h.room(g.report.TableBytes > 0) == 0: // rule: PrimaryNeedsRoom
	case h.report.ReadsSlowly && !g.primary.report.ReadsSlowly: // rule: PrimaryReadsFast
	case h.isVacated(): // rule: VacatedNodeStays
	default:
		return true
	}
	return false
}

// chosen reports whether an operator has chosen the group's primary. The nodes remember that, so it outlasts a term.
func (g *group) chosen() bool {
	return slices.ContainsFunc(g.members, func(s seat) bool { return s.host.report.replicaOf(g.ID).PrimaryChosen })
}

// isVacated reports whether an operator has moved a primary off a node, and left it none. Clients may be unable to
// reach it.
func (h *host) isVacated() bool {
	return h.primaries == 0 && slices.ContainsFunc(h.report.Replicas, func(r Replica) bool { return r.PrimaryChosen })
}

// transferTarget returns the member that may lead and whose node has the least weight, or nil.
func (r *round) transferTarget(g *group) (target *seat) {
	for i := range g.members {
		s := &g.members[i]
		if r.mayLead(g, s) && (target == nil || s.host.weight < target.host.weight) {
			target = s
		}
	}
	return target
}

func (r *round) transfer(g *group, goal Goal, target *seat) {
	g.primary.weight -= g.weight()
	target.host.weight += g.weight()
	described := Transfer{Goal: goal, From: g.primary.Address, To: target.host.Address, View: g.report.View}
	order := Order{Node: g.primary.ID, Group: g.ID, TransferTo: target.Replica, Transfer: described}
	r.plan.Orders = append(r.plan.Orders, order)
	r.progress(g, goal, Running, "transfer the primary from "+g.primary.Address+" to "+target.host.Address, g.members)
}
