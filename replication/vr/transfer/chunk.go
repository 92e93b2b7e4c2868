package transfer

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/viewline/viewline/replication/vr/core"
)

// ErrChunk means that a chunk is out of order or fails its checksum, or that the digest of all chunks is wrong. The
// fault is always the sender's.
var ErrChunk = errors.New("vr: not a chunk of this checkpoint")

var errChecksum = errors.New("checksum mismatch")

// Identity identifies a checkpoint exactly: two with the same identity consist of the same chunks. (Replicas in the
// same state need not write the same bytes.)
type Identity struct {
	Meta core.CheckpointMeta
	// Digest is the SHA-256 of the checksums of all chunks, each as four little-endian bytes. With Files, it is
	// the SHA-256 of the manifest, which lists the SHA-256 of the head and of each file.
	Digest [sha256.Size]byte
	// Files means that the chunks are the manifest, the head and the files of a checkpoint (see vr.FileStorage).
	Files bool
}

// DigestOf returns the digest of chunks with these checksums.
func DigestOf(checksums []uint32) [sha256.Size]byte {
	var data []byte
	for _, sum := range checksums {
		data = binary.LittleEndian.AppendUint32(data, sum)
	}
	return sha256.Sum256(data)
}

// Checksum returns the checksum of a chunk: over its length, its index and its bytes.
func Checksum(index uint32, data []byte) uint32 {
	var header [8]byte
	binary.LittleEndian.PutUint32(header[:], uint32(len(data)))
	binary.LittleEndian.PutUint32(header[4:], index)
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(header[:], table), table, data)
}

// Received describes the received part of a checkpoint. Every chunk but the last has ChunkBytes.
type Received struct {
	Chunks, Bytes         uint64
	ChunkBytes, ChunksMax uint64
}

// Chunk describes a received chunk.
type Chunk struct {
	Index    uint64
	Checksum uint32
	Data     []byte
}

// Check returns an ErrChunk unless the chunk is the next one and intact.
func (r Received) Check(chunk Chunk) error {
	size := uint64(len(chunk.Data))
	switch {
	case chunk.Index != r.Chunks || r.Chunks > r.ChunksMax:
		return fmt.Errorf("%w: received chunk %d, but expected chunk %d", ErrChunk, chunk.Index, r.Chunks)
	case size == 0 || size > r.ChunkBytes || r.Bytes%r.ChunkBytes != 0:
		return fmt.Errorf("%w: chunk %d has %d bytes, after %d", ErrChunk, chunk.Index, size, r.Bytes)
	case Checksum(uint32(chunk.Index), chunk.Data) != chunk.Checksum: // rule: ChunkChecksum
		return fmt.Errorf("%w: chunk %d: %w", ErrChunk, chunk.Index, errChecksum)
	}
	return nil
}

// CheckDigest returns an ErrChunk unless the digest of the chunks is that of the checkpoint.
func (r Received) CheckDigest(identity *Identity, digest [sha256.Size]byte) error {
	if digest != identity.Digest { // rule: SameCheckpoint
		return fmt.Errorf("%w: the digest of %d chunks is %x, not %x", ErrChunk, r.Chunks, digest, identity.Digest)
	}
	return nil
}
