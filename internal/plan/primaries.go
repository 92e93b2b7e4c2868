package plan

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
	if !g.stable() || p.now-p.nodes[source.ID].calmAt < overloadMillis || p.now < p.pinnedUntil[g.ID] || p.isPaired(g) {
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

// transferTarget returns the up-to-date backup on the node with the least weight, or nil.
func (r *round) transferTarget(g *group) (target *seat) {
	for i := range g.members {
		s := &g.members[i]
		if s.host != g.primary && s.healthy && s.host.accepts() && (target == nil || s.host.weight < target.host.weight) {
			target = s
		}
	}
	return target
}

func (r *round) transfer(g *group, goal Goal, target *seat) {
	g.primary.weight -= g.weight()
	target.host.weight += g.weight()
	r.plan.Orders = append(r.plan.Orders, Order{Node: g.primary.ID, Group: g.ID, TransferTo: target.Replica})
	r.progress(g, goal, Running, "transfer the primary from "+g.primary.Address+" to "+target.host.Address, g.members)
}
