package group

import "github.com/viewline/viewline/replication/vr/core"

// slowProfile describes links whose round-trip time exceeds the retransmission interval. They stay slow when everything
// else is healed. It has its own random stream.
type slowProfile struct {
	// oneWay is the maximum latency on a slow link without other faults; 0: no link is slow.
	oneWay instant
	// alone is the only replica with slow links, or -1 if all links are slow and the timeouts are adapted to that. The
	// links of a single slow replica may be slower than any timeout, so it counts as one of the f failures.
	alone  int
	spread int // per thousand, by how much the fastest slow link is faster
}

func (s *slowProfile) on() bool { return s.oneWay > 0 }

// drawSlow draws links with a round trip of 1 to 4 times ResendTicks or, for a single replica, up to 20 times.
func (m *faultProfile) drawSlow(seed uint64) {
	s := newStream(seed, streamSlow)
	on, alone, resend := s.chance(150), s.chance(500), instant(m.limits.config.ResendTicks)*momentsPerTick
	drawn := slowProfile{alone: s.below(m.members), spread: s.between(0, 500)}
	most := s.span(2*resend, min(10*resend, 30*momentsPerTick))
	if !alone || m.members < 3 || m.reconfiguration.rate > 0 {
		drawn.alone, most = -1, s.span(resend*2/3, 2*resend)
	}
	if drawn.oneWay = most; on {
		m.slow = drawn
	}
}

// adaptLimitsToSlowLinks sets the limits as an operator would: large batches and, if all links are slow, timeouts above
// the round-trip time.
func (m *faultProfile) adaptLimitsToSlowLinks() {
	if !m.slow.on() {
		return
	}
	config := &m.limits.config
	config.BatchEntriesMax, config.BatchBytesMax = max(config.BatchEntriesMax, 64), max(config.BatchBytesMax, 1<<16)
	if m.slow.alone >= 0 {
		return
	}
	m.network.delayMax = min(m.network.delayMax, momentsPerTick)
	trip := int(2*m.slow.oneWay/momentsPerTick) + config.HeartbeatTicks + 4
	spread := config.ViewChangeTicksMax - config.ViewChangeTicksMin
	config.ViewChangeTicksMin = max(config.ViewChangeTicksMin, trip+trip/2)
	config.ViewChangeTicksMax = config.ViewChangeTicksMin + spread
}

// slowerThanTimeouts makes the round-trip time one and a half times the shortest timeout. It allows large batches,
// because a replica would otherwise need a round trip for each entry.
func (m *faultProfile) slowerThanTimeouts() {
	config := &m.limits.config
	m.slow = slowProfile{alone: -1, oneWay: instant(config.ViewChangeTicksMin) * momentsPerTick * 3 / 4}
	config.BatchEntriesMax, config.BatchBytesMax = max(config.BatchEntriesMax, 64), max(config.BatchBytesMax, 1<<16)
}

// slowDown makes the links slow, with small differences.
func (s *simulation) slowDown(members int) {
	m := &s.profile.slow
	s.network.base = cleared(s.network.base, members*members)
	if !m.on() {
		return
	}
	s.covered.count(EventSlowLinks)
	random := newStream(s.options.Seed, streamSlow+1)
	for link := range s.network.base {
		takes := m.oneWay - m.oneWay*instant(random.between(0, m.spread))/1000
		if from, to := link/members, link%members; m.alone < 0 || from == m.alone || to == m.alone {
			s.network.base[link] = takes
		}
	}
}

// oneIsSlow reports whether a single replica is behind slow links. It may have everything that is committed, without
// the others knowing it yet.
func (s *simulation) oneIsSlow() bool { return s.profile.slow.on() && s.profile.slow.alone >= 0 }

// slowest reports whether a replica is the one behind slow links.
func (s *simulation) slowest(h *host) bool {
	return s.profile.slow.on() && s.profile.slow.alone == h.number
}

// coverSlow counts the NEWSTATE messages in a group with slow links.
func (s *simulation) coverSlow(m *core.Message) {
	if s.profile.slow.on() && m.Kind == core.KindNewState {
		s.covered.count(EventSlowAnswer)
	}
}
