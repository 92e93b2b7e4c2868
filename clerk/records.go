package clerk

import (
	"context"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/callopt"
)

// The gateway's idempotency records are ordinary keys to the shards. The clerk keeps them out of every range that does
// not lie inside their prefix, so that an application neither sees nor deletes them by accident.

// The bounds of Prefix(callopt.RecordPrefix).
const recordsFrom, recordsTo = callopt.RecordPrefix, "viewline/idempotency0"

func isInsideRecords(r Range) bool { return r.From >= recordsFrom && r.To != "" && r.To <= recordsTo }

// skipsRecords reports whether a range overlaps the records, and must leave them out.
func skipsRecords(ctx context.Context, r Range) bool {
	overlaps := r.From < recordsTo && (r.To == "" || r.To > recordsFrom)
	return overlaps && !isInsideRecords(r) && !callopt.IncludesRecords(ctx)
}

// scanParts are the one or two ranges that a scan reads, in its order. A transaction records each as a scan of its own,
// and so does not conflict with records between them.
type scanParts struct {
	first, second Range
	hasSecond     bool
}

// partsOf returns what remains of a valid range without the records that it skips.
func partsOf(ctx context.Context, within Range, reverse bool) scanParts {
	if !skipsRecords(ctx, within) {
		return scanParts{first: within}
	}
	below := Range{From: within.From, To: recordsFrom}
	above := Range{From: recordsTo, To: within.To}
	switch {
	case within.From >= recordsFrom:
		return scanParts{first: above}
	case within.To != "" && within.To <= recordsTo:
		return scanParts{first: below}
	case reverse:
		return scanParts{first: above, second: below, hasSecond: true}
	default:
		return scanParts{first: below, second: above, hasSecond: true}
	}
}

// recordFilter returns a function that reports whether a watch of these ranges omits an event, or nil if it omits none.
// A watch filters its events, because splitting its ranges could exceed the shards' limit on their number.
func recordFilter(ctx context.Context, ranges []Range) func(Event) bool {
	if !slices.ContainsFunc(ranges, func(r Range) bool { return skipsRecords(ctx, r) }) {
		return nil
	}
	inside := slices.DeleteFunc(slices.Clone(ranges), func(r Range) bool { return !isInsideRecords(r) })
	return func(e Event) bool {
		contains := func(r Range) bool { return r.Contains(e.OID) }
		return strings.HasPrefix(e.OID, callopt.RecordPrefix) && !slices.ContainsFunc(inside, contains)
	}
}
