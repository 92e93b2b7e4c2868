package replication

import (
	"encoding/hex"
	"io"
)

// FileID identifies an immutable checkpoint file by the SHA-256 of its content. An ID therefore never refers to other
// bytes, on this replica or another.
type FileID [32]byte

// String returns the ID in hexadecimal.
func (id FileID) String() string { return hex.EncodeToString(id[:]) }

// FileSnapshot is a Snapshot that can be stored as a small head and immutable files. Consecutive checkpoints share
// files, so each writes only what has changed. A state machine that returns one must implement FileRestorer, and may
// return one only if every member of the group can restore it.
type FileSnapshot interface {
	Snapshot
	// WriteFiles writes the state. A storage that supports files calls it instead of WriteTo: at most once, from any
	// goroutine. The checkpoint consists of the head and of the files passed to Create or Keep. It may be discarded
	// even if WriteFiles returns nil.
	WriteFiles(head io.Writer, files FileWriter) error
}

// FileWriter collects the files of one checkpoint. It is valid until WriteFiles returns, and not safe for concurrent
// use.
type FileWriter interface {
	// Create adds a file with the bytes that write produces.
	Create(write func(io.Writer) error) (FileID, error)
	// Keep adds stored files to the checkpoint without writing them again. If the storage lacks any of them, Keep adds
	// none and returns false. A storage has at least the files of its newest checkpoint.
	Keep(ids ...FileID) bool
}

// FileRestorer is a StateMachine that can restore what FileSnapshot.WriteFiles wrote.
type FileRestorer interface {
	// RestoreFiles replaces the whole state, like Restore.
	RestoreFiles(head io.Reader, files FileReader) error
}

// FileReader reads the files of one checkpoint. It is valid until RestoreFiles returns.
type FileReader interface {
	// Open opens a file of the checkpoint. If the content does not match the ID, Read returns an error instead of io.EOF.
	Open(id FileID) (io.ReadCloser, error)
}
