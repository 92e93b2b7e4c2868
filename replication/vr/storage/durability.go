package storage

import "github.com/viewline/viewline/replication/vr/core"

// Durability determines what a crash may lose. In every mode, a change of the view-number or last-normal view is on
// disk before its Write returns. Except with DurabilityMemory, so are all earlier writes.
type Durability = core.Durability

const (
	// DurabilitySync means that a Write with Sync is on disk when it returns. A power loss on all replicas loses
	// nothing.
	DurabilitySync = core.DurabilitySync
	// DurabilityAsync means that a Write without Sync is on disk at most 100 ms or 4 MiB later. A crash may lose the
	// newest writes, and leaves an earlier state of the storage.
	DurabilityAsync = core.DurabilityAsync
	// DurabilityMemory keeps the log and the checkpoint in memory until MarkClean writes them. A crash loses all
	// changes to them since the last clean shutdown.
	DurabilityMemory = core.DurabilityMemory

	durabilityCount = DurabilityMemory + 1
)

// logStatus says whether a log is new, in use, or was shut down cleanly. Its values are stored.
type logStatus uint8

const (
	// statusFresh means that the log has never been written.
	statusFresh logStatus = iota
	// statusRunning means that the log is in use, or that its process crashed.
	statusRunning
	// statusClean means that the last write was MarkClean.
	statusClean

	statusCount
)

// shutdownMarker records a log's status and the durability mode of its last write. It is stored in replica.db, in the
// same transaction as the log and the hard state, so it always matches them.
type shutdownMarker struct {
	durability Durability
	status     logStatus
}

// complete reports whether the log certainly contains every acknowledged write.
func (m shutdownMarker) complete() bool {
	return m.durability == DurabilitySync || m.status != statusRunning
}
