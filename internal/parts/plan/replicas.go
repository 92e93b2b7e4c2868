package plan

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/roster"
)

func (h *host) count(g *group, delta int) {
	h.replicas += delta
	if g.ID == coordinatorGroup {
		h.coordinators += delta
	}
}

// competitors counts the replicas against which one of a group is balanced. The coordinator has almost no data, so
// shards ignore it, and it takes the room that they leave.
func (h *host) competitors(g *group) int {
	if g.ID == coordinatorGroup {
		return h.replicas
	}
	return h.replicas - h.coordinators
}

// cost orders the nodes for a replica of a group. The coordinator only breaks ties, also between differences of costs.
func (h *host) cost(g *group) int { return 4*h.competitors(g) + h.coordinators }

// balanceFullest takes a replica only from the fullest node of a zone, because another might have to be refilled.
func (r *round) balanceFullest(g *group) {
	r.balance(g, func(from *host) bool {
		return !slices.ContainsFunc(r.hosts, func(h *host) bool {
			return h.Zone == from.Zone && h.competitors(g) > from.competitors(g) && h.accepts()
		})
	})
}

// balanceRest takes a replica from any node, once it is clear that the fullest ones cannot give any.
func (r *round) balanceRest(g *group) {
	r.balance(g, func(*host) bool { return r.plan.Count(Running) == 0 && !slices.ContainsFunc(r.groups, r.settling) })
}

// settling reports whether a group has just changed, and should soon be stable.
func (r *round) settling(g *group) bool {
	return !g.stable() && r.Map.Group(g.ID) != nil && r.changing(g)
}

// balance moves a replica to a node that has at least two competitors fewer.
func (r *round) balance(g *group, mayGive func(*host) bool) {
	if !g.stable() || !r.grown(g) || r.miscounted {
		return
	}
	gains := func(from, to *host) bool {
		return from.competitors(g) >= to.competitors(g)+2 && (!r.inherited || from.replicas >= to.replicas+2) &&
			to.accepts() && !to.stalled && r.hasRoomToBalance(g, to)
	}
	var sources []*host
	for _, s := range g.members {
		if slices.ContainsFunc(r.hosts, func(to *host) bool { return gains(s.host, to) }) && mayGive(s.host) {
			sources = append(sources, s.host)
		}
	}
	if len(sources) > 0 {
		r.replace(g, GoalBalance, func(o option) bool {
			return o.crowding <= 0 && slices.Contains(sources, o.leaving.host) && gains(o.leaving.host, o.joining.host)
		})
	}
}

// incarnationOn returns the incarnation of a new learner. It differs between nodes, in case a forced coordinator
// assigns an id again. Releases up to 1.1.0 chose one less.
func incarnationOn(node roster.NodeID) uint64 { return 3 + uint64(node>>3) }

// isInherited reports whether all replicas were placed manually, or by a release that counted the coordinator like a
// shard. Balancing then takes only steps that such a release would take too, so that an upgrade alone moves no data.
func isInherited(r *roster.Roster) bool {
	isOwn := func(a roster.Assignment) bool { return a.Incarnation == incarnationOn(a.Node) }
	return !slices.ContainsFunc(r.Assignments, isOwn)
}
