package group

import (
	"encoding/binary"
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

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

func (p *chunkedCheckpoint) bytes() uint64 { return uint64(len(p.chunks)) * chunkBytes }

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
		if p.received().Check(chunk, s.options.OmitTransfer) != nil {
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
