package plan

import (
	"math"
	"slices"

	"github.com/viewline/viewline/internal/parts/roster"
)

// A node receives one replica at a time, or several that have at most copyBytesMax together. Each counts as at least
// copyBytesMin.
const copyBytesMin, copyBytesMax = 4 << 20, 64 << 20

func (g *group) copyBytes() uint64 { return max(g.report.totalBytes(), copyBytesMin) }

// busy reports whether a new replica of a group must wait for other copies to the node.
func (h *host) busy(g *group) bool {
	return h.copyBytes > 0 && h.copyBytes+g.copyBytes() > copyBytesMax
}

// mustQueue reports whether a change waits for other copies. One that has a learner already does not: that keeps its
// own node busy, so two groups could wait for each other.
func (g *group) mustQueue(next []seat) bool {
	return slices.ContainsFunc(next, func(s seat) bool { return s.Replica == 0 && s.host.busy(g) }) &&
		!slices.ContainsFunc(next, func(s seat) bool { return s.Replica != 0 && !g.report.has(s.Replica) })
}

// option is a way to add a replica to a membership, or to exchange a member for it.
type option struct {
	joining *seat
	// leaving is the member at index at, or nil.
	leaving *seat
	at      int
	// crowding is the change in the number of pairs of members that share a zone. A group with the fewest pairs has no
	// majority in one zone, if that is possible.
	crowding int
}

func (o option) apply(members []seat) []seat {
	if o.leaving == nil {
		return append(slices.Clone(members), *o.joining)
	}
	return slices.Replace(slices.Clone(members), o.at, o.at+1, *o.joining)
}

// cost orders options, the best first: use the best kind of seat, spread the zones, start a repair at once, remove an
// unhealthy member, even out the nodes, start at once, and keep the primary. Only a repair takes a fuller node to avoid
// a wait, because balancing then copies another replica.
func (o option) cost(g *group, now uint64) [7]int {
	waits := o.joining.Replica == 0 && o.joining.host.busy(g)
	var leaving seat
	imbalance := o.joining.host.cost(g)
	if o.leaving != nil {
		leaving, imbalance = *o.leaving, imbalance-o.leaving.host.cost(g)
	}
	return [7]int{
		o.joining.preference(g, now), o.crowding, rank(waits && leaving.lost), rank(leaving.healthy), imbalance,
		rank(waits), rank(leaving.host == g.primary),
	}
}

// preference prefers a learner to a new replica, and both to anything that has stalled or is damaged. Stalled learners
// take turns, in a pseudorandom order, so that one that has only been slow is not kept waiting by one that cannot
// succeed. A learner on a draining node would have to move again, whereas a new replica lets it be deleted.
func (s *seat) preference(g *group, now uint64) int {
	switch {
	case s.stalled && !s.running:
		return math.MaxInt
	case s.stalled:
		return 4 + int((uint64(s.Replica)*(now/turnMillis+1)*0x9e3779b97f4a7c15)>>48)
	case s.host.Draining:
		return 3
	case s.Replica != 0: // a later one may have replaced one that stalled in an earlier term
		return -int(s.Replica)
	default:
		return 1 + rank(s.host.stalled || s.host.report.replicaOf(g.ID).Damaged)
	}
}

// rank sorts false before true.
func rank(set bool) int {
	if set {
		return 1
	}
	return 0
}

// best returns the acceptable option with the lowest cost.
func (r *round) best(g *group, members []seat, acceptable func(option) bool) (best option, found bool) {
	var lowest [7]int
	candidates := r.candidates(g)
	for i := range candidates {
		for at := -1; at < len(members); at++ {
			o := option{joining: &candidates[i], at: at, crowding: neighbors(members, at, candidates[i].host.Zone)}
			if at >= 0 {
				o.leaving = &members[at]
				o.crowding -= neighbors(members, at, o.leaving.host.Zone)
			}
			if !acceptable(o) {
				continue
			}
			if cost := o.cost(g, r.planner.now); (!found || slices.Compare(cost[:], lowest[:]) < 0) &&
				r.distinct(o.apply(members)) {
				best, lowest, found = o, cost, true
			}
		}
	}
	return best, found
}

// candidates returns the learners of a group, and the nodes that can take a new replica of it.
func (r *round) candidates(g *group) []seat {
	candidates := append(make([]seat, 0, len(g.learners)+len(r.hosts)), g.learners...)
	for _, h := range r.hosts {
		if h.accepts() && h.report.supports(g.ID, g.report.Format) && r.fits(g, h) && h.isVacant(g) {
			candidates = append(candidates, seat{host: h})
		}
	}
	return candidates
}

// isVacant reports whether a node neither has nor is about to create a replica of a group, other than a damaged member
// or learner. A second damaged learner is not replaced, because the node may damage all of them.
func (h *host) isVacant(g *group) bool {
	own := h.report.replicaOf(g.ID)
	damaged := own.Damaged && (g.report.has(own.Replica) || own.Replica > g.report.LargestReplica &&
		!slices.ContainsFunc(g.assignments, func(a roster.Assignment) bool {
			return a.Node == h.ID && a.Replica > g.report.LargestReplica && a.Replica < own.Replica
		}))
	return (!own.Present || damaged) && !slices.ContainsFunc(g.assignments, func(a roster.Assignment) bool {
		return a.Node == h.ID && !h.report.lacks(a) && !(damaged && a.Replica == own.Replica)
	})
}

// distinct reports whether the seats have different nodes and addresses. A learner can share either with a lost member.
func (r *round) distinct(seats []seat) bool {
	for i := range seats {
		for j := range i {
			if seats[i].host == seats[j].host || seats[i].address() == seats[j].address() { // rule: OneReplicaPerNode
				return false
			}
		}
	}
	return true
}

// neighbors returns the number of seats in a zone, other than the one at index except.
func neighbors(seats []seat, except int, zone string) (count int) {
	for at := range seats {
		if at != except && seats[at].host.Zone == zone {
			count++
		}
	}
	return count
}
