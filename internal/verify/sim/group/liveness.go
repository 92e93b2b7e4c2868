package group

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// livenessPhase is the second phase. It checks that the group makes progress after the faults have ended.
type livenessPhase struct {
	begun, done bool
	since       instant
	healed      []*host
	// proposed counts the client's proposals in this phase, and readOK reports that a read has succeeded.
	// committedAtStart is the commit-number at the start of the phase.
	proposed         int
	readOK           bool
	committedAtStart int
	// took is the number of ticks until all work was finished. Some seeds continue with one of the two phases below.
	took      int
	stability stabilityPhase
	handover  handoverPhase
	// beyondF: more than f replicas may lack operations that they acknowledged. atRest is the number of committed
	// operations when such a group became quiescent, or -1.
	beyondF bool
	atRest  int
}

// The maximum length of the liveness phase, and how many operations the group has to commit in it.
const (
	livenessTicksMax  = 1500
	livenessOperation = 3
)

func (l *livenessPhase) ticks(now instant) int { return int((now - l.since) / momentsPerTick) }

// permanentFault is the state of a replica outside the healed quorum. The group must tolerate each of them.
type permanentFault int

const (
	staysDown       permanentFault = iota
	staysIsolated                  // runs, but is cut off
	receivesNothing                // its messages arrive, but it receives none
	sendsNothing                   // it receives messages, but its own do not arrive
	permanentFaultCount
)

// heal ends the safety phase: a random quorum, or more, is healed, and the other replicas stay broken.
func (s *simulation) heal() {
	s.covered.count(EventHealed)
	random := newStream(s.options.Seed, streamLiveness)
	order := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h.decommissioned })
	for i := len(order) - 1; i > 0; i-- {
		j := random.below(i + 1)
		order[i], order[j] = order[j], order[i]
	}
	healed := s.healedNeeded(order, random.between(len(order)/2+1, len(order)))
	s.liveness = livenessPhase{begun: true, since: s.now, healed: order[:healed], committedAtStart: len(s.checker.committed), atRest: -1}
	s.network.healAll()
	s.profile.process, s.profile.damage = processProfile{downTickMax: 1}, damageProfile{}
	s.profile.wipes = wipeProfile{}
	s.profile.disk.slow, s.profile.chunks.damage, s.profile.chunks.rot = 0, 0, 0
	s.trace(nil, "the faults are over")
	for _, h := range order[healed:] {
		s.leaveBroken(h, permanentFault(random.below(int(permanentFaultCount))))
	}
	for _, h := range s.liveness.healed {
		h.crashStep = -1
		if h.running() {
			s.resume(h)
			continue
		}
		h.generation++ // this cancels a later restart
		s.boot(h)
	}
	if s.liveness.beyondF = s.options.BeyondF && s.lossy() > s.failuresMax(); !s.liveness.beyondF {
		s.waitForLiveness()
	}
}

// healedNeeded returns the number of replicas that must be healed for the group to make progress: at most f may stay
// broken or still have to recover.
func (s *simulation) healedNeeded(order []*host, healed int) int {
	for ; healed < len(order); healed++ {
		enough := true
		for _, group := range s.checker.groups() {
			enough = enough && s.hasQuorum(&group, order[:healed])
		}
		if enough {
			break
		}
	}
	return healed
}

// hasQuorum reports whether the healed members of a group that have lost no data form a quorum.
func (s *simulation) hasQuorum(group *epochRecord, healed []*host) bool {
	there := 0
	for _, h := range healed {
		if group.has(h) && !s.mayLack(group, h) {
			there++
		}
	}
	return there >= group.quorum()
}

// healedMembers returns the healed members of the newest epoch.
func (s *simulation) healedMembers() []*host {
	newest := s.checker.newest()
	return slices.DeleteFunc(slices.Clone(s.liveness.healed), func(h *host) bool { return !newest.has(h) })
}

// leaveBroken applies a permanent fault to a replica outside the healed quorum.
func (s *simulation) leaveBroken(h *host, to permanentFault) {
	if !h.running() {
		to = staysDown
	}
	self := func(replica int) bool { return replica == h.number }
	others := func(replica int) bool { return replica != h.number }
	switch to {
	case staysIsolated:
		s.covered.count(EventLeftAlone)
		s.network.cut(self, false)
	case receivesNothing:
		s.covered.count(EventLeftDeaf)
		s.network.cut(others, true)
	case sendsNothing:
		s.covered.count(EventLeftMute)
		s.network.cut(self, true)
	default:
		s.covered.count(EventLeftDead)
		h.dead = true
		if h.running() {
			s.crash(h, false)
		}
	}
	if h.running() {
		h.crashStep = -1
		s.resume(h)
	}
}

// liveRequest is a step of the client in the liveness phase: it sends a few operations and a read to the primary.
func (s *simulation) liveRequest() {
	switch {
	case s.liveness.beyondF:
		s.checkStaysUnavailable()
	case s.liveness.stability.begun:
		s.checkStability()
	case s.liveness.handover.begun:
		s.continueHandovers()
	case s.waitForLiveness():
		return
	}
	for _, h := range s.liveness.healed {
		if !h.running() || !h.status.Leading {
			continue
		}
		if s.liveness.proposed < livenessOperation || s.client.random.chance(200) && s.keepsProposing() || s.liveness.handover.begun {
			s.liveness.proposed++
			s.sendProposal(h, 1)
		}
		if !s.liveness.readOK {
			s.sendRead(h, h.status.View)
		}
		return
	}
}

// keepsProposing reports whether the client continues after enough operations have committed. It stops if links are
// slow, because a replica behind a slow link would never catch up completely.
func (s *simulation) keepsProposing() bool {
	return !s.profile.slow.on() || len(s.checker.committed) < s.liveness.committedAtStart+livenessOperation
}

// waitForLiveness ends the phase when everything is finished, or has taken too long.
func (s *simulation) waitForLiveness() bool {
	if missing := s.unfinished(); missing == "" {
		s.liveness.took = s.liveness.ticks(s.now)
		s.liveness.healed = s.healedMembers()
		s.checker.checkFinalStates(s.liveness.healed)
		s.liveness.done = !s.beginStabilityPhase() && !s.beginHandoverPhase()
	} else if s.liveness.ticks(s.now) > livenessTicksMax {
		s.violated(claimProgress, "%s, %d ticks after the faults ended: %s", missing, livenessTicksMax, s.describeGroup())
	}
	return s.liveness.done
}

// unfinished describes some work that is not finished yet, or returns "".
func (s *simulation) unfinished() string {
	committed := len(s.checker.committed)
	if committed < s.liveness.committedAtStart+livenessOperation {
		return fmt.Sprintf("only %d new operations are committed", committed-s.liveness.committedAtStart)
	}
	if !s.liveness.readOK {
		return "no read has succeeded"
	}
	newest := s.checker.newest()
	for _, h := range s.liveness.healed {
		if h.status.Status == core.StatusLeaving && h.status.Epoch == newest.epoch && s.mayLeave() {
			return fmt.Sprintf("r%d has not left", h.id)
		}
	}
	present := s.healedMembers()
	view := present[0].status.View
	for _, h := range present {
		switch {
		case h.status.Status != core.StatusNormal || h.status.View != view || h.status.Epoch != newest.epoch:
			return fmt.Sprintf("r%d is in status %s of view %d of epoch %d", h.id, h.status.Status, h.status.View, h.status.Epoch)
		case int(h.progress()) != committed:
			return fmt.Sprintf("r%d has applied %d of %d", h.id, h.progress(), committed)
		case len(h.proposals) > 0 || len(h.reads) > 0 || len(h.stale) > 0 || h.fetching:
			return fmt.Sprintf("r%d has %d proposals and %d + %d reads outstanding", h.id, len(h.proposals), len(h.reads), len(h.stale))
		case h.status.Leading && h.status.Op > h.status.Commit:
			return fmt.Sprintf("r%d has uncommitted entries", h.id)
		case h.status.HandingOver:
			return fmt.Sprintf("r%d hands over", h.id)
		}
	}
	return ""
}

// A group that lost too much data becomes quiescent when all late messages have arrived and all replicas that can still
// catch up have done so. That takes a while if they first ask recovering replicas, which do not respond. The group is
// then observed for restTicks.
const (
	restAfterTicks = 400
	restTicks      = 150
)

// checkStaysUnavailable ends a run in which more replicas lost data than the durability mode tolerates. While more than
// f replicas may lack operations that they acknowledged, none of them may take part again, and nothing may be
// committed. A replica whose RECOVERY already had f+1 responses may still recover. If at most f remain after that, the
// group must make progress.
func (s *simulation) checkStaysUnavailable() {
	committed := len(s.checker.committed)
	switch ticks := s.liveness.ticks(s.now); {
	case s.lossy() <= s.failuresMax():
		s.liveness.beyondF, s.liveness.since = false, s.now
	case s.liveness.atRest < 0 && ticks > restAfterTicks:
		s.liveness.atRest = committed
	case s.liveness.atRest >= 0 && committed > s.liveness.atRest:
		s.violated(claimStopped, "%d operations were committed after the group became quiescent: %s", committed-s.liveness.atRest, s.describeGroup())
	case ticks > restAfterTicks+restTicks:
		s.covered.count(EventStayedStopped)
		s.liveness.done = !s.forceGroup()
	}
}

// stabilityPhase is the third phase of some seeds. A healthy group must stay in its view, even if one backup cannot
// hear the primary.
type stabilityPhase struct {
	begun   bool
	until   instant
	primary *host
	view    core.ViewNumber
}

const (
	// stabilityPermille is the share of seeds that have this phase.
	stabilityPermille = 250
	// stabilityTimeouts is the length of the phase, in multiples of the longest timeout.
	stabilityTimeouts = 4
)

// beginStabilityPhase starts the phase if this seed has it, and reports whether it did.
func (s *simulation) beginStabilityPhase() bool {
	if !s.client.random.chance(stabilityPermille) || s.checker.violation != nil {
		return false
	}
	primary := s.stablePrimary()
	if primary == nil {
		return false
	}
	s.liveness.stability.primary = primary
	s.covered.count(EventCalm)
	s.liveness.stability.begun, s.liveness.stability.view = true, primary.status.View
	s.liveness.stability.until = s.now + instant(stabilityTimeouts*s.profile.limits.config.ViewChangeTicksMax)*momentsPerTick
	s.trace(nil, "all work is finished; the view must now be stable")
	if len(s.liveness.healed) > s.checker.newest().quorum() && !s.oneIsSlow() {
		s.cutOneBackup()
	}
	return true
}

// stablePrimary returns the primary of a healthy group, or nil if something could still cause a view change: a message
// from before the healing, which may name a later view; a replica that will follow such a message when a lease that it
// granted expires; or a replica that is still in a later view without a majority, which the group follows once when it
// hears from it.
func (s *simulation) stablePrimary() (primary *host) {
	if s.network.sentBefore(s.liveness.since) {
		return nil
	}
	for _, h := range s.liveness.healed {
		if h.status.Awaited > h.status.View {
			return nil
		}
		if h.status.Leading {
			primary = h
		}
	}
	if primary == nil || slices.ContainsFunc(s.hosts, func(h *host) bool { return h.running() && h.status.View > primary.status.View }) {
		return nil
	}
	return primary
}

// cutOneBackup blocks the primary's messages to one backup. The other replicas still form a quorum.
func (s *simulation) cutOneBackup() {
	primary := s.liveness.stability.primary
	backup := primary
	for backup == primary {
		backup = s.liveness.healed[s.client.random.below(len(s.liveness.healed))]
	}
	s.covered.count(EventCalmDisturbed)
	s.trace(backup, "no longer receives messages from r%d", primary.id)
	s.network.block(primary.number, backup.number)
}

// checkStability checks that the view has not changed, and ends the run when the phase is over.
func (s *simulation) checkStability() {
	primary := s.liveness.stability.primary
	for _, h := range s.liveness.healed {
		if view := s.liveness.stability.view; h.status.View != view || !primary.status.Leading {
			s.violated(claimStable, "r%d is in view %d; r%d led view %d, and leads now: %v",
				h.id, h.status.View, primary.id, view, primary.status.Leading)
			return
		}
	}
	s.liveness.done = s.now >= s.liveness.stability.until
}
