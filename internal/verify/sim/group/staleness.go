package group

import (
	"math"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// staleProfile describes bounded-staleness reads at any replica. It has its own random stream, so that it does not
// change the runs without such reads.
type staleProfile struct {
	everyTickMax int // between two reads; 0: no reads
	// boundTickMax is the largest staleness bound. exact is the share of reads, per thousand, with a bound of zero,
	// which must see everything acknowledged before the call.
	boundTickMax, exact int
	// behind is how many of a thousand reads go to the replica with the earliest view.
	behind int
	// unlimited is the share of reads, per thousand, that have no timeout. The others time out after at most
	// timeoutTickMax.
	unlimited      int
	timeoutTickMax int
	// stopped is how many of a thousand clocks start where the previous one ended; the others start anywhere.
	stopped int
}

// drawStale draws the profile of stale reads. It must be called after drawLeases, because both use the same clocks.
func (p *faultProfile) drawStale(options *Options) {
	s := newStream(options.Seed, streamStaleness)
	on, margin := s.chance(400), s.between(50, 400)
	drawn := staleProfile{
		everyTickMax: s.between(3, 24), boundTickMax: s.between(2, 80), exact: s.between(0, 300), behind: s.between(0, 500),
		unlimited: s.between(0, 1000), timeoutTickMax: s.between(1, 40), stopped: s.between(0, 1000),
	}
	if !on {
		return
	}
	p.stale = drawn
	if p.leases.duration == 0 {
		p.leases.margin, p.leases.drift = margin, margin
		if options.ClocksApart {
			p.leases.drift += 300
		}
	}
}

// pendingStaleRead is a stale read that waits at a replica.
type pendingStaleRead struct {
	at     instant
	bound  uint64
	view   core.ViewNumber
	cutOff bool
}

// visibleSince records the moment at which clients learned of an op-number.
type visibleSince struct {
	since instant
	op    core.OpNumber
}

// newClock draws the clock of a restarted process, which does not know how long the host was down.
func (s *simulation) newClock(h *host) {
	if s.profile.stale.everyTickMax == 0 {
		return
	}
	anywhere := uint64(s.staleRandom.below(1 << 40))
	if s.staleRandom.chance(s.profile.stale.stopped) {
		anywhere = h.clockStopped
	}
	h.clockOffset = anywhere - uint64(s.now)*h.clockRate
}

// requestStaleRead is one step of the client that reads at any replica. In the liveness phase it reads once at each
// replica, with a bound of zero and no timeout.
func (s *simulation) requestStaleRead() {
	drawn, r := &s.profile.stale, &s.staleRandom
	if s.liveness.begun {
		for _, h := range s.liveness.healed {
			s.enqueueStale(h, 0)
		}
		return
	}
	s.events.push(event{at: s.now + r.span(1, instant(drawn.everyTickMax)*momentsPerTick), kind: eventStale})
	h := s.hosts[r.below(len(s.hosts))]
	bound := uint64(r.span(0, instant(drawn.boundTickMax)*momentsPerTick)) * clockRate
	exact, behind, unlimited := r.chance(drawn.exact), r.chance(drawn.behind), r.chance(drawn.unlimited)
	wait := r.span(0, instant(drawn.timeoutTickMax)*momentsPerTick)
	if behind {
		h = s.oldest()
	}
	if exact {
		bound = 0
	}
	if token := s.enqueueStale(h, bound); token > 0 && !unlimited {
		s.after(wait, eventCancelStale, h, int(token))
	}
}

// oldest returns the running replica with the earliest view, or any if none runs.
func (s *simulation) oldest() *host {
	found := s.hosts[0]
	for _, h := range s.hosts[1:] {
		is, least := epochView{h.status.Epoch, h.status.View}, epochView{found.status.Epoch, found.status.View}
		if h.running() && (!found.running() || is.before(least)) {
			found = h
		}
	}
	return found
}

func (s *simulation) enqueueStale(h *host, bound uint64) (token uint64) {
	if !h.running() {
		return 0
	}
	s.staleToken++
	s.covered.count(EventStaleReadAsked)
	token = s.staleToken
	s.call(h, func() { s.readStale(h, token, bound) })
	return token
}

// readStale runs when the replica receives the request.
func (s *simulation) readStale(h *host, token, bound uint64) {
	status := h.replica.Status()
	if err := h.replica.ReadStale(token, bound); err != nil {
		s.covered.count(EventStaleReadRefused)
		return
	}
	s.trace(h, "stale read %d, no older than %d", token, bound)
	primary := int(status.Primary)
	h.stale[token] = pendingStaleRead{
		at: s.now, bound: bound, view: status.View,
		cutOff: primary > 0 && primary <= len(s.hosts) && s.network.isBlocked(primary-1, h.number),
	}
	s.countIf(status.Status == core.StatusNormal && status.Primary == h.id, EventStaleReadAtPrimary)
	s.countIf(status.Status != core.StatusNormal, EventStaleReadNotNormal)
}

// checkStaleRead checks the age that a replica reports for its state.
func (s *simulation) checkStaleRead(h *host, read *core.StaleRead) {
	pending, ok := h.stale[read.Token]
	if !ok {
		s.violated(claimStale, "r%d completes stale read %d, which is not pending", h.id, read.Token)
		return
	}
	delete(h.stale, read.Token)
	s.trace(h, "stale read %d: %v, age %d", read.Token, read.OK, read.Age)
	if !read.OK {
		s.covered.count(EventStaleReadTooOld)
		s.countIf(pending.cutOff, EventStaleReadTooOldCutOff)
		s.countIf(read.Age == math.MaxUint64, EventStaleReadUnknown)
		return
	}
	s.countIf(s.now == pending.at, EventStaleReadFresh)
	s.countIf(s.now > pending.at, EventStaleReadWaited)
	s.countIf(pending.cutOff, EventStaleReadCutOff)
	s.countIf(h.status.View > pending.view, EventStaleReadNewView)
	if read.Age > pending.bound {
		s.violated(claimStale, "r%d serves stale read %d with age %d, but the bound is %d", h.id, read.Token, read.Age, pending.bound)
	}
	if floor := s.checker.visibleBefore(pending.at, h.realAge(pending, read.Age)); h.machine.applied < floor {
		s.violated(claimStale, "r%d serves stale read %d at %d with age %d, but %d was visible before that", h.id, read.Token, h.machine.applied, read.Age, floor)
	}
	s.checker.markVisible(h.machine.applied)
}

// realAge adds to the age of a read the stops of the clock that fall into it, which no replica can measure. A read
// with a bound of zero must not depend on a clock.
func (h *host) realAge(read pendingStaleRead, age uint64) uint64 {
	if read.bound == 0 {
		return age
	}
	for _, stop := range slices.Backward(h.clockStops) {
		if stop.until <= read.at && uint64(read.at-stop.until)*clockRate <= age {
			age += uint64(stop.until-stop.from) * clockRate
		}
	}
	return age
}

// markVisible records that a client knows of everything up to an op-number.
func (c *checker) markVisible(op core.OpNumber) {
	if op <= c.visible {
		return
	}
	c.visible = op
	if last := len(c.visibleHistory) - 1; last >= 0 && c.visibleHistory[last].since == c.s.now {
		c.visibleHistory[last].op = op
		return
	}
	c.visibleHistory = append(c.visibleHistory, visibleSince{since: c.s.now, op: op})
}

// visibleBefore returns the op-number that clients knew of more than age before a moment, measured by the fastest
// clock.
func (c *checker) visibleBefore(moment instant, age uint64) core.OpNumber {
	for i := len(c.visibleHistory) - 1; i >= 0; i-- {
		if seen := &c.visibleHistory[i]; seen.since < moment && uint64(moment-seen.since)*clockRate > age {
			return seen.op
		}
	}
	return 0
}
