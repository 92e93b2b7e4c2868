package callopt

import "context"

type currentTimeKey struct{}

// WithCurrentTime returns a context for a call of Txn.Snapshot that only asks for the cluster's time. With consistent
// reads, it would otherwise get the time of the run's snapshot.
func WithCurrentTime(ctx context.Context) context.Context {
	return context.WithValue(ctx, currentTimeKey{}, true)
}

// NeedsCurrentTime reports whether ctx derives from WithCurrentTime.
func NeedsCurrentTime(ctx context.Context) bool { return ctx.Value(currentTimeKey{}) != nil }
