package txn

import (
	"errors"
	"fmt"
)

// Range is the keys in [From, To), in byte order. An empty To means no upper bound, so the zero Range contains all
// keys.
type Range struct{ From, To string }

// Contains reports whether a key is in the range.
func (r Range) Contains(oid string) bool { return oid >= r.From && (r.To == "" || oid < r.To) }

// Prefix returns the range of all keys with a prefix.
func Prefix(prefix string) Range {
	for i := len(prefix) - 1; i >= 0; i-- {
		if last := prefix[i]; last < 0xff { // trailing 0xff bytes cannot be incremented
			return Range{From: prefix, To: prefix[:i] + string([]byte{last + 1})}
		}
	}
	return Range{From: prefix}
}

// Successor returns the smallest key after oid. It may be one byte longer than OIDBytesMax.
func Successor(oid string) string { return oid + "\x00" }

// ErrRange matches the error for a range whose From is not below its To.
var ErrRange = errors.New("txn: From must be below To, also in a reverse scan")

// Check returns an ErrRange unless From is below To, or a *LimitError if one of the bounds is too long.
func (r Range) Check() error {
	if r.To != "" && r.From >= r.To {
		return fmt.Errorf("%w: the range begins at %.100q and ends before %.100q", ErrRange, r.From, r.To)
	}
	if longest := max(len(r.From), len(r.To)); longest > OIDBytesMax+1 {
		return &LimitError{Name: "end of a range in bytes", Limit: OIDBytesMax + 1, Actual: uint64(longest)}
	}
	return nil
}

// RangeEntry is a range that a transaction has scanned on one shard. Print is the fingerprint of the keys that it
// found; see KeyFingerprint. With NamesOnly, the fingerprint does not cover their values.
type RangeEntry struct {
	Range
	Print     uint64
	NamesOnly bool
	// Share is the fingerprint of the slots that the shard must serve, according to the clerk's map.
	Share uint64
}
