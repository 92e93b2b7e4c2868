package plan

import (
	"cmp"
	"slices"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/roster"
)

const coordinatorGroup = 0

// Cluster is the replicated state that the planner reads.
type Cluster struct {
	Roster *roster.Roster
	Map    *state.Map
}

// round is the working state of one plan: the roster joined with the reports.
type round struct {
	planner *Planner
	Cluster
	hosts  []*host  // ascending by id
	groups []*group // ascending by id
	zones  int      // see countZones
	plan   Plan
	waits  []waitRate // see Planner.waited

	inherited bool // see isInherited
	// miscounted is set while a group's report is briefly missing. A replica that it is moving counts on both nodes.
	miscounted bool
	// unsettled is set while some group is changing. The reports may then lack an operator's transfer.
	unsettled bool
}

// host is a node, with totals that include the steps planned so far.
type host struct {
	roster.Node
	health Health
	report *Report // nil if there is none
	// replicas and bytes count the replicas that are or may become members. copyBytes counts the learners among them,
	// and pendingBytes also those that are queued.
	replicas                       int
	bytes, copyBytes, pendingBytes uint64
	// claims estimates what those replicas keep free on its disk.
	claims diskspace.Claims
	// coordinators counts those of replicas that belong to the coordinator.
	coordinators int
	// leftovers counts its former members that are still needed, or that it is about to delete.
	leftovers int
	// copies counts the replicas whose data a group may need, and that have not failed.
	copies int
	// cutOff is set if it is suspect, but its groups hear it.
	cutOff bool
	// stalled is set if one of its learners is.
	stalled bool
	// unready is what it must take over, or "".
	unready string
	// primaries, load and weight count the groups whose primary it has.
	primaries    int
	load, weight uint64
}

// accepts reports whether the node may get new replicas and primaries.
func (h *host) accepts() bool { return h.health == Up && !h.Draining }

// sickness says what is wrong with the disk or the network of a node that runs, or returns "". It follows the
// node's name.
func (h *host) sickness() string {
	var found health.Sicknesses
	switch {
	case h.cutOff:
		return "cannot reach the coordinator, although the primaries of its groups hear it"
	case h.health == Up:
		for _, replica := range h.report.Replicas {
			found.Add(replica.Cause, replica.Problem)
		}
	}
	return found.String()
}

// group is a group, with the latest report of its primary.
type group struct {
	roster.Group
	assignments []roster.Assignment
	// report and primary are nil if no node that is up has reported as its primary. It then has no members or learners.
	report  *GroupReport
	primary *host
	members []seat
	// learners may become members now. awaited is set if another learner is on a node that is neither up nor dead.
	learners []seat
	awaited  bool
	// unassigned is a member that has no assignment, or 0.
	unassigned uint32
	// planned is set once the group has a step that keeps it from having another.
	planned bool
}

// seat is a member, a learner or, if Replica is 0, a node that could get a new replica.
type seat struct {
	Member
	host *host
	// lost is set if the replica must be replaced, running if its node is up and runs it, and healthy if it also is a
	// member that is current and reports no problem.
	lost, running, healthy bool
	// stalled is set for a learner that has failed, or has not become a member in time.
	stalled bool
}

// address returns the address that the replica should have in the next epoch.
func (s *seat) address() string {
	if s.host.health == Up && !s.lost {
		return s.host.Address
	}
	return s.Address
}

func (p *Planner) survey(c Cluster) *round {
	r := &round{planner: p, Cluster: c, plan: Plan{Change: roster.Change{Seen: c.Roster.Version}}}
	for _, node := range c.Roster.Nodes {
		h := &host{Node: node, health: p.health(node, c.Roster.Policy)}
		if o := p.nodes[node.ID]; o != nil {
			h.report, h.cutOff = o.report, h.health == Suspect && p.isCutOff(node.ID)
		}
		r.hosts = append(r.hosts, h)
	}
	for _, g := range c.Roster.Groups {
		r.groups = append(r.groups, &group{Group: g, assignments: c.Roster.AssignmentsOf(g.ID)})
	}
	for _, shard := range append([]state.Group{c.Map.Coordinator}, c.Map.Shards...) {
		if _, known := c.Roster.Group(shard.ID); !known {
			r.groups = append(r.groups, &group{Group: roster.Group{ID: shard.ID}})
		}
	}
	slices.SortFunc(r.groups, func(a, b *group) int { return cmp.Compare(a.ID, b.ID) })
	for _, g := range r.groups {
		r.findPrimary(g)
		r.findSeats(g)
		r.unsettled = r.unsettled || (c.Map.Group(g.ID) != nil && r.changing(g))
	}
	return r
}

// host returns a node of the roster.
func (r *round) host(id roster.NodeID) *host {
	at, _ := slices.BinarySearchFunc(r.hosts, id, func(h *host, id roster.NodeID) int { return cmp.Compare(h.ID, id) })
	return r.hosts[at]
}

// findPrimary selects the report with the latest epoch and view, unless the map has a later epoch.
func (r *round) findPrimary(g *group) {
	known := r.Map.Group(g.ID)
	for _, a := range g.assignments {
		h := r.host(a.Node)
		replica := h.report.replicaOf(g.ID)
		report := replica.Report
		if known == nil || h.health != Up || a.Retired || replica.Replica != a.Replica || report == nil || report.Epoch < known.Epoch || !report.has(a.Replica) {
			continue
		}
		if g.report == nil || cmp.Or(cmp.Compare(report.Epoch, g.report.Epoch), cmp.Compare(report.View, g.report.View)) > 0 {
			g.report, g.primary = report, h
		}
	}
	if g.report != nil {
		g.primary.primaries++
		g.primary.load += g.report.Load
		g.primary.weight += g.weight()
	}
}

// findSeats classifies the assignments of a group, and adds them to the totals of their nodes.
func (r *round) findSeats(g *group) {
	if g.report == nil {
		r.countUnreported(g)
		return
	}
	for _, member := range g.report.Members {
		a, assigned := r.Roster.Assignment(g.ID, member.Replica)
		if !assigned || a.Incarnation != member.Incarnation {
			g.unassigned = member.Replica
			continue
		}
		s := r.memberSeat(a, member)
		g.members = append(g.members, s)
		if s.lost && !s.running && s.host.health == Up {
			s.host.count(g, 1) // its memory is free for a replacement
		} else {
			s.host.add(g)
		}
	}
	for _, a := range g.assignments {
		switch h := r.host(a.Node); {
		case r.lost(a) || g.report.has(a.Replica):
		case a.Retired || a.Replica <= g.report.LargestReplica:
			needed := !a.Retired && (!g.report.Settled || g.awaitedReplacement(a) != nil)
			h.copies += rank(needed && h.report.runs(a))
			h.leftovers += rank(needed || r.deletes(h))
		case h.health != Up:
			h.add(g)
			g.awaited = true
		default:
			g.addLearner(r.learnerSeat(g, a))
		}
	}
}

// addLearner abandons a stalled learner on a draining node: no step uses it, and the drain does not wait for it. It
// cannot be retired until the group has spent its id, so it is used again if the drain is cancelled.
func (g *group) addLearner(s seat) {
	if !s.stalled || !s.host.Draining {
		s.host.add(g)
		g.learners = append(g.learners, s)
	}
}

// deletes reports whether a node is expected to delete its former members soon.
func (r *round) deletes(h *host) bool { return h.health <= Up && r.Roster.Policy.Mode != roster.Off }

// countUnreported counts the replicas of a group without a report. Its learners still limit the copies to their nodes:
// otherwise an overload, which delays reports, would start even more.
func (r *round) countUnreported(g *group) {
	r.miscounted = r.miscounted || r.settling(g)
	var largest uint32
	if known := r.Map.Group(g.ID); known != nil {
		largest = known.Members[len(known.Members)-1].Replica
	}
	for _, a := range g.assignments {
		h := r.host(a.Node)
		if a.Retired {
			h.leftovers += rank(r.deletes(h) && !r.lost(a))
			continue
		}
		h.count(g, 1)
		h.copies += rank(h.report.runs(a))
		if a.Replica > largest && !r.lost(a) {
			h.copyBytes += copyBytesMin
		}
		r.pause(wait{waitMember, g.ID, a.Replica})
		r.pause(wait{waitLearner, g.ID, a.Replica})
	}
}

func (r *round) memberSeat(a roster.Assignment, member Member) seat {
	h := r.host(a.Node)
	own := h.report.replicaOf(a.Group)
	s := seat{Member: member, host: h, running: h.health == Up && h.report.runs(a)}
	s.lost = r.lost(a) || own.Replica == a.Replica && own.Damaged
	s.healthy = s.running && member.Heard && member.Current
	if own.Problem != "" { // rule: OwnProblemCounts
		s.healthy = false
	}
	h.copies += rank(h.report.runs(a))
	if s.healthy || s.lost {
		return s
	}
	if h.health != Up { // a supervisor may keep restarting a node whose replica has failed
		r.pause(wait{waitMember, a.Group, a.Replica})
		return s
	}
	waited := r.await(wait{waitMember, a.Group, a.Replica})
	unusable := own.Failed || own.Problem != "" && h.report.full()
	if unusable && waited >= r.Roster.Policy.DeadAfterMillis { // rule: FailedIsLost
		s.lost = r.planner.unixMillis >= h.HeldUntilMillis
	}
	return s
}

func (r *round) learnerSeat(g *group, a roster.Assignment) seat {
	h := r.host(a.Node)
	s := seat{Member: Member{Replica: a.Replica, Incarnation: a.Incarnation}, host: h, running: h.report.runs(a)}
	failed, waited := h.report.fails(a), r.pause(wait{waitLearner, g.ID, a.Replica})
	if failed || h.report.full() || waited >= stallMillis { // rule: LearnerStalls
		s.stalled, h.stalled = true, true
	}
	if !failed {
		h.copyBytes += g.copyBytes()
		h.pendingBytes += g.report.diskBytes()
	}
	return s
}

// awaitedReplacement returns a member that may have replaced a former one and is not healthy yet, or nil. A lost member
// is not awaited, because its repair may need the former member's node.
func (g *group) awaitedReplacement(former roster.Assignment) *seat {
	for i := range g.members {
		if s := &g.members[i]; s.Replica > former.Replica && !s.healthy && !s.lost {
			return s
		}
	}
	return nil
}

// lost reports whether a replica is on a dead node, or its directory is missing.
func (r *round) lost(a roster.Assignment) bool {
	h := r.host(a.Node)
	return h.health == Dead || h.report.lacks(a)
}

// isEmpty reports whether a group is a shard without slots.
func (r *round) isEmpty(g *group) bool {
	return g.ID != coordinatorGroup && !slices.Contains(r.Map.Slots[:], g.ID)
}

// isLost reports whether a group has no primary, and too many lost or failed members to elect one.
func (r *round) isLost(g *group) bool {
	known := r.Map.Group(g.ID)
	if g.report != nil || known == nil {
		return false
	}
	left := 0
	for _, member := range known.Members {
		a, assigned := r.Roster.Assignment(g.ID, member.Replica)
		left += rank(!assigned || !r.lost(a) && !r.host(a.Node).report.hasStopped(a))
	}
	return left <= len(known.Members)/2
}

// fails reports whether a node's replica has stopped, or cannot be opened.
func (r *Report) fails(a roster.Assignment) bool {
	last := r.replicaOf(a.Group)
	return last.Replica == a.Replica && last.Failed
}

// hasStopped is fails, except for a replica that only waits for its disk.
func (r *Report) hasStopped(a roster.Assignment) bool {
	cause := r.replicaOf(a.Group).Cause
	return r.fails(a) && !cause.IsSickness() && cause != health.DiskFailing
}

func (h *host) add(g *group) {
	h.count(g, 1)
	h.bytes += g.report.DataBytes
	h.claims.CheckpointBytes += g.report.fileBytes()
	h.claims.TableBytes = max(h.claims.TableBytes, g.report.TableBytes)
}

// healthy returns the number of healthy members that are not on the node except, which may be nil.
func (g *group) healthy(except *host) (count int) {
	for _, s := range g.members {
		if s.healthy && s.host != except {
			count++
		}
	}
	return count
}

// spare returns the number of further failures that the group survives. It is negative without a primary.
func (g *group) spare(except *host) int { return g.healthy(except) - (len(g.members)/2 + 1) }

// stable reports whether the group can afford a step that only improves the placement.
func (g *group) stable() bool {
	return g.report != nil && g.report.Settled && g.unassigned == 0 && g.healthy(nil) == len(g.members) && len(g.learners) == 0 && !g.awaited
}

// complete reports whether a group has as many members as the policy and the nodes allow, all of them healthy and in
// the map, where clients and commands look for them.
func (r *round) complete(g *group) bool {
	return g.report != nil && g.report.Settled && g.report.Epoch == r.Map.Group(g.ID).Epoch &&
		g.healthy(nil) == len(g.report.Members) && len(g.members) >= r.possibleSize()
}

// possibleSize returns the largest size of a group that the policy and the nodes allow.
func (r *round) possibleSize() int {
	size := min(int(r.Roster.Policy.Replicas), r.countHosts(func(h *host) bool { return h.HasAddress() && !h.Draining }))
	if size%2 == 0 {
		size--
	}
	return size
}

func (r *round) countHosts(matches func(*host) bool) (count int) {
	for _, h := range r.hosts {
		if matches(h) {
			count++
		}
	}
	return count
}
