package group

import (
	"github.com/viewline/viewline/replication/vr/core"
)

// handoverProfile describes requests to hand over the primary role. It has its own random stream.
type handoverProfile struct {
	rate int // per tick
	// Per thousand requests: anyTarget leave the choice to the primary (the others name a replica, which may be down or
	// partitioned), and cancelled are cancelled after up to cancelTickMax ticks.
	anyTarget, cancelled int
	cancelTickMax        int
	// finalPhase is the share, per thousand, of the seeds without a stability phase that end with a handoverPhase.
	finalPhase int
}

func drawHandovers(seed uint64) handoverProfile {
	s := newStream(seed, streamHandover)
	return handoverProfile{
		rate: sometimes(&s, 3, 40), anyTarget: s.between(0, 600), cancelled: s.between(0, 200), cancelTickMax: s.between(1, 20),
		finalPhase: 350,
	}
}

// injectHandover sometimes asks a primary to hand over its role.
func (s *simulation) injectHandover() {
	rates, r := &s.profile.handover, &s.handoverRandom
	if !r.chance(rates.rate) {
		return
	}
	found := s.primaries()
	if len(found) == 0 {
		return
	}
	h := found[r.below(len(found))]
	to := s.hosts[r.below(len(s.hosts))].id
	if r.chance(rates.anyTarget) {
		to = 0
	}
	s.call(h, func() { s.handOver(h, to) })
	if r.chance(rates.cancelled) {
		s.after(r.span(1, instant(rates.cancelTickMax))*momentsPerTick, eventCancelHandover, h, 0)
	}
}

// handOver runs when the replica receives the request.
func (s *simulation) handOver(h *host, to core.ReplicaID) {
	if err := h.replica.HandOver(to); err != nil {
		s.trace(h, "rejects a handover to r%d: %v", to, err)
		s.covered.count(EventHandoverRefused)
		return
	}
	s.trace(h, "hands over to r%d", to)
	s.covered.count(EventHandoverAsked)
}

// handoverEnded compares the result of a handover with the state of the replica.
func (c *checker) handoverEnded(h *host, ended *core.Handover) {
	c.s.trace(h, "ends its handover to r%d in view %d: %v", ended.To, ended.View, ended.Outcome)
	switch ended.Outcome {
	case core.HandoverDone:
		c.s.covered.count(EventHandoverDone)
		if !c.hadPrimary(ended.View, ended.To) {
			c.s.violated(claimHandover, "r%d has handed over to r%d, which is not the primary of view %d", h.id, ended.To, ended.View)
		}
	case core.HandoverBehind, core.HandoverCancelled:
		c.s.covered.count(EventHandoverGivenUp)
		if !c.hadPrimary(ended.View, h.id) {
			c.s.violated(claimHandover, "r%d keeps its role in view %d, whose primary is another", h.id, ended.View)
		}
	default:
		c.s.covered.count(EventHandoverOvertaken)
	}
	c.s.liveness.handover.ended(h, ended)
}

// handoverPhase is the last phase of some seeds. A healthy group hands over the primary role several times while a
// client proposes operations. Every proposal must get a definite outcome.
type handoverPhase struct {
	begun bool
	left  int // handovers
	until instant
	asked *host // the replica that hands over now; nil: none
}

const (
	handoversMax = 3
	// handoverTimeouts bounds the duration of one handover, including failed attempts, in multiples of the longest
	// timeout. With the smallest inboxes, even a healthy group loses messages.
	handoverTimeouts = 30
)

// beginHandoverPhase starts the phase if this seed has it. It requires a stable primary: the liveness phase may have
// ended with a primary that receives no messages and has not noticed it yet.
func (s *simulation) beginHandoverPhase() bool {
	if s.oneIsSlow() {
		return false // the slow replica could be chosen as primary, and could not keep the role
	}
	if len(activeHosts(s.liveness.healed)) < 2 || s.stablePrimary() == nil || !s.client.random.chance(s.profile.handover.finalPhase) || s.checker.violation != nil {
		return false
	}
	s.covered.count(EventSmooth)
	s.liveness.handover = handoverPhase{begun: true, left: s.client.random.between(1, handoversMax)}
	s.trace(nil, "all work is finished; the handovers begin")
	s.resetHandoverDeadline()
	return true
}

func (s *simulation) resetHandoverDeadline() {
	s.liveness.handover.until = s.now + instant(handoverTimeouts*s.profile.limits.config.ViewChangeTicksMax)*momentsPerTick
	s.liveness.handover.asked = nil
}

// ended handles the result of a handover in this phase. An abandoned handover is retried.
func (p *handoverPhase) ended(h *host, ended *core.Handover) {
	if p.asked != h {
		return
	}
	p.asked = nil
	if ended.Outcome == core.HandoverDone {
		p.left--
	}
}

// continueHandovers requests the next handover once there is a primary, and ends the run after the last one.
func (s *simulation) continueHandovers() {
	p := &s.liveness.handover
	if s.now > p.until {
		s.violated(claimHandover, "not done in %d times the longest timeout: %s", handoverTimeouts, s.describeGroup())
		return
	}
	if p.asked != nil {
		return
	}
	for _, h := range s.liveness.healed {
		if !h.status.Leading || h.status.HandingOver {
			continue
		}
		if p.left == 0 {
			s.liveness.done = len(h.proposals) == 0
			return
		}
		to := s.liveness.healed[s.client.random.below(len(s.liveness.healed))].id
		if s.client.random.chance(300) || to == h.id || s.hosts[to-1].witness {
			to = 0
		}
		s.resetHandoverDeadline()
		p.asked = h
		s.call(h, func() { s.handOver(h, to) })
		return
	}
}
