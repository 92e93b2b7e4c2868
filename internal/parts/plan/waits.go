package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/roster"
)

// The planner measures how long it has waited for each thing that should happen by itself. After stallMillis it prefers
// any alternative, and otherwise reports the step as blocked, with the cause and a remedy. It keeps trying meanwhile.
const (
	stallMillis = 30_000
	// A copy gets an extra millisecond for each copyBytesPerMilli of its group's data.
	copyBytesPerMilli = 2 << 10
	// turnMillis is the turn of a stalled learner, if a group has several.
	turnMillis = 5000
	// reportMillis is how long reports may be missing or outdated after a group's primary or members have changed.
	reportMillis = 3000
)

// wait identifies something that the planner waits for.
type wait struct {
	kind           waitKind
	group, replica uint32
}

type waitKind uint8

const (
	waitMember   waitKind = iota // to be healthy, on a node that is up
	waitLearner                  // to become a member
	waitDeletion                 // of a retired replica
	waitOrder                    // that needs no learner
	waitPair                     // for a shard to stay dominant; see pair
)

// waitRate says that a wait continues, and that its clock advances by 1/slowdown of the time. With 0 it stands still.
type waitRate struct {
	wait
	slowdown float64
}

// await continues a wait, and returns its duration so far. A wait ends in the first round that does not continue it.
func (r *round) await(w wait) (millis uint64) { return r.awaitSlowly(w, 1) }

// pause is await, but does not count the time.
func (r *round) pause(w wait) (millis uint64) { return r.awaitSlowly(w, 0) }

func (r *round) awaitSlowly(w wait, slowdown float64) (millis uint64) {
	if millis = r.planner.waited[w]; millis > 0 || slowdown > 0 {
		r.waits = append(r.waits, waitRate{w, slowdown})
	}
	return millis
}

// awaitLearner counts the time in which a step needs a learner. While only the copy is missing, a large one gets
// longer.
func (r *round) awaitLearner(g *group, s *seat) {
	slowdown := 1.0
	if s.running && g.report.Obstacle == "" {
		slowdown += float64(g.report.totalBytes()/copyBytesPerMilli) / stallMillis
	}
	r.awaitSlowly(wait{waitLearner, g.ID, s.Replica}, slowdown)
}

func (r *round) advanceWaits(elapsedMillis uint64) {
	waited := make(map[wait]uint64, len(r.waits))
	for _, w := range r.waits {
		millis := r.planner.waited[w.wait]
		if w.slowdown > 0 {
			millis += max(uint64(float64(elapsedMillis)/w.slowdown), 1)
		}
		waited[w.wait] = max(waited[w.wait], millis)
	}
	r.planner.waited = waited
}

// view is the epoch and view in which a group's primary reports, and the time since which it has. Without a report they
// are 0.
type view struct{ epoch, view, since uint64 }

func (g *group) view() view {
	if g.report == nil {
		return view{}
	}
	return view{epoch: g.report.Epoch + 1, view: g.report.View}
}

// viewSince returns the time at which the primary or the members of a group last changed.
func (r *round) viewSince(g *group) uint64 {
	known, found := r.planner.views[g.ID]
	if current := g.view(); !found || current.epoch != known.epoch || current.view != known.view {
		return r.planner.now
	}
	return known.since
}

func (r *round) noteViews() {
	for _, g := range r.groups {
		if r.Map.Group(g.ID) != nil {
			current := g.view()
			current.since = r.viewSince(g)
			r.planner.views[g.ID] = current
		}
	}
}

// changing reports whether a group has changed so recently that the reports may not show its state.
func (r *round) changing(g *group) bool { return r.planner.now-r.viewSince(g) < reportMillis }

// overdue reports whether an unhealthy member is no longer expected to recover by itself.
func (r *round) overdue(g *group, s *seat) bool {
	return s.host.health > Up || r.planner.waited[wait{waitMember, g.ID, s.Replica}] >= stallMillis
}

// obstructs reports whether a learner is known to hold up the change that adds it.
func (g *group) obstructs(s seat) bool {
	named := s.Replica != 0 && g.report.ObstructingLearner == s.Replica
	return !g.report.has(s.Replica) && (named || !s.running || s.host.report.full())
}

// problem says why a member is not healthy, or why a learner is not a member.
func (s *seat) problem(g *group) string {
	own, name := s.host.report.replicaOf(g.ID), fmt.Sprintf("replica %d on %s", s.Replica, s.host.Address)
	member := g.report.has(s.Replica)
	switch {
	case s.host.Removed:
		return name + " is on a removed node"
	case s.host.cutOff:
		return name + " " + s.host.sickness()
	case s.host.health != Up:
		return fmt.Sprintf("%s is on a node that is %v", name, s.host.health)
	case own.Replica < s.Replica:
		return name + " is not created: " + cmp.Or(s.host.report.Problem, "see the node's log")
	case own.Replica > s.Replica || !own.Present:
		return name + " has lost its directory"
	case own.Failed:
		return name + " " + cmp.Or(own.Problem, "has stopped")
	case s.host.report.full():
		return name + " has a full disk"
	case !member && g.report.Obstacle != "":
		return name + " cannot become a member: " + g.report.Obstacle
	case member && own.Cause == health.PrimaryUnheard:
		return name + " does not hear its primary on " + g.primary.Address
	case member && own.Problem != "":
		return name + " " + own.Problem
	case member && !s.Heard:
		return name + " does not respond to the primary"
	default:
		return name + " is not catching up"
	}
}

const sicknessRemedy = "repair the node's disk or network, and the replica resumes by itself; viewline status shows when"

// remedy says what an operator can do about the problem of a seat.
func (s *seat) remedy(g *group) string {
	own, node := s.host.report.replicaOf(g.ID), s.host.Address
	evict := "run viewline nodes drain " + node
	if !g.report.has(s.Replica) && s.host.copies == 0 { // it has nothing to drain
		evict = "run viewline nodes remove " + node
	}
	switch {
	case s.host.cutOff || s.host.health == Up && own.Cause.IsSickness():
		return sicknessRemedy
	case s.host.health != Up:
		return "start the node or, if its data is lost, run viewline nodes remove " + node
	case own.Cause == health.DiskFailing && !s.host.report.full():
		return sicknessRemedy
	case s.host.report.full():
		return "free disk space, or " + evict
	case own.Cause == health.CheckpointDamaged:
		return health.CheckpointRemedy
	case own.Replica == s.Replica && own.Failed:
		return "run viewline nodes stop " + node + ", repair its disk or delete the replica's directory, and start it"
	default:
		return "check the node's disk, network and --advertise, or " + evict
	}
}

// explain adds a blocked step for a member that has failed, is sick, or has been unhealthy for long although its node
// is up, or that would be replaced if the plan were on.
func (r *round) explain(g *group) {
	for i := range g.members {
		s := &g.members[i]
		switch off := r.Roster.Policy.Mode == roster.Off; {
		case off && s.lost:
			r.step(g, GoalRepair, Blocked, "%s, and %s", s.problem(g), planOff)
			return
		case off && s.host.Draining:
			r.step(g, GoalDrain, Blocked, "replica %d must leave %s, and %s", s.Replica, s.Address, planOff)
			return
		}
		if s.healthy || s.lost || s.host.health != Up && !s.host.cutOff {
			continue
		}
		cause := s.host.report.replicaOf(g.ID).Cause
		if !s.running || cause.IsSickness() || cause == health.PrimaryUnheard || r.overdue(g, s) {
			r.step(g, GoalRepair, Blocked, "%s; %s", s.problem(g), s.remedy(g))
			return
		}
	}
}

// explainNoPrimary adds the step of a group without a report.
func (r *round) explainNoPrimary(g *group) {
	full := slices.IndexFunc(g.assignments, func(a roster.Assignment) bool {
		h := r.host(a.Node)
		return !a.Retired && h.health == Up && h.report.full()
	})
	damaged := slices.ContainsFunc(g.assignments, func(a roster.Assignment) bool {
		h := r.host(a.Node)
		return !a.Retired && h.health == Up && h.report.replicaOf(g.ID).Cause == health.CheckpointDamaged
	})
	switch lost := r.isLost(g); {
	case lost && r.isEmpty(g):
		r.step(g, GoalRepair, Blocked, "it has lost its majority, and has no slots: run viewline shard remove %d, "+
			"which says if transactions still need it", g.ID)
	case lost && r.hasLostData(g):
		r.step(g, GoalRepair, Blocked, "it has lost its majority: start the nodes that viewline status lists, "+
			"or see viewline force and viewline restore")
	case r.changing(g) && !lost:
		r.step(g, GoalRepair, Queued, "waiting for the report of its primary")
	case full >= 0:
		r.step(g, GoalRepair, Blocked, "no primary has reported, and %s has a full disk: free disk space; "+
			"viewline status shows the other members", r.host(g.assignments[full].Node).Address)
	case damaged:
		r.step(g, GoalRepair, Blocked, "no primary has reported, and replicas with damaged checkpoints wait for an "+
			"intact one: %s", health.CheckpointRemedy)
	case r.describeFaults(g) != "":
		r.step(g, GoalRepair, Blocked, "no primary has reported, and %s; repair the disks or the network, "+
			"and see viewline status", r.describeFaults(g))
	case r.isEmpty(g):
		r.step(g, GoalRepair, Blocked, "no primary has reported; it needs a majority of its members: "+
			"start those that viewline status lists, or run viewline nodes remove for nodes that are lost")
	default: // removing a node would destroy a copy that the group may need
		r.step(g, GoalRepair, Blocked, "no primary has reported; it needs a majority of its members: "+
			"start those that viewline status lists")
	}
}

// hasLostData reports whether a majority of a group's replicas are damaged, missing or on dead nodes.
func (r *round) hasLostData(g *group) bool {
	members, gone := r.Map.Group(g.ID).Members, 0
	for _, member := range members {
		a, assigned := r.Roster.Assignment(g.ID, member.Replica)
		gone += rank(assigned && (r.lost(a) || r.host(a.Node).report.replicaOf(g.ID).Damaged))
	}
	return len(members)-gone <= len(members)/2
}

// describeFaults lists the running nodes of a group without a report that are sick, or whose replica has stopped.
func (r *round) describeFaults(g *group) string {
	var faults []string
	for _, a := range g.assignments {
		switch h := r.host(a.Node); {
		case a.Retired:
		case h.sickness() != "":
			faults = append(faults, h.Address+" "+h.sickness())
		case h.health == Up && h.report.fails(a):
			problem := cmp.Or(h.report.replicaOf(g.ID).Problem, "has stopped")
			faults = append(faults, fmt.Sprintf("replica %d on %s %s", a.Replica, h.Address, problem))
		}
	}
	return strings.Join(faults, ", and ")
}

// explainKept adds the step of a former member that is kept until its replacement is healthy.
func (r *round) explainKept(g *group, a roster.Assignment) {
	s := g.awaitedReplacement(a)
	step := Step{Group: g.ID, Goal: GoalDelete, State: Queued}
	step.Detail = fmt.Sprintf("keep replica %d on %s, because %s", a.Replica, r.host(a.Node).Address, s.problem(g))
	if r.overdue(g, s) {
		step.State, step.Detail = Blocked, step.Detail+"; "+s.remedy(g)
	}
	r.plan.Steps = append(r.plan.Steps, step)
}
