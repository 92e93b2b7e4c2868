package callopt

import (
	"context"

	"github.com/viewline/viewline/txn"
)

type watchEndKey struct{}

// WithWatchEnd declares that the caller leaves a watch at a mark, which must have been issued. The watch reaches it
// without delay, and sends no further request to a shard that has reached it.
func WithWatchEnd(ctx context.Context, mark txn.Timestamp) context.Context {
	return context.WithValue(ctx, watchEndKey{}, mark)
}

// WatchEnd returns the mark of WithWatchEnd, or 0.
func WatchEnd(ctx context.Context) txn.Timestamp {
	mark, _ := ctx.Value(watchEndKey{}).(txn.Timestamp)
	return mark
}
