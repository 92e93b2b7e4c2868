// Package rowfiles connects a rows.Store to the files of checkpoints.
package rowfiles

import (
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/replication"
)

// Engine creates the stores of one replica. Each store is a private working copy: it is durable only as a part of a
// checkpoint, and changing it affects neither a checkpoint nor another store.
type Engine interface {
	// Create returns an empty store.
	Create() (Store, error)
	// Open returns a store with the content that Store.Save has added to a checkpoint, on this replica or another.
	Open(index replication.FileID, files replication.FileReader) (Store, error)
}

// Store is a rows.Store that can be a part of checkpoints.
type Store interface {
	rows.Store
	// Save adds the content to a checkpoint, and returns the file from which Engine.Open starts. Its cost depends on
	// the changes since the last call. It must not overlap with Ingest.
	Save(files replication.FileWriter) (index replication.FileID, err error)
	// Stats returns the store's statistics without I/O.
	Stats() Stats
	// Close discards the working copy. It may be called repeatedly, and during any other call, without waiting for
	// views and cursors to be released.
	Close() error
}

// Stats describes a Store.
type Stats struct {
	// DiskBytes is the size of the current tables.
	DiskBytes int64
	// Rows and RowBytes estimate the number of rows, and the uncompressed size of their keys and values.
	Rows, RowBytes int64
	// CacheHits and CacheMisses count the calls of Get by whether the row cache had the key.
	CacheHits, CacheMisses uint64
	// VerifiedAt is when all tables were last found intact, in Unix seconds, or 0.
	VerifiedAt int64
	// Damage is the first error that makes the store unusable, also one that a background compaction has found.
	Damage error
}

// Disk is what a node gives a shard replica so that it can spill.
type Disk struct {
	// Engine creates the replica's stores.
	Engine Engine
	// Claim replaces the replica's claim on the node's disk budget. It must not block. If it is nil, there is no limit.
	Claim func(rows.Claim) rows.Room
	// Declines, if set, reports whether a replica that has become the primary of a view on a nearly full disk must not
	// serve yet, because another may take the role. It must not block, and must eventually return false.
	Declines func(view uint64) bool
	// Failed is called once, in a goroutine of its own, when a store cannot be read. The shard server has then stopped
	// serving, applying and writing checkpoints, and the node must stop the replica.
	Failed func(error)
	// MemoryShare, if set, lowers the memory limit by which restored data return to memory. Shards that share a budget
	// each start with all of it as their limit, so together they would exceed it.
	MemoryShare func() int64
	// LoadShare, if set, replaces the memory limit of a replica that is loading a checkpoint and has not spilled. It
	// receives the live data so far.
	LoadShare func(dataBytes int64) int64
	// LogBytesMax, if set, returns the memory for the log, from which the checkpoint interval is derived. 0 is no limit.
	LogBytesMax func() int64
	// BackupWaits holds a backup to that limit too, although it then falls behind if its checkpoints are slow.
	BackupWaits bool
}
