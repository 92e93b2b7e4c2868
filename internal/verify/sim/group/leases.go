package group

import "github.com/viewline/viewline/replication/vr/core"

// leaseProfile describes leases, and the faults that endanger reads. It has its own random stream.
type leaseProfile struct {
	// duration is the lease duration; 0 means that every read needs a quorum round. margin is the fraction, per
	// thousand, by which primaries shorten a lease. drift is the fraction by which clock rates differ; it equals margin
	// unless Options.ClocksApart is set.
	duration      instant
	margin, drift int
	// former is the share of requests, per thousand, that read in the last view that a replica led, even if it no
	// longer leads.
	former int
	// frozen is the rate, per thousand ticks, at which a primary is paused and isolated for about one lease duration.
	// It then continues as if nothing had happened. In restarted per thousand of these cases, all other replicas
	// restart meanwhile and forget the leases that they granted.
	frozen, restarted int
	// stopsClocks means that the clock of a frozen primary stands still, as in a suspended virtual machine, and that of
	// every second other paused replica. A freeze then lasts about as long as a view change.
	stopsClocks bool
}

// LeaseChoice decides whether a run has leases.
type LeaseChoice uint8

// The choices. With LeasesDrawn a third of the seeds have them.
const (
	LeasesDrawn LeaseChoice = iota
	LeasesOff
	LeasesOn
)

// clockRate is the increase per moment of a clock without drift.
const clockRate = 1000

// drawLeases draws the lease profile. Leases that are longer than the view-change timeout delay view changes, and
// expose bugs best.
func (p *faultProfile) drawLeases(options *Options) {
	s := newStream(options.Seed, streamLeases)
	on, long, focused := s.chance(333), s.chance(400), s.chance(250)
	config := &p.limits.config
	least, most := config.HeartbeatTicks, config.ViewChangeTicksMin
	switch {
	case focused:
		least, most = 2*config.ViewChangeTicksMax, 4*config.ViewChangeTicksMax
	case long:
		least, most = config.ViewChangeTicksMin, 3*config.ViewChangeTicksMax
	}
	drawn := leaseProfile{
		duration: s.span(instant(least)*momentsPerTick, instant(most)*momentsPerTick), margin: s.between(50, 400), former: s.between(0, 100),
		frozen: sometimes(&s, 2, 20),
	}
	if focused {
		drawn.margin = s.between(150, 450)
	}
	drawn.drift = drawn.margin
	if options.ClocksApart {
		drawn.drift = drawn.margin + 300
	}
	if options.Leases == LeasesOff || options.Leases == LeasesDrawn && !on {
		p.leases = leaseProfile{former: drawn.former, frozen: drawn.frozen, stopsClocks: true}
		return
	}
	drawn.stopsClocks = options.StopClocks
	p.leases = drawn
	if focused {
		p.focusOnLeases(&s)
	}
}

// focusOnLeases disables almost all faults except those that endanger leases. A stale read needs a primary that is
// paused for just the right time while the others are fast, which is very rare among other faults.
func (p *faultProfile) focusOnLeases(s *stream) {
	if s.chance(500) {
		p.members = 3
	}
	p.leases.frozen, p.leases.restarted = s.between(10, 40), s.between(0, 500)
	p.network = networkProfile{delayMax: p.network.delayMax, partitionTickMax: 1}
	if p.network.delayMax > momentsPerTick {
		p.network.delayMax = momentsPerTick
	}
	p.disk.slow = 0
	p.damage = damageProfile{}
	p.process = processProfile{crash: sometimes(s, 10, 60), downTickMax: s.between(1, 6), drift: p.process.drift, gather: p.process.gather}
	p.client.everyTickMax, p.client.reads, p.client.misdirected = s.between(1, 2), s.between(200, 600), 0
	p.handover.rate = sometimes(s, 3, 20)
	p.limits.inboxMax, p.limits.inputsMax = 64, 64
}

// drawClock draws the rate and the offset of one host's clock. Clocks are independent, except that their rates differ
// by at most the profile's drift.
func (s *simulation) drawClock() (rate, ahead uint64) {
	slowest := clockRate * (1000 - s.profile.leases.drift) / 1000
	drawn := s.leaseRandom.between(slowest, clockRate)
	switch {
	case s.leaseRandom.chance(400):
		drawn = slowest
	case s.leaseRandom.chance(500):
		drawn = clockRate
	}
	return uint64(drawn), uint64(s.leaseRandom.below(1 << 40))
}

func (s *simulation) clock(h *host) uint64 { return h.clockOffset + uint64(s.now)*h.clockRate }

// clockStop is a period in which a host's clock stood still.
type clockStop struct{ from, until instant }

// pauseFor pauses a host, and optionally its clock.
func (s *simulation) pauseFor(h *host, duration instant, stopsClock bool) {
	h.paused = true
	s.after(duration, eventResume, h, 0)
	if stopsClock {
		s.covered.count(EventClockStopped)
		h.suspended, h.suspendedAt = true, s.now
	}
}

// restartClock ends the stop of a host's clock, if there is one.
func (s *simulation) restartClock(h *host) {
	if !h.suspended {
		return
	}
	h.suspended = false
	h.clockOffset -= uint64(s.now-h.suspendedAt) * h.clockRate
	h.clockStops = append(h.clockStops, clockStop{from: h.suspendedAt, until: s.now})
}

// leaseConfig sets the options about leases in a replica's configuration.
func (s *simulation) leaseConfig(h *host, config *core.Config) {
	drawn := &s.profile.leases
	config.Now = s.clock(h)
	config.LeaseDuration = uint64(drawn.duration) * clockRate
	config.LeaseLongest = config.LeaseDuration
	config.LeaseMargin = uint64(drawn.duration) * uint64(drawn.margin) * clockRate / 1000
	config.ClockMargin, config.Clock = core.ClockMargin(drawn.margin), uint64(h.generation)+1
}

// injectPrimaryFreeze sometimes pauses and isolates a primary. It serves the requests that queued up when it continues.
func (s *simulation) injectPrimaryFreeze() {
	drawn, r := &s.profile.leases, &s.leaseRandom
	if !r.chance(drawn.frozen) {
		return
	}
	found := s.primaries()
	if len(found) == 0 {
		return
	}
	h := found[r.below(len(found))]
	if h.paused {
		return
	}
	s.covered.count(EventPrimaryFrozen)
	number := s.network.cut(func(replica int) bool { return replica == h.number }, false)
	asleep := s.drawFreeze()
	s.trace(h, "is paused and isolated (%d)", number)
	s.pauseFor(h, asleep, drawn.stopsClocks)
	alone := asleep + r.span(0, instant(s.profile.limits.config.ViewChangeTicksMax)*momentsPerTick)
	s.events.push(event{at: s.now + alone, kind: eventHealPartition, argument: number})
	if !r.chance(drawn.restarted) {
		return
	}
	for _, other := range s.hosts {
		if other != h && other.running() {
			s.covered.count(EventCrash)
			s.crash(other, true)
		}
	}
}

// drawFreeze returns how long a primary is frozen.
func (s *simulation) drawFreeze() instant {
	drawn, r := &s.profile.leases, &s.leaseRandom
	if drawn.stopsClocks {
		timeout := instant(s.profile.limits.config.ViewChangeTicksMax) * momentsPerTick
		return drawn.duration + r.span(timeout/2, 2*timeout)
	}
	// Pause until the lease is over by the fastest clock, or later but before it would be over by the slowest.
	early := r.span(drawn.duration/4, drawn.duration)
	late := r.span(drawn.duration, drawn.duration*1000/instant(1000-drawn.drift))
	if r.chance(500) {
		return late
	}
	return early
}

// readAtFormerPrimary reads at a replica in the last view that it led, as a client would that has not learned of the
// view change.
func (s *simulation) readAtFormerPrimary() bool {
	if !s.leaseRandom.chance(s.profile.leases.former) {
		return false
	}
	h := s.hosts[s.leaseRandom.below(len(s.hosts))]
	if !h.running() || h.lastLedView == 0 {
		return false
	}
	s.covered.count(EventFormerPrimaryAsked)
	s.sendRead(h, h.lastLedView)
	return true
}
