package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Transaction is one committed transaction of a history.
type Transaction struct {
	// Name is used in error messages; if empty, the timestamp is used.
	Name string
	// TS is the position in the order that the store claims. It must be unique among the transactions that write.
	TS txn.Timestamp
	// Snapshot means that the transaction only reads, as of TS; it comes after a transaction with the same
	// timestamp. Several snapshots may have the same timestamp.
	Snapshot bool
	// Start and End are the times of the call and its response, on one monotonic clock. End is 0 if the caller never
	// got a response.
	Start, End uint64
	// Reads excludes reads of the transaction's own writes. A condition counts as a read with AnyVersion.
	Reads []Read
	// Ranges are the scanned ranges; Reads must include every key that was present in them. Only Serializable checks
	// them.
	Ranges []txn.Range
	// Writes has at most one element for each key.
	Writes []Write
}

// Read is the result of reading one key.
type Read struct {
	OID string
	// Version is the timestamp of the write that was read. It is ignored for an absent key, because a reader cannot see
	// whether the key was deleted again.
	Version txn.Timestamp
	Present bool
	// Value is a hash of the value, which is compared with that of the write; 0 skips the comparison.
	Value uint64
	// Bytes points to the value itself, which is compared with the result of replaying the writes that have an Entry;
	// nil skips the comparison. It is a pointer so that Read stays comparable.
	Bytes *[]byte
	// AnyVersion means that Version is unknown, as after a scan of keys only. Graph checks such a read only if the
	// key was absent.
	AnyVersion bool
}

// Write is a write of one key.
type Write struct {
	OID    string
	Delete bool
	Value  uint64 // a hash of the value, or 0
	// Entry is the write itself, or nil. It is required for an atomic operation or a write with a TTL; see WritesOf.
	Entry *txn.WriteEntry
	// Hashed means that the key's hashes come from Hash, so that they also verify the result of an atomic operation.
	// For arithmetic, the put of the number needs an Entry too.
	Hashed bool
}

// WritesOf converts a write set, such as that of clerk.Committed, and sets each Entry.
func WritesOf(entries []txn.WriteEntry) []Write {
	writes := make([]Write, len(entries))
	for i := range entries {
		writes[i] = Write{OID: entries[i].OID, Delete: entries[i].Kind == txn.Delete, Entry: &entries[i]}
	}
	return writes
}

// String returns the name of the transaction.
func (t *Transaction) String() string {
	kind := "transaction"
	if t.Snapshot {
		kind = "snapshot"
	}
	if t.Name == "" {
		return fmt.Sprintf("%s @%d", kind, t.TS)
	}
	return fmt.Sprintf("%s %s @%d", kind, t.Name, t.TS)
}

func (t *Transaction) endedBefore(time uint64) bool { return t.End != 0 && t.End < time }

// String describes the result of the read.
func (r Read) String() string {
	text := fmt.Sprintf("%q", r.OID)
	if !r.Present {
		text += " absent"
	}
	if !r.AnyVersion {
		text += fmt.Sprintf(" @%d", r.Version)
	}
	if r.Present && r.Bytes != nil {
		text += fmt.Sprintf(" = %.40q", *r.Bytes)
	}
	return text
}

// inOrder returns the transactions' indexes in the claimed order.
func inOrder(history []Transaction) []int32 {
	order := make([]int32, len(history))
	sorted := true
	for i := range history {
		order[i] = int32(i)
		sorted = sorted && (i == 0 || compareClaimed(&history[i-1], &history[i]) <= 0)
	}
	if !sorted {
		slices.SortFunc(order, func(a, b int32) int { return compareClaimed(&history[a], &history[b]) })
	}
	return order
}

// compareClaimed compares two transactions in the claimed order: by timestamp, and a snapshot after a transaction with
// the same timestamp. Snapshots with the same timestamp have no claimed order, so they are ordered by their start,
// which cannot contradict real time.
func compareClaimed(a, b *Transaction) int {
	if order := cmp.Compare(a.TS, b.TS); order != 0 {
		return order
	}
	if a.Snapshot != b.Snapshot {
		if b.Snapshot {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.Start, b.Start)
}

// keyTable assigns numbers to keys.
type keyTable struct {
	numbers map[string]int32
	oids    []string
}

func (t *keyTable) number(oid string) int32 {
	if number, ok := t.numbers[oid]; ok {
		return number
	}
	number := int32(len(t.oids))
	t.numbers[oid] = number
	t.oids = append(t.oids, oid)
	return number
}
