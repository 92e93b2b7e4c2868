package txn

import (
	"errors"
	"fmt"
)

// Range is a part of the names of all objects, in the order of their bytes: from From on, and before To. If To is empty, the
// range has no end. So the zero Range has all names.
type Range struct{ From, To string }

// Contains reports whether a name lies in the range.
func (r Range) Contains(oid string) bool { return oid >= r.From && (r.To == "" || oid < r.To) }

// Prefix returns the range of all names that begin with a prefix.
func Prefix(prefix string) Range {
	for i := len(prefix) - 1; i >= 0; i-- {
		if last := prefix[i]; last < 0xff { // no name that begins with the prefix is larger than this one
			return Range{From: prefix, To: prefix[:i] + string([]byte{last + 1})}
		}
	}
	return Range{From: prefix}
}

// Successor returns the first name behind another one. It may be one byte longer than an oid can be.
func Successor(oid string) string { return oid + "\x00" }

// ErrRange matches the error of a range that no name can lie in.
var ErrRange = errors.New("txn: no name can lie in the range")

// Check returns an ErrRange if the range ends before it has begun, or a *LimitError if one of its ends is too long.
func (r Range) Check() error {
	if r.To != "" && r.From >= r.To {
		return fmt.Errorf("%w: it begins at %.100q and ends before %.100q", ErrRange, r.From, r.To)
	}
	if longest := max(len(r.From), len(r.To)); longest > OIDBytesMax+1 {
		return &LimitError{Name: "end of a range in bytes", Limit: OIDBytesMax + 1, Actual: uint64(longest)}
	}
	return nil
}

// RangeEntry is a range that a transaction has read: of the objects of one shard, the print of those that it has found. With
// NamesOnly, only which objects exist counts.
type RangeEntry struct {
	Range
	Print     uint64
	NamesOnly bool
}
