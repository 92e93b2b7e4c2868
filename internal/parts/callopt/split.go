package callopt

import "context"

type splitKey struct{}

// WithSplitReads returns a context that says what a read does if the values of one shard exceed a response. By default,
// it reads them in several. Otherwise it returns a *txn.LimitError, which bounds the memory of a caller that reads
// keys whose sizes it does not know.
func WithSplitReads(ctx context.Context, splits bool) context.Context {
	return context.WithValue(ctx, splitKey{}, splits)
}

// SplitsReads returns the setting of WithSplitReads.
func SplitsReads(ctx context.Context) bool { return ctx.Value(splitKey{}) != false }
