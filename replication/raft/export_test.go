package raft

import (
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/internal/wal/waltest"
)

// OpenUnsynced is OpenStorage without fsyncs, for tests that kill replicas but simulate no power loss. With all
// replicas on one busy disk an fsync may take a second, and an election needs four.
func OpenUnsynced(directory string, durability Durability) (*Storage, error) {
	return openStorage(directory, durability, storageTuning{unsynced: true, segments: wal.Tuning{
		Files: waltest.Unsynced{}, Bytes: 1 << 20, Grow: 16 << 10,
	}})
}
