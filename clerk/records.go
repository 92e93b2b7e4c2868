package clerk

import (
	"context"
	"slices"

	"github.com/viewline/viewline/internal/callopt"
)

// The gateway's idempotency records are ordinary keys to the shards. The clerk keeps them out of every range that does
// not lie inside their prefix, so that an application neither sees nor deletes them by accident.

// records is the range of the gateway's records.
var records = Prefix(callopt.RecordPrefix)

func isInsideRecords(r Range) bool { return r.From >= records.From && r.To != "" && r.To <= records.To }

// skipsRecords reports whether a range overlaps the records, and must leave them out.
func skipsRecords(ctx context.Context, r Range) bool {
	overlaps := r.From < records.To && (r.To == "" || r.To > records.From)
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
	below := Range{From: within.From, To: records.From}
	above := Range{From: records.To, To: within.To}
	switch {
	case within.From >= records.From:
		return scanParts{first: above}
	case within.To != "" && within.To <= records.To:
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
		return records.Contains(e.OID) && !slices.ContainsFunc(inside, func(r Range) bool { return r.Contains(e.OID) })
	}
}
