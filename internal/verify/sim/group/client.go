package group

import (
	"cmp"
	"errors"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// client proposes operations, each one once, and requests read barriers.
type client struct {
	random    stream
	lastToken uint64
}

func newClient(seed uint64) client { return client{random: newStream(seed, streamClient)} }

// request is one step of the client, in both phases.
func (s *simulation) request() {
	c := &s.client
	every := s.profile.client.everyTickMax
	if s.liveness.begun {
		every = 2
	}
	s.events.push(event{at: s.now + c.random.span(1, instant(every)*momentsPerTick), kind: eventClient})
	if s.liveness.begun {
		s.liveRequest()
		return
	}
	if s.readAtOldPrimary() || s.readAtFormerPrimary() {
		return
	}
	h := s.target()
	if h == nil {
		return
	}
	if c.random.chance(s.profile.client.reads) {
		s.sendRead(h, h.status.View)
		return
	}
	s.sendProposal(h, c.random.between(1, s.profile.client.batchMax))
}

// readAtOldPrimary sometimes reads at a primary of an old view, if there is one. Only such a replica could return a
// stale result.
func (s *simulation) readAtOldPrimary() bool {
	found := s.primaries()
	if len(found) < 2 || !s.client.random.chance(300) {
		return false
	}
	slices.SortFunc(found, func(a, b *host) int { return cmp.Compare(a.status.View, b.status.View) })
	s.covered.count(EventOldPrimaryAsked)
	h := found[s.client.random.below(len(found)-1)]
	s.sendRead(h, h.status.View)
	return true
}

// target returns a replica that considers itself primary, or sometimes any replica.
func (s *simulation) target() *host {
	c := &s.client
	if c.random.chance(s.profile.client.misdirected) {
		if h := s.hosts[c.random.below(len(s.hosts))]; h.running() {
			return h
		}
		return nil
	}
	found := s.primaries()
	if len(found) == 0 {
		return nil
	}
	return found[c.random.below(len(found))]
}

// sendProposal sends new operations to a replica, for its current view.
func (s *simulation) sendProposal(h *host, count int) {
	operations := s.checker.newOperations(count)
	filler := 0
	if most := s.profile.client.fillerMax; most > 0 {
		filler = s.client.random.between(0, most)
	}
	if !s.inboxHasSpace(h) {
		s.checker.refused(operations)
		return
	}
	view := h.status.View
	s.call(h, func() { s.propose(h, view, operations, filler) })
}

func (s *simulation) sendRead(h *host, view core.ViewNumber) {
	s.client.lastToken++
	token, floor := s.client.lastToken, s.checker.visible
	s.call(h, func() { s.readBarrier(h, view, token, floor) })
}

// propose runs when the replica receives the request.
func (s *simulation) propose(h *host, view core.ViewNumber, operations operationRange, filler int) {
	payloads := s.arena.payloads[:0]
	for o := operations.first; o <= operations.last; o++ {
		payload := s.arena.bytes.take(operationBytes + filler)
		o.encode(payload)
		payloads = append(payloads, payload)
	}
	s.arena.payloads = payloads
	first, err := h.replica.Propose(view, payloads)
	if err != nil {
		if s.tracing() {
			s.trace(h, "rejects operations %d to %d: %v", operations.first, operations.last, err)
		}
		s.coverRefusal(err)
		s.checker.refused(operations)
		return
	}
	if s.tracing() {
		s.trace(h, "accepts operations %d to %d at %d", operations.first, operations.last, first)
	}
	for o := operations.first; o <= operations.last; o++ {
		op := first + core.OpNumber(o-operations.first)
		if other, taken := h.proposals[op]; taken {
			s.violated(claimAcknowledged, "r%d accepts operation %d at %d, where operation %d waits", h.id, o, op, other)
			return
		}
		h.proposals[op] = o
	}
}

func (s *simulation) coverRefusal(err error) {
	switch {
	case errors.Is(err, core.ErrNotPrimary):
		s.covered.count(EventNotPrimaryRefused)
	case errors.Is(err, core.ErrOverloaded):
		s.covered.count(EventOverloadRefused)
	default:
		s.violated(claimRuns, "unexpected error from Propose: %v", err)
	}
}

func (s *simulation) readBarrier(h *host, view core.ViewNumber, token uint64, floor core.OpNumber) {
	if err := h.replica.ReadBarrier(view, token); err != nil {
		s.covered.count(EventReadRefused)
		return
	}
	if s.tracing() {
		s.trace(h, "read %d, to see at least %d", token, floor)
	}
	h.reads[token] = floor
}
