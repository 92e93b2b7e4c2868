package callopt

import "context"

// RecordPrefix is the default prefix of the gateway's idempotency records. Scans, watches and range deletes skip it,
// unless their range lies inside it.
const RecordPrefix = "viewline/idempotency/"

type recordsKey struct{}

// IncludeRecords returns a context in which scans, watches and range deletes treat the keys under RecordPrefix like
// any others. A copy of the store needs them, or a request that is retried against the copy would apply twice.
func IncludeRecords(ctx context.Context) context.Context {
	return context.WithValue(ctx, recordsKey{}, true)
}

// IncludesRecords reports whether ctx derives from IncludeRecords.
func IncludesRecords(ctx context.Context) bool { return ctx.Value(recordsKey{}) != nil }
