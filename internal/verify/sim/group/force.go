package group

import (
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/force"
)

// forcePermille is the share of permanently unavailable groups that an operator forces to restart. The choice has its
// own random stream.
const forcePermille = 700

// forceGroup simulates the operator's last resort for an unavailable group: stop all nodes, examine their disks, mark
// f+1 of them to start from their data, and start all nodes. It reports whether the group was forced.
func (s *simulation) forceGroup() bool {
	random := newStream(s.options.Seed, streamForce)
	if !random.chance(forcePermille) {
		return false
	}
	s.stopAll()
	found, first := make([]force.DiskState, len(s.hosts)), core.Membership{}
	for i, h := range s.hosts {
		found[i] = s.examine(h)
		first.Members = append(first.Members, core.Member{ID: h.id, Witness: h.witness})
	}
	plan := force.NewPlan(first, omit.InEach(s.options.Omit, found))
	s.trace(nil, "the operator forces: %+v", plan)
	if !plan.Needed {
		s.violated(claimStopped, "the group stays unavailable although enough replicas are intact")
		return false
	}
	s.covered.count(EventForced)
	s.countIf(s.firstWitness() != 0, EventForcedWithWitness)
	s.countIf(plan.Discarded >= 0, EventForceDiscarded)
	s.applyForcePlan(&plan)
	s.startAll()
	return true
}

// stopAll ends every process, cleanly where possible.
func (s *simulation) stopAll() {
	for _, h := range s.hosts {
		switch {
		case !h.running():
			h.generation++ // this cancels a scheduled restart
		case h.busy || h.paused:
			s.crash(h, false)
		default:
			s.stop(h, false)
		}
	}
}

// examine describes the disk of a stopped replica.
func (s *simulation) examine(h *host) force.DiskState {
	restored := h.disk.restored()
	r := force.DiskState{
		Replica: h.id, Whole: !restored.Recover && !restored.Damaged, HardState: restored.HardState,
	}
	r.SetLog(restored.Checkpoint, restored.Entries)
	r.Known = max(h.disk.end, h.disk.checkpointAt, restored.HardState.Commit, r.Op)
	return r
}

// applyForcePlan writes the plan's marks to the disks and tells the checker which operations survive.
func (s *simulation) applyForcePlan(plan *force.Plan) {
	for i, h := range s.hosts {
		mark, marked := plan.Mark(i)
		if !marked {
			continue
		}
		if !mark.Starts {
			h.disk.hardState = mark.HardState
			h.disk.afterCrash = h.disk.clone(h.disk.afterCrash.entries)
			continue
		}
		restored := h.disk.restored()
		_, _ = h.disk.readIntact() // the damaged part is removed
		if mark.Nothing {
			h.disk.checkpoint, restored.Entries = checkpoint{}, nil
		}
		h.disk.hardState, h.disk.entries, h.disk.damage = mark.HardState, restored.Entries, damage{}
		h.disk.end = 0
		if last, any := h.disk.last(); any {
			h.disk.end = last
		}
		h.disk.afterCrash, h.disk.clean = h.disk.clone(h.disk.afterCrash.entries), true
		h.lossy, h.forced = false, true
	}
	s.checker.forced(plan, s.hosts[plan.Best])
}

// startAll heals everything, and starts every node again.
func (s *simulation) startAll() {
	s.network.healAll()
	s.liveness = livenessPhase{begun: true, since: s.now, healed: s.hosts, committedAtStart: len(s.checker.committed), atRest: -1}
	for _, h := range s.hosts {
		if h.dead {
			h.dead = false
			s.events.push(event{at: s.now + h.tickEvery, kind: eventTick, replica: h.number})
		}
		s.boot(h)
	}
}

// forced updates the checker after a forced restart, in which the group continues from the best of the chosen logs.
// Committed operations that are not in that log are lost, as the plan has announced. No operation may be lost that is
// on the disk of a chosen replica.
func (c *checker) forced(plan *force.Plan, best *host) {
	kept := 0
	for kept < len(c.committed) && best.disk.holds(core.OpNumber(kept+1), c.committed[kept].hash) {
		kept++
	}
	for _, at := range plan.Order[:plan.Chosen] {
		if c.s.options.OutcomesOnly || at == plan.Discarded {
			break // without a look at the disks, it is not certain what was lost
		}
		for op := len(c.committed); op > kept; op-- {
			if h := c.s.hosts[at]; h.disk.holds(core.OpNumber(op), c.committed[op-1].hash) {
				c.s.violated(claimForce, "r%d has %d, which was committed; the group continues from r%d with %d committed operations", h.id, op, best.id, kept)
				return
			}
		}
	}
	c.s.countIf(kept < len(c.committed), EventForceLost)
	c.s.countIf(kept == len(c.committed), EventForceLostNothing)
	for i := kept; i < len(c.committed); i++ {
		if o := c.committed[i].operation; o > 0 {
			c.operations[o-1].appliedAt = 0
		}
	}
	c.committed = c.committed[:kept]
	c.visible = min(c.visible, core.OpNumber(kept))
}
