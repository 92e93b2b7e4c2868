package rows

import "github.com/viewline/viewline/txn"

// The limits of extra history. Primaries enforce them, and commands forecast with them.
const (
	// ExtraMemoryShare is the fraction of the free memory that it may take.
	ExtraMemoryShare = 8
	// ExtraBytesSmall limits it if the free memory is unknown, or belongs to another program.
	ExtraBytesSmall = 8 << 20
	// ExtraGapsMax limits the gaps that scans must skip. A gap is an expired key, or up to GapKeysMax keys that one
	// transaction has deleted. Those are usually adjacent, so a scan passes them together.
	ExtraGapsMax = 10_000
	// GapKeysMax is the number of deleted keys in a gap.
	GapKeysMax = 100
)

// The approximate memory overhead of a key, and of each of its versions, as measured by BenchmarkSizes in shardserver.
const (
	KeyOverheadBytes     = 160
	VersionOverheadBytes = 96
)

// HistoryLimits are what a primary's driver knows about the room for extra history.
type HistoryLimits struct {
	// Regular is the version horizon without extra history, and Oldest the lowest one with it.
	Regular, Oldest txn.Timestamp
	// Previous is Regular as of the last step of this term, or 0.
	Previous txn.Timestamp
	// BytesMax limits its size, whatever is free. 0 means ExtraBytesSmall.
	BytesMax int64
	// SpareDiskBytes is the space on the disks that a commit needs.
	SpareDiskBytes int64
	// RowBytes is the average size of a row in the store, or 0 without one.
	RowBytes int64
}

// HistoryStatus describes a primary's extra history.
type HistoryStatus struct {
	// RoomBytes is the size that it may have now.
	RoomBytes int64
	// Large is set if dropping it takes several steps.
	Large bool
	// Unfinished is set if the last step has left changes to count or to drop.
	Unfinished bool
}
