package rows

import "github.com/viewline/viewline/txn"

// Space is a prefix that separates the kinds of rows.
type Space byte

const (
	// Data maps each key to its compacted version.
	Data Space = 'k'
	// Expiries has an entry for each key with a TTL: the expiry in big-endian order, followed by the key.
	Expiries Space = 'x'
)

// Key returns the key of a row in this space.
func (s Space) Key(key string) string { return string(rune(s)) + key }

// Iterate returns a cursor over a range of this space. Its keys include the prefix.
func (s Space) Iterate(reader Reader, r txn.Range, reverse bool) Cursor {
	if r.To == "" {
		return reader.Iterate(s.Key(r.From), (s + 1).Key(""), reverse)
	}
	return reader.Iterate(s.Key(r.From), s.Key(r.To), reverse)
}

// PageStepsMax limits the keys that one page examines, because the shard does nothing else meanwhile. A scan counts a
// run of absent keys as one.
const PageStepsMax = 4096

// Steps returns what a row costs a page. A value is read from the disk even if only its key is needed.
func Steps(value []byte) int { return 1 + len(value)>>10 }

// DiskState says whether a replica has a disk for its rows.
type DiskState uint8

// The states of a disk, by decreasing space.
const (
	NoDisk DiskState = iota
	DiskAvailable
	DiskFull      // the data must not grow
	DiskExhausted // only deletes have room
)

// Claim is the disk space that a shard needs beyond what it occupies.
type Claim struct {
	// Bytes are for its next checkpoint.
	Bytes int64
	// Spilled is set if it has a store, and TableBytes is the size of that.
	Spilled    bool
	TableBytes int64
}

// Room is the node's response to a Claim.
type Room struct {
	// Own is the state of the disk for this replica, and IfSpilled what that would be after a spill.
	Own, IfSpilled DiskState
	// Others is the state of the other members that a commit needs.
	Others DiskState
	// LogFull is set if the disk has no room even for deletes, so that the backend refuses all operations.
	LogFull bool
	// Crowded is set if the spare space of any member is needed for clients, so that a move must not add data.
	Crowded bool
	// FreeBytes are what a checkpoint may take. SpareBytes may be used before Own is DiskFull.
	FreeBytes, SpareBytes int64
	// WritableBytes may be used before Own is DiskExhausted, and OthersWritableBytes before Others is.
	WritableBytes, OthersWritableBytes int64
}

// WriteLimits are what the disks that a commit needs allow a primary to admit.
type WriteLimits struct {
	// Current is their state, and Settled the best recent one. A write that only Current forbids waits, because the
	// replicas are still freeing space.
	Current, Settled DiskState
	// BytesMax limits the writes of the transactions in flight. 0 is no limit.
	BytesMax int64
}

// Slowed begins the message for a writer that must wait for memory.
const Slowed = "writes are slowed while data go to disk"

// Status describes how far a replica has spilled, and what its driver must do next.
type Status struct {
	// SpillDue is set if the data have outgrown the memory, and the state needs a Store.
	SpillDue bool
	// Spilled is set once the first fold is done.
	Spilled bool
	// Frozen is set while rows wait for a checkpoint to fold them.
	Frozen bool
	// FreezeDue is set if enough rows are pending for a fold. Reclaimable is set if a fold would free disk space.
	FreezeDue, Reclaimable bool
	// Saturated is set while writers must wait for memory.
	Saturated bool
	// UnfoldedBytes is the approximate memory of the pending and frozen rows.
	UnfoldedBytes int64
	// FileBytes is the disk space for writing the live data in memory again.
	FileBytes int64
	// LogicalBytes is the size of the keys and newest values in memory, including the rows that wait for a fold.
	LogicalBytes int64
	// PendingRows is the number of changed keys that wait for a freeze.
	PendingRows int
}

// LoadLimit lets a replica spill while it loads a checkpoint.
type LoadLimit interface {
	// MemoryMax returns the limit of a replica that has this much live data in memory, or 0 for none.
	MemoryMax(dataBytes int64, spilled bool) int64
	// Create returns an empty store, or nil if the replica cannot spill now. It is called at most once.
	Create() Store
}
