package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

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
