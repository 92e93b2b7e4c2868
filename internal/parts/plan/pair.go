package plan

import "slices"

// A shard whose node has the coordinator's primary gets timestamps without a round trip. So the planner pairs that
// primary with the primary of the dominant shard, which has most of the load.

// pairing is the shard that was last dominant. Until the time heldUntil, relieve moves neither it nor the coordinator.
type pairing struct {
	shard     uint32
	heldUntil uint64
}

// busiestShard returns the shard with the most load, and the weight of all others together. It returns nil unless all
// shards have reported.
func (r *round) busiestShard() (busiest *group, others uint64) {
	var load uint64
	for _, g := range r.groups {
		if g.ID == coordinatorGroup || r.Map.Group(g.ID) == nil {
			continue
		}
		if g.report == nil {
			return nil, 0
		}
		load += g.report.Load
		if busiest == nil || g.report.Load > busiest.report.Load {
			busiest = g
		}
	}
	if len(r.Map.Shards) == 1 || busiest == nil {
		return busiest, 0
	}
	return busiest, idleWeight + load - busiest.report.Load
}

// holdPair keeps relieve from separating the pair. It needs less load than pair does, so a load that hovers near either
// threshold moves nothing back and forth.
func (r *round) holdPair() {
	if shard, others := r.busiestShard(); shard != nil && overloaded(shard.weight(), others) { // rule: PairIsHeld
		r.planner.pairing = pairing{shard: shard.ID, heldUntil: r.planner.now + pinMillis}
	}
}

func (p *Planner) isPaired(g *group) bool {
	return p.now < p.pairing.heldUntil && (g.ID == coordinatorGroup || g.ID == p.pairing.shard)
}

// pair moves the coordinator's primary to a shard that has had two thirds of the load for a while. If the coordinator
// has no replica there, the shard first moves to a node that has one.
func (r *round) pair(coordinator *group) {
	if coordinator.ID != coordinatorGroup {
		return
	}
	shard, others := r.busiestShard()
	if shard == nil || shard.primary == coordinator.primary || shard.planned ||
		!shard.stable() || !coordinator.stable() {
		return
	}
	if shard.weight() <= 2*others { // rule: PairNeedsMostLoad
		return
	}
	mover, target := coordinator, r.successorOn(coordinator, shard.primary)
	if target == nil {
		mover, target = shard, r.successorOn(shard, coordinator.primary)
		for i := 0; target == nil && i < len(coordinator.members); i++ {
			target = r.successorOn(shard, coordinator.members[i].host)
		}
	}
	if target == nil || !r.mayMove(mover) || (mover == shard && coordinator.chosen()) {
		return
	}
	if r.await(wait{waitPair, shard.ID, target.Replica}) < overloadMillis { // rule: PairWaits
		return
	}
	r.transfer(mover, GoalLoad, target)
}

// successorOn returns a group's member on a node, if that may lead.
func (r *round) successorOn(g *group, h *host) *seat {
	at := slices.IndexFunc(g.members, func(s seat) bool { return s.host == h })
	if at < 0 || !r.mayLead(g, &g.members[at]) {
		return nil
	}
	return &g.members[at]
}
