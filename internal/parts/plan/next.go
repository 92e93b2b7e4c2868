package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/roster"
)

// Plan is what should happen next.
type Plan struct {
	// Change is for the coordinator's log, and Orders are for the primaries of groups.
	Change roster.Change
	Orders []Order
	// Steps describe both, and what is queued or blocked, in order of priority.
	Steps []Step
	// Moves are the former addresses of nodes that the map still has.
	Moves []Move
	// readiness has an entry for each node that is up: what it must take over, or "".
	readiness map[roster.NodeID]string
}

// unready returns why a node is not ready, or "".
func (p *Plan) unready(node roster.NodeID) string {
	if reason, up := p.readiness[node]; up {
		return reason
	}
	return "the planner has not seen this node yet"
}

// Order tells the primary of a group to change the members or, if TransferTo is set, to transfer its role.
type Order struct {
	Node  roster.NodeID
	Group uint32
	// Epoch is the epoch that Members begin.
	Epoch      uint64
	Members    []Member
	TransferTo uint32
	Transfer   Transfer
}

// Transfer describes the transfer of a primary for the log. It is equal each time that the order is repeated.
type Transfer struct {
	Goal     Goal
	From, To string
	View     uint64
}

// Move says that the node which a group knows by one address has another.
type Move struct{ From, To string }

// Goal is the purpose of a step.
type Goal string

// The goals, in order of priority.
const (
	GoalDelete  Goal = "delete"
	GoalFound   Goal = "found"
	GoalAddress Goal = "address"
	GoalShrink  Goal = "shrink"
	GoalRepair  Goal = "repair"
	GoalGrow    Goal = "grow"
	GoalDrain   Goal = "drain"
	GoalMove    Goal = "move"
	GoalZones   Goal = "zones"
	GoalBalance Goal = "balance"
	GoalLoad    Goal = "load"
)

// StepState is the progress of a step.
type StepState uint8

// The values of StepState.
const (
	Running StepState = iota + 1
	// Queued steps wait for running ones.
	Queued
	// Blocked steps wait for a node or an operator.
	Blocked
)

// Step describes the work on one group, for operators.
type Step struct {
	Group  uint32
	Goal   Goal
	State  StepState
	Detail string
}

// Count returns the number of steps in a state.
func (p *Plan) Count(state StepState) (count int) {
	for _, step := range p.Steps {
		if step.State == state {
			count++
		}
	}
	return count
}

// Next returns the plan for a cluster. It changes nothing.
func (p *Planner) Next(c Cluster) *Plan { return p.survey(c).next() }

func (r *round) next() *Plan {
	mode := r.Roster.Policy.Mode
	if r.Roster.Version == 0 {
		return &r.plan
	}
	r.zones, r.inherited = r.countZones(), isInherited(r.Roster)
	r.findMoves()
	r.recordDeaths()
	r.endFormation()
	var known []*group
	for _, g := range r.groups {
		if mode >= roster.Repair {
			r.cleanUp(g)
		}
		if r.inspect(g) {
			known = append(known, g)
		}
	}
	// The coordinator comes first, and then the groups that are closest to losing their majority.
	slices.SortStableFunc(known, func(a, b *group) int {
		return cmp.Or(cmp.Compare(min(a.ID, 1), min(b.ID, 1)), cmp.Compare(a.spare(nil), b.spare(nil)))
	})
	for _, phase := range []struct {
		mode roster.Mode
		plan func(*group)
	}{
		{roster.Off, r.readdress},
		{roster.Repair, r.shrink},
		{roster.Repair, r.repair},
		{roster.Repair, r.grow},
		{roster.Repair, r.drain},
		{roster.Repair, r.finish},
		{roster.Off, r.explain},
		{roster.On, r.spreadZones},
		{roster.On, r.balanceFullest},
		{roster.On, r.balanceRest},
		{roster.On, r.pair},
		{roster.On, r.relieve},
	} {
		for _, g := range known {
			if mode >= phase.mode && !g.planned {
				phase.plan(g)
			}
		}
	}
	if mode >= roster.Repair {
		r.removeDisplaced()
	}
	r.findUnready()
	return &r.plan
}

func (r *round) step(g *group, goal Goal, state StepState, format string, arguments ...any) {
	g.planned = g.planned || state != Blocked
	r.plan.Steps = append(r.plan.Steps, Step{Group: g.ID, Goal: goal, State: state, Detail: fmt.Sprintf(format, arguments...)})
}

// inspect reports whether the members of a group can be changed. It founds a new shard.
func (r *round) inspect(g *group) bool {
	switch {
	case g.Removed:
	case r.Map.Group(g.ID) == nil:
		r.found(g)
	case len(g.assignments) == 0:
		r.step(g, GoalRepair, Blocked, "none of its replicas is on a node that runs with viewline start --join")
	case g.report == nil:
		r.explainNoPrimary(g)
	case g.unassigned != 0:
		r.step(g, GoalRepair, Blocked, "replica %d is not on a node that runs with viewline start --join", g.unassigned)
	default:
		return true
	}
	return false
}

// found assigns the only initial member of a new shard. That adds the shard to the map, so it happens once.
func (r *round) found(g *group) {
	var best *host
	cost := func(h *host) []int { return []int{rank(h.stalled), h.cost(g)} }
	for _, h := range r.hosts {
		if h.accepts() && !h.report.full() && (best == nil || slices.Compare(cost(h), cost(best)) < 0) {
			best = h
		}
	}
	switch {
	case r.Roster.Policy.Mode == roster.Off:
		r.step(g, GoalFound, Blocked, planOff)
	case best == nil:
		r.step(g, GoalFound, Blocked, "no node is up, not draining and has disk space: "+addNode)
	default:
		best.count(g, 1)
		r.plan.Change.Assign = append(r.plan.Change.Assign, roster.Assignment{Group: g.ID, Replica: 1, Incarnation: 1, Node: best.ID})
		r.step(g, GoalFound, Running, "create the first replica on %s", best.Address)
	}
}

// cleanUp retires the assignments that the group can never need again, and drops those that are deleted.
func (r *round) cleanUp(g *group) {
	for _, a := range g.assignments {
		switch h := r.host(a.Node); {
		case a.Retired && (h.Removed || h.report.lacks(a)):
			r.plan.Change.Drop = append(r.plan.Change.Drop, a)
		case a.Retired:
			r.awaitDeletion(a)
		case g.report == nil || g.report.has(a.Replica):
		case a.Replica > g.report.LargestReplica: // an order that is still in flight could add it. rule: RetireSpentID
		case !g.report.Settled: // rule: RetireSettled
		case !r.lost(a) && g.awaitedReplacement(a) != nil: // rule: RetireReplaced
			r.explainKept(g, a)
		default:
			r.plan.Change.Retire = append(r.plan.Change.Retire, a)
			r.awaitDeletion(a)
		}
	}
}

// awaitDeletion adds a step that does not keep its group from having another.
func (r *round) awaitDeletion(a roster.Assignment) {
	h := r.host(a.Node)
	if h.health != Up {
		return
	}
	step := Step{Group: a.Group, Goal: GoalDelete, State: Running}
	step.Detail = fmt.Sprintf("delete replica %d on %s", a.Replica, h.Address)
	if r.await(wait{waitDeletion, a.Group, a.Replica}) >= stallMillis {
		step.State = Blocked
		step.Detail += fmt.Sprintf(": %s; repair the node's disk, or run viewline nodes remove %s",
			cmp.Or(h.report.Problem, "the node has not done so"), h.Address)
	}
	r.plan.Steps = append(r.plan.Steps, step)
}

// findUnready records what each node must take over before it is ready: the replicas of repairs and growth that it is
// about to get, and the lost members at its address.
func (r *round) findUnready() {
	predecessors := map[string]string{}
	for _, g := range r.groups {
		for _, a := range g.assignments {
			member := !a.Retired && (g.report == nil || g.report.has(a.Replica))
			if member && r.lost(a) && r.Roster.Policy.Mode >= roster.Repair {
				predecessors[r.host(a.Node).Address] = "the lost replica of " + groupname.Phrase(g.ID) +
					" is not replaced yet"
			}
		}
	}
	forming := ""
	if r.Roster.Policy.Expect > 0 {
		forming = "the cluster is still forming"
	}
	r.plan.readiness = map[roster.NodeID]string{}
	for _, h := range r.hosts {
		if h.health == Up {
			r.plan.readiness[h.ID] = cmp.Or(forming, h.unready, predecessors[h.Address])
		}
	}
}

// removeDisplaced removes the nodes that have lost their address, once no group needs them.
func (r *round) removeDisplaced() {
	for _, h := range r.hosts {
		if h.Displaced && !h.Removed && !slices.ContainsFunc(r.Roster.Assignments, func(a roster.Assignment) bool { return a.Node == h.ID && !a.Retired }) {
			removed := h.Node
			removed.Removed = true
			r.plan.Change.Nodes = append(r.plan.Change.Nodes, removed)
		}
	}
}

// recordDeaths logs which nodes are dead.
func (r *round) recordDeaths() {
	for _, h := range r.hosts {
		if node := h.Node; h.HasAddress() && h.Dead != (h.health == Dead) {
			node.Dead = !node.Dead
			r.plan.Change.Nodes = append(r.plan.Change.Nodes, node)
		}
	}
}

// endFormation opens a new cluster to clients once the expected nodes have joined and all groups are complete.
func (r *round) endFormation() {
	policy := r.Roster.Policy
	if policy.Expect == 0 || r.countHosts((*host).accepts) < int(policy.Expect) || slices.ContainsFunc(r.groups, func(g *group) bool { return !r.complete(g) }) {
		return
	}
	policy.Expect = 0
	r.plan.Change.Policy = &policy
}

// findMoves lists the members' addresses in the map that their nodes have left, and that no other node has taken.
func (r *round) findMoves() {
	for _, g := range r.groups {
		known := r.Map.Group(g.ID)
		if known == nil {
			continue
		}
		for _, a := range g.assignments {
			member, found := known.Member(a.Replica)
			h := r.host(a.Node)
			move := Move{From: member.Address, To: h.Address}
			if !found || !h.HasAddress() || move.From == move.To || slices.Contains(r.plan.Moves, move) {
				continue
			}
			if _, taken := r.Roster.NodeAt(move.From); !taken {
				r.plan.Moves = append(r.plan.Moves, move)
			}
		}
	}
}

// readdress gives the members the current addresses of their nodes.
func (r *round) readdress(g *group) {
	if slices.ContainsFunc(g.members, func(s seat) bool { return s.address() != s.Address }) && r.distinct(g.members) {
		r.change(g, GoalAddress, g.members)
	}
}

// shrink removes members after the operator has lowered the size. A failure never makes a group smaller.
func (r *round) shrink(g *group) {
	size := max(int(r.Roster.Policy.Replicas), int(g.report.MembersMin))
	if len(g.members) <= size {
		return
	}
	next := slices.Clone(g.members)
	for len(next) > size {
		cost := func(at int) []int {
			s := next[at]
			return []int{
				rank(s.healthy), rank(!s.host.Draining), -neighbors(next, at, s.host.Zone), -s.host.cost(g),
				rank(s.host == g.primary),
			}
		}
		worst := 0
		for at := range next {
			if slices.Compare(cost(at), cost(worst)) < 0 {
				worst = at
			}
		}
		next = slices.Delete(next, worst, worst+1)
	}
	if slices.ContainsFunc(next, func(s seat) bool { return !s.healthy }) { // rule: ShrinkToHealthy
		r.step(g, GoalShrink, Blocked, "fewer than %d members are healthy; viewline status says why", size)
		return
	}
	if r.distinct(next) {
		r.change(g, GoalShrink, next)
	}
}

// repair replaces a member that is lost.
func (r *round) repair(g *group) {
	at := slices.IndexFunc(g.members, func(s seat) bool { return s.lost })
	if at >= 0 && !r.replace(g, GoalRepair, func(o option) bool { return o.leaving.lost }) {
		s, alternative := &g.members[at], ""
		if s.host.health == Up && s.host.report.replicaOf(g.ID).Present {
			alternative = "; or " + s.remedy(g)
		}
		r.step(g, GoalRepair, Blocked, "%s, and %s%s", s.problem(g), r.noTarget(g), alternative)
	}
}

const (
	addNode = "start another node with viewline start --join"
	planOff = "the plan is off: run viewline plan on"
)

// grow takes a group to the next odd size in one change.
func (r *round) grow(g *group) {
	size := len(g.members) + 1 + len(g.members)%2
	if r.grown(g) || slices.ContainsFunc(g.members, func(s seat) bool { return s.lost }) {
		return
	}
	next := slices.Clone(g.members)
	for len(next) < size {
		best, found := r.best(g, next, func(o option) bool { return o.leaving == nil })
		if !found {
			r.step(g, GoalGrow, Blocked, "%d replicas need %d nodes that are up, not draining and have memory and disk space%s",
				size, size, r.askForNode(g))
			return
		}
		next = best.apply(next)
	}
	r.change(g, GoalGrow, next)
}

// drain moves the primary, and then the replicas, off draining nodes. The coordinator's replica moves last.
func (r *round) drain(g *group) {
	at := slices.IndexFunc(g.members, func(s seat) bool { return s.host.Draining })
	if at < 0 {
		return
	}
	if target := r.transferTarget(g); g.primary.Draining && target != nil {
		r.transfer(g, GoalDrain, target)
		return
	}
	movable := func(h *host) bool {
		return h.Draining && (g.ID != coordinatorGroup || !slices.ContainsFunc(r.groups, func(other *group) bool {
			return other != g && slices.ContainsFunc(other.members, func(s seat) bool { return s.host == h })
		}))
	}
	var sources []*host
	for _, s := range g.members {
		if movable(s.host) {
			sources = append(sources, s.host)
		}
	}
	if leaving := g.members[at]; len(sources) == 0 {
		r.step(g, GoalDrain, Queued, "replica %d on %s moves after the shards", leaving.Replica, leaving.Address)
	} else if !r.replace(g, GoalDrain, func(o option) bool { return slices.Contains(sources, o.leaving.host) }) {
		r.step(g, GoalDrain, Blocked, "replica %d must leave %s, and %s", leaving.Replica, leaving.Address, r.noTarget(g))
	}
}

// finish makes a learner a member even if its purpose has vanished, because only a change of members proves that some
// replica can be deleted. Its best option never crowds a zone more than before. A group that must still grow keeps the
// learner for that, unless the learner's node is draining.
func (r *round) finish(g *group) {
	if g.awaited {
		r.step(g, GoalMove, Queued,
			"a new replica is on a node that is not up; it waits until that is up, dead or removed")
	} else if len(g.learners) > 0 {
		r.replace(g, GoalMove, func(o option) bool { return o.joining.Replica != 0 && (r.grown(g) || o.joining.host.Draining) })
	}
}

// grown reports whether a group has its full size. Until then it stays where it is: spreading the only replicas of several
// groups would make the cluster depend on more nodes.
func (r *round) grown(g *group) bool { return len(g.members) >= int(r.Roster.Policy.Replicas) }

// spreadZones moves a replica to a zone in which the group has fewer.
func (r *round) spreadZones(g *group) {
	crowded := slices.ContainsFunc(g.members, func(s seat) bool { return neighbors(g.members, -1, s.host.Zone) > 1 })
	if !crowded || r.zones < 2 || !g.stable() || !r.grown(g) || r.replace(g, GoalZones, func(o option) bool { return o.crowding < 0 && !o.joining.host.stalled }) {
		return
	}
	for at, s := range g.members {
		if count := 1 + neighbors(g.members, at, s.host.Zone); count > 1 && count > len(g.members)/2 && r.zones >= 3 {
			r.step(g, GoalZones, Blocked,
				"%d of its %d replicas are in zone %s, and no node elsewhere can take one: %s",
				count, len(g.members), s.host.Zone, addNode)
			return
		}
	}
}

// countZones counts the zones of the nodes that stay, up to three.
func (r *round) countZones() int {
	var zones []string
	for _, h := range r.hosts {
		if h.HasAddress() && !h.Draining && len(zones) < 3 && !slices.Contains(zones, h.Zone) {
			zones = append(zones, h.Zone)
		}
	}
	return len(zones)
}

// replace plans the best acceptable exchange of one member, and reports whether there is one.
func (r *round) replace(g *group, goal Goal, acceptable func(option) bool) bool {
	best, found := r.best(g, g.members, func(o option) bool { return o.leaving != nil && acceptable(o) })
	if found {
		r.change(g, goal, best.apply(g.members))
	}
	return found
}

// change plans the next step towards a membership: it assigns the new replicas, or orders the change once they run.
func (r *round) change(g *group, goal Goal, next []seat) {
	state, ready := Running, true
	if g.mustQueue(next) {
		state = Queued
	}
	var parts []string
	id := max(g.LastReplica, g.report.LargestReplica)
	for _, s := range next {
		switch {
		case g.report.has(s.Replica) && s.address() != s.Address:
			parts = append(parts, fmt.Sprintf("change the address of replica %d to %s", s.Replica, s.address()))
		case g.report.has(s.Replica):
		default:
			parts, ready = append(parts, "add a replica on "+s.host.Address), ready && s.running
		}
		if (goal == GoalRepair || goal == GoalGrow) && !g.report.has(s.Replica) {
			s.host.unready = "this node has yet to receive its replica of " + groupname.Phrase(g.ID)
		}
		if s.Replica != 0 {
			continue
		}
		s.host.pendingBytes += g.report.diskBytes()
		s.host.add(g)
		if state == Running {
			id++
			s.host.copyBytes += g.copyBytes()
			a := roster.Assignment{Group: g.ID, Replica: id, Incarnation: incarnationOn(s.host.ID), Node: s.host.ID}
			r.plan.Change.Assign = append(r.plan.Change.Assign, a)
		}
	}
	for _, s := range g.members {
		if !slices.ContainsFunc(next, func(stays seat) bool { return stays.Replica == s.Replica }) {
			s.host.count(g, -1)
			parts = append(parts, fmt.Sprintf("remove replica %d on %s", s.Replica, s.Address))
		}
	}
	r.progress(g, goal, state, strings.Join(parts, ", "), next)
	if ready {
		r.order(g, next)
	}
}

// progress adds the step of a change or a transfer, which is blocked once it has stalled. next are the members after
// it.
func (r *round) progress(g *group, goal Goal, state StepState, detail string, next []seat) {
	joins, obstructed := false, slices.ContainsFunc(next, g.obstructs)
	for i := range next {
		s := &next[i]
		if g.report.has(s.Replica) || obstructed && !g.obstructs(*s) { // it only waits for another learner
			continue
		}
		joins = true
		if s.Replica != 0 {
			r.awaitLearner(g, s)
		}
		if s.stalled {
			state, detail = Blocked, fmt.Sprintf("%s: %s; %s", detail, s.problem(g), s.remedy(g))
		}
	}
	if !joins && r.await(wait{kind: waitOrder, group: g.ID}) >= stallMillis {
		obstacle := cmp.Or(g.report.Obstacle, "the primary has not carried it out")
		state, detail = Blocked, fmt.Sprintf("%s: %s; viewline status shows the members", detail, obstacle)
	}
	r.step(g, goal, state, "%s", detail)
	g.planned = true
}

func (r *round) order(g *group, next []seat) {
	order := Order{Node: g.primary.ID, Group: g.ID}
	order.Epoch = g.report.Epoch + 1 // rule: OrderNamesEpoch
	for _, s := range next {
		order.Members = append(order.Members, Member{Replica: s.Replica, Incarnation: s.Incarnation, Address: s.address()})
	}
	slices.SortFunc(order.Members, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
	r.plan.Orders = append(r.plan.Orders, order)
}
