package group

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/viewline/viewline/internal/base/omit"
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
	h.fetch = omit.In(s.options.Omit, transfer.NewFetch(*wanted, h.replica.Sources()))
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
	if err := errors.Join(h.fetch.CheckMore(received.Bytes), omit.In(s.options.Omit, received).Check(chunk)); err != nil {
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
	if err := omit.In(s.options.Omit, p.received()).CheckDigest(&p.identity, transfer.DigestOf(p.checksums())); err != nil {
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
	if s.archives(h) { // the archive has the log above the held checkpoints
		h.replica.CheckpointCreated(meta)
		return
	}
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

// chunkProfile describes how checkpoints are transferred. It has its own random stream.
type chunkProfile struct {
	// countMax is the maximum number of chunks of a checkpoint; 1: it is transferred in one step, and is not held.
	countMax int
	everyMax instant // between two chunks
	// Per thousand: chunks that are damaged during the transfer, and restarts that find a damaged chunk.
	damage, rot int
	// syncEvery is the number of chunks between syncs; 0: only at the end.
	syncEvery int
	// encodings is the number of different encodings that replicas use for the same state.
	encodings int
	// A checkpoint is held until it has not been read for holdTimeout, or until there are behindMax newer ones.
	holdTimeout instant
	behindMax   int
}

func drawChunks(seed uint64) chunkProfile {
	s := newStream(seed, streamChunks)
	drawn := chunkProfile{
		countMax: s.between(2, 9), everyMax: s.span(1, 3*momentsPerTick), damage: sometimes(&s, 5, 100), rot: sometimes(&s, 50, 500),
		syncEvery: s.between(0, 3), encodings: s.between(1, 2), holdTimeout: s.span(1, 60) * momentsPerTick, behindMax: s.between(0, 4),
	}
	if !s.chance(600) {
		return unchunked()
	}
	return drawn
}

// unchunked returns the profile for transfers without chunks.
func unchunked() chunkProfile { return chunkProfile{countMax: 1, everyMax: 1, encodings: 1} }

// The sizes of chunks, which are all equal here.
const (
	chunkBytes = 8
	chunksMax  = 64
)

// chunkedCheckpoint is a checkpoint that is split into chunks.
type chunkedCheckpoint struct {
	identity transfer.Identity
	chunks   []transfer.Chunk
	// idleSince is the time of the last read.
	idleSince instant
}

func (c *chunkedCheckpoint) bytes() uint64 { return uint64(len(c.chunks)) * chunkBytes }

// splitCheckpoint splits a checkpoint with one replica's encoding. The state is computed from all chunks, so no chunk
// fits another checkpoint.
func (s *simulation) splitCheckpoint(h *host, c checkpoint) *chunkedCheckpoint {
	encoding := mix(uint64(h.number%s.profile.chunks.encodings), c.state)
	count := 1 + int(encoding%uint64(s.profile.chunks.countMax))
	rest, sums := c.state, make([]uint32, count)
	p := &chunkedCheckpoint{identity: transfer.Identity{Meta: c.meta}, chunks: make([]transfer.Chunk, count)}
	for i := range p.chunks {
		value := mix(encoding, uint64(i))
		if i == count-1 {
			value = rest
		}
		rest ^= value
		data := binary.LittleEndian.AppendUint64(nil, value)
		sums[i] = transfer.Checksum(uint32(i), data)
		p.chunks[i] = transfer.Chunk{Index: uint64(i), Checksum: sums[i], Data: data}
	}
	p.identity.Digest = transfer.DigestOf(sums)
	return p
}

// partialCheckpoint is a partly received checkpoint on disk.
type partialCheckpoint struct {
	exists     bool
	identity   transfer.Identity
	chunks     []transfer.Chunk
	synced     int    // chunks
	generation uint32 // of the process that last wrote to it
	from       core.ReplicaID
}

func (p *partialCheckpoint) received() transfer.Received {
	count := uint64(len(p.chunks))
	return transfer.Received{Chunks: count, Bytes: count * chunkBytes, ChunkBytes: chunkBytes, ChunksMax: chunksMax}
}

func (p *partialCheckpoint) checksums() []uint32 {
	sums := make([]uint32, len(p.chunks))
	for i := range p.chunks {
		sums[i] = p.chunks[i].Checksum
	}
	return sums
}

// state computes the state from the chunks.
func (p *partialCheckpoint) state() (state uint64) {
	for i := range p.chunks {
		state ^= binary.LittleEndian.Uint64(p.chunks[i].Data)
	}
	return state
}

// losePart applies the end of a process, or a power failure, to a partly received checkpoint.
func (s *simulation) losePart(h *host, powerFails bool) {
	p := &h.disk.part
	if h.inMemory() || s.profile.chunks.countMax == 1 {
		h.disk.part = partialCheckpoint{}
		return
	}
	if p.exists && powerFails {
		p.chunks = p.chunks[:p.synced+s.chunkRandom.below(len(p.chunks)-p.synced+1)]
	}
	p.synced = min(p.synced, len(p.chunks))
	if len(p.chunks) > 0 && s.chunkRandom.chance(s.profile.chunks.rot) {
		at := s.chunkRandom.below(len(p.chunks))
		p.chunks[at] = damagedChunk(p.chunks[at])
	}
}

// verifyPart verifies the received chunks in order, and truncates at the first damaged one.
func (s *simulation) verifyPart(h *host) {
	p := &h.disk.part
	found := p.chunks
	p.chunks = nil
	for _, chunk := range found {
		if omit.In(s.options.Omit, p.received()).Check(chunk) != nil {
			s.covered.count(EventPartCut)
			break
		}
		p.chunks = append(p.chunks, chunk)
	}
	p.synced = min(p.synced, len(p.chunks))
}

// maybeCorrupt returns a chunk as the network delivers it.
func (s *simulation) maybeCorrupt(chunk transfer.Chunk) transfer.Chunk {
	if s.profile.chunks.damage > 0 && s.chunkRandom.chance(s.profile.chunks.damage) {
		return damagedChunk(chunk)
	}
	return chunk
}

func damagedChunk(chunk transfer.Chunk) transfer.Chunk {
	chunk.Data = slices.Clone(chunk.Data)
	chunk.Data[0] ^= 1
	return chunk
}
