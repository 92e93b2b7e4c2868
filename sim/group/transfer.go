package group

import (
	"errors"

	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// checkpointCopy is a checkpoint in transit: from a state machine to its own disk in one piece, or chunk by chunk from
// one replica to another during one fetch attempt.
type checkpointCopy struct {
	from, to   int
	checkpoint checkpoint

	// The generations of the fetching and the serving process.
	toGeneration, fromGeneration uint32
	request                      transfer.Request
	chunked                      *chunkedCheckpoint
	// before is the number of chunks present at the beginning of the attempt, next the index of the next one.
	before, next uint64
	held         uint64 // the checkpoint's key in the source's host.held; 0: none
	gone         bool   // the other replica no longer has it
}

func (s *simulation) addCopy(t checkpointCopy) int {
	s.transfers = append(s.transfers, t)
	return len(s.transfers) - 1
}

// createCheckpoint starts to write a checkpoint of the machine's current state, concurrently with everything else.
func (s *simulation) createCheckpoint(h *host) {
	if h.creating || h.machine.applied < h.disk.checkpoint.meta.Op+s.profile.limits.checkpointEvery {
		return
	}
	h.creating = true
	number := s.addCopy(checkpointCopy{from: h.number, to: h.number, checkpoint: h.machine.checkpoint()})
	delay := s.diskRandom.span(0, 2*momentsPerTick)
	if s.diskRandom.chance(s.profile.disk.slow) {
		delay += s.diskRandom.span(0, 4*s.profile.disk.slowMax)
	}
	s.after(delay, eventCheckpointCreated, h, number)
}

// checkpointCreated handles a checkpoint that has become durable. If a newer one was fetched meanwhile, it is
// dropped.
func (s *simulation) checkpointCreated(h *host, number int) {
	h.creating = false
	created := s.transfers[number].checkpoint
	if created.meta.Op <= h.disk.checkpoint.meta.Op {
		return
	}
	s.covered.count(EventCheckpointCreated)
	s.trace(h, "checkpoint %d is durable", created.meta.Op)
	h.disk.install(created)
	s.call(h, func() { s.created(h, created.meta) })
}

// fetchTicksMax is the longest timeout of a fetch attempt.
const fetchTicksMax = 20

// fetchCheckpoint asks another replica for its newest checkpoint, or continues a partly received one.
func (s *simulation) fetchCheckpoint(h *host, wanted *core.FetchCheckpoint) {
	s.covered.count(EventCheckpointWanted)
	s.trace(h, "fetches checkpoint %d from r%d", wanted.Meta.Op, wanted.From)
	if h.fetching || wanted.From == h.id || wanted.From < 1 || int(wanted.From) > len(s.hosts) {
		s.violated(claimReady, "r%d fetches a checkpoint from r%d, fetching %v", h.id, wanted.From, h.fetching)
		return
	}
	h.fetching = true
	h.fetch = transfer.NewFetch(*wanted, h.replica.Sources(), s.options.OmitTransfer)
	if part := &h.disk.part; part.exists && h.fetch.Resume(part.identity, h.machine.applied) {
		s.verifyPart(h)
		s.countIf(part.generation != h.generation, EventTransferAfterRestart)
		part.generation = h.generation
	}
	s.attempt(h)
}

// attempt requests the missing chunks.
func (s *simulation) attempt(h *host) {
	request := h.fetch.Request()
	t := checkpointCopy{from: int(request.To - 1), to: h.number, toGeneration: h.generation, request: request}
	if request.Resume {
		t.before = h.disk.part.received().Chunks
		t.next = t.before
		s.trace(h, "resumes at chunk %d with r%d", t.next, request.To)
	}
	h.attempt = s.addCopy(t)
	if s.transferLost(h.number, t.from) {
		s.transferFails(h.attempt)
		return
	}
	s.events.push(event{at: s.now + s.transferRandom.span(1, momentsPerTick), kind: eventServeCheckpoint, argument: h.attempt})
}

func (s *simulation) transferLost(from, to int) bool {
	lost := s.transferRandom.chance(s.profile.process.transferLoss)
	return lost || s.network.isBlocked(from, to)
}

// transferFails tells the replica that wants a checkpoint, after a while, that the attempt has failed.
func (s *simulation) transferFails(number int) {
	s.covered.count(EventTransferLost)
	s.failAfter(number, s.transferRandom.span(1, fetchTicksMax)*momentsPerTick)
}

func (s *simulation) failAfter(number int, delay instant) {
	t := &s.transfers[number]
	s.events.push(event{at: s.now + delay, kind: eventCheckpointFailed, replica: t.to, generation: t.toGeneration, argument: number})
}

// attemptFailed handles a failed attempt. The transfer.Fetch decides what follows.
func (s *simulation) attemptFailed(h *host, number int) {
	t := &s.transfers[number]
	s.stopServing(t)
	here := uint64(0)
	if _, known := h.fetch.Identity(); known {
		here = h.disk.part.received().Chunks
	}
	switch h.fetch.Failed(t.gone, t.before, here) {
	case transfer.NextRetry:
		s.after(s.chunkRandom.span(1, momentsPerTick*instant(s.profile.limits.config.ResendTicks)), eventFetchAgain, h, 0)
	case transfer.NextOtherMember:
		s.attempt(h)
	case transfer.NextRestart:
		s.covered.count(EventTransferAnew)
		h.disk.part = partialCheckpoint{}
		s.attempt(h)
	case transfer.NextGiveUp:
		s.trace(h, "gives up fetching the checkpoint")
		h.fetch = nil
		s.call(h, func() { s.fetchFailed(h) })
	}
}

// chunkArrived handles the next chunk of an attempt; the first one comes with the identity of the checkpoint.
func (s *simulation) chunkArrived(h *host, number int) {
	t := &s.transfers[number]
	if t.next == t.before {
		begins, err := h.fetch.CheckHeader(t.chunked.identity, t.chunked.bytes())
		if err != nil {
			s.trace(h, "rejects a checkpoint: %v", err)
			s.attemptFailed(h, number)
			return
		}
		if begins {
			h.disk.part = partialCheckpoint{exists: true, identity: t.chunked.identity, generation: h.generation, from: t.request.To}
		}
		s.coverResumed(h, t)
	}
	if t.next < uint64(len(t.chunked.chunks)) {
		if err := s.takeChunk(h, s.maybeCorrupt(t.chunked.chunks[t.next])); err != nil {
			s.trace(h, "rejects chunk %d: %v", t.next, err)
			s.attemptFailed(h, number)
			return
		}
		t.next++
	}
	if t.next < uint64(len(t.chunked.chunks)) {
		s.sendChunk(number)
		return
	}
	s.lastChunk(h, number)
}

// takeChunk verifies a chunk and writes it. Some of the written chunks are synced.
func (s *simulation) takeChunk(h *host, chunk transfer.Chunk) error {
	p := &h.disk.part
	received := p.received()
	if err := errors.Join(h.fetch.CheckMore(received.Bytes), received.Check(chunk, s.options.OmitTransfer)); err != nil {
		s.covered.count(EventChunkRefused)
		return err
	}
	s.covered.count(EventChunkTaken)
	p.chunks = append(p.chunks, chunk)
	if s.profile.chunks.syncEvery > 0 && len(p.chunks)%s.profile.chunks.syncEvery == 0 {
		p.synced = len(p.chunks)
	}
	return nil
}

// lastChunk handles the end of the chunks, which may be complete or wrong.
func (s *simulation) lastChunk(h *host, number int) {
	t, p := &s.transfers[number], &h.disk.part
	if err := h.fetch.CheckEnd(p.received().Bytes); err != nil {
		s.attemptFailed(h, number)
		return
	}
	s.stopServing(t)
	from := h.fetch.From()
	h.fetch = nil
	if err := p.received().CheckDigest(&p.identity, transfer.DigestOf(p.checksums()), s.options.OmitTransfer); err != nil {
		s.trace(h, "drops a checkpoint: %v", err)
		h.disk.part = partialCheckpoint{}
		s.call(h, func() { s.fetchFailed(h) })
		return
	}
	c := checkpoint{meta: p.identity.Meta, state: p.state()}
	s.call(h, func() { s.installCheckpoint(h, c, from) })
}

func (s *simulation) fetchFailed(h *host) {
	h.fetching = false
	h.replica.CheckpointFailed()
}

// installCheckpoint makes a fetched checkpoint durable, restores it, and tells the replica. The process may die after
// the checkpoint is durable, and before the replica knows it.
func (s *simulation) installCheckpoint(h *host, c checkpoint, from core.ReplicaID) {
	h.fetching = false
	s.covered.count(EventTransferDone)
	s.trace(h, "installs checkpoint %d", c.meta.Op)
	if h.machine.applied >= c.meta.Op || h.witness && h.replica.Status().Applied >= c.meta.Op {
		h.replica.CheckpointFailed()
		return
	}
	s.checker.installs(h, c)
	if h.witness {
		s.checker.checkWitnessBase(h, c.meta.Op)
	}
	h.disk.install(c)
	if s.faultRandom.chance(4*s.profile.process.crashAtStep) && s.crash(h, true) {
		s.covered.count(EventCrashAfterInstall)
		return
	}
	h.installed = true
	h.machine.restore(c)
	before := h.replica.ProtocolState()
	h.replica.ResumeFrom(from)
	h.replica.CheckpointInstalled(c.meta)
	s.countIf(h.replica.ProtocolState().Epoch > before.Epoch, EventEnteredByCheckpoint)
}
