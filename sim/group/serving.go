package group

import (
	"errors"

	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// serveCheckpoint runs when the source replica opens a checkpoint: its newest one, or the one to be resumed.
func (s *simulation) serveCheckpoint(number int) {
	t := &s.transfers[number]
	server := s.hosts[t.from]
	if !server.running() || server.paused || s.transferLost(t.from, t.to) {
		s.transferFails(number)
		return
	}
	t.fromGeneration = server.generation
	if t.request.Resume {
		if t.held = server.holding.Resume(t.request.Identity); t.held > 0 {
			s.beginServing(server, number, server.held[t.held])
			return
		}
	}
	newest := s.splitCheckpoint(server, server.disk.checkpoint)
	switch err := server.holding.CheckRequest(&t.request, &newest.identity); {
	case server.disk.checkpoint.meta.Op == 0 && t.request.Resume:
		s.refuse(number, false)
	case errors.Is(err, transfer.ErrGone):
		s.refuse(number, true)
	case err != nil && (server.inMemory() || server.damaged || server.other != nil):
		s.transferFails(number) // it no longer has that checkpoint, or another incarnation of it had it
	case err != nil:
		s.violated(claimReady, "r%d is asked for checkpoint %d, which it named, and has %d",
			server.id, t.request.AtLeast, server.disk.checkpoint.meta.Op)
	default:
		s.hold(server, number, newest)
	}
}

// hold retains a checkpoint for the replica that fetches it.
func (s *simulation) hold(server *host, number int, newest *chunkedCheckpoint) {
	held, release, again, err := server.holding.Add(newest.identity)
	if release > 0 {
		s.covered.count(EventHeldReleased)
		delete(server.held, release)
	}
	switch {
	case err != nil:
		s.covered.count(EventHoldingBusy)
		s.refuse(number, false)
		return
	case again:
		newest = server.held[held]
	default:
		server.held[held] = newest
	}
	s.transfers[number].held = held
	s.beginServing(server, number, newest)
}

// beginServing sends the first chunk.
func (s *simulation) beginServing(server *host, number int, p *chunkedCheckpoint) {
	t := &s.transfers[number]
	t.chunked = p
	s.trace(server, "gives chunk %d of checkpoint %d to r%d", t.next, p.identity.Meta.Op, t.to+1)
	s.scheduleChunk(number, s.transferRandom.span(1, 6*momentsPerTick))
}

// sendChunk sends the next chunk, if the connection and the checkpoint still exist.
func (s *simulation) sendChunk(number int) {
	t := &s.transfers[number]
	server := s.hosts[t.from]
	lost := s.chunkRandom.chance(s.profile.process.transferLoss/4) || s.network.isBlocked(t.from, t.to)
	switch {
	case !server.running() || server.generation != t.fromGeneration || server.paused || lost:
		s.transferFails(number)
	case !server.holding.Holds(t.held):
		s.refuse(number, true)
	default:
		s.scheduleChunk(number, s.chunkRandom.span(1, s.profile.chunks.everyMax))
	}
}

func (s *simulation) scheduleChunk(number int, takes instant) {
	t := &s.transfers[number]
	s.events.push(event{at: s.now + takes, kind: eventCheckpointArrived, replica: t.to, generation: t.toGeneration, argument: number})
}

// refuse responds that the checkpoint no longer exists, or that no more checkpoints can be retained.
func (s *simulation) refuse(number int, gone bool) {
	s.countIf(gone, EventCheckpointGone)
	s.transfers[number].gone = gone
	s.failAfter(number, s.chunkRandom.span(1, momentsPerTick))
}

// stopServing handles the end of an attempt on the serving side.
func (s *simulation) stopServing(t *checkpointCopy) {
	server, held := s.hosts[t.from], t.held
	t.held = 0
	if held == 0 || !server.running() || server.generation != t.fromGeneration || !server.holding.Leave(held) {
		return
	}
	if s.profile.chunks.holdTimeout == 0 {
		s.expire(server, held)
		return
	}
	server.held[held].idleSince = s.now
	s.after(s.profile.chunks.holdTimeout, eventHoldExpires, server, int(held))
}

// holdExpires handles a checkpoint that has had no readers for a while.
func (s *simulation) holdExpires(server *host, held uint64) {
	if p := server.held[held]; p != nil && s.now-p.idleSince >= s.profile.chunks.holdTimeout {
		s.expire(server, held)
	}
}

func (s *simulation) expire(server *host, held uint64) {
	if server.holding.Expire(held) {
		s.countIf(s.profile.chunks.holdTimeout > 0, EventHeldExpired)
		delete(server.held, held)
	}
}

// created tells a replica that its own checkpoint is durable, and above which held checkpoint the log is kept.
func (s *simulation) created(h *host, meta core.CheckpointMeta) {
	least, released := h.holding.Advance(meta.Op)
	for _, number := range released {
		s.covered.count(EventHeldReleased)
		delete(h.held, number)
	}
	s.countIf(least > 0 && least < meta.Op, EventLogHeld)
	kept := h.replica.Status().FirstRetained
	h.replica.RetainAbove(least)
	h.replica.CheckpointCreated(meta)
	s.checker.keepsHeld(h, kept)
}

// keepsHeld checks that a replica's new checkpoint has not removed entries from the log that the readers of a held
// one need.
func (c *checker) keepsHeld(h *host, before core.OpNumber) {
	first, lost := h.replica.Status().FirstRetained, core.OpNumber(0)
	for _, p := range h.held {
		if above := p.identity.Meta.Op; before <= above+1 && first > above+1 {
			lost = max(lost, above)
		}
	}
	if lost > 0 && !c.s.options.OutcomesOnly {
		c.s.violated(claimHeld, "r%d keeps its log from %d on, and holds checkpoint %d for others", h.id, first, lost)
	}
}

// coverResumed counts an attempt that continues a partly received checkpoint.
func (s *simulation) coverResumed(h *host, t *checkpointCopy) {
	if t.before == 0 {
		return
	}
	first := t.request.To == h.disk.part.from
	s.countIf(first, EventTransferGoesOn)
	s.countIf(!first, EventTransferElsewhere)
	h.disk.part.from = t.request.To
}
