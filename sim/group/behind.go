package group

// writeBehindProfile describes deferred writes, during which the primary continues. It has its own random stream, so
// that it does not change the runs without them.
type writeBehindProfile struct {
	inFlightMax int     // writes in flight
	latencyMax  instant // until such a write is durable
}

func (m *faultProfile) drawBehind(seed uint64) {
	s := newStream(seed, streamBehind)
	on, drawn := s.chance(600), writeBehindProfile{inFlightMax: s.between(1, 8), latencyMax: s.span(1, 6*momentsPerTick)}
	if on {
		m.behind = drawn
	}
}

// writeBehind makes the entries of a deferred Ready durable some time later.
func (s *simulation) writeBehind(h *host) {
	s.covered.count(EventDeferred)
	h.deferred++
	s.after(s.behindRandom.span(1, s.profile.behind.latencyMax), eventWrittenBehind, h, int(h.deferred))
}

// writtenBehind makes deferred entries durable, with all before them.
func (s *simulation) writtenBehind(h *host, number int) {
	if err := h.disk.sync(); err != nil {
		s.violated(claimDisk, "r%d: %v", h.id, err)
		return
	}
	h.in.Written = max(h.in.Written, uint64(number))
	s.onInput(h)
}
