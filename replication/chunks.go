package replication

import "errors"

// ErrCheckpointGone means that the checkpoint of a resumed transfer has been removed. A newer one exists.
var ErrCheckpointGone = errors.New("replication: the checkpoint has been removed")

// CheckpointRequest selects the checkpoint that a replica fetches from another.
type CheckpointRequest struct {
	// AtLeast is the smallest op-number that the newest checkpoint may have. It does not apply with Resume.
	AtLeast OpNumber
	// Resume is the header of a partly received checkpoint, to resume its transfer. If it is empty, the newest
	// checkpoint is sent.
	Resume []byte
	// First is the index of the first chunk to send.
	First uint64
}

// Chunk is a piece of a checkpoint.
type Chunk struct {
	// Index counts from 0.
	Index uint64
	// Checksum is a backend-specific checksum of the index and data. It is computed when the checkpoint is written, and
	// verified where the chunk is stored.
	Checksum uint32
	Data     []byte
}

// ChunkReader reads a checkpoint chunk by chunk. It must not be used by two goroutines at a time.
type ChunkReader interface {
	// Next returns the next chunk, which is valid until the next call. It returns io.EOF after the last chunk, and
	// only then.
	Next() (Chunk, error)
	// Close may be called at any point, and is idempotent.
	Close() error
}
