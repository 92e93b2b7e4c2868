package callopt

import (
	"context"
	"time"
)

// Deletion has the settings for a call of Clerk.DeleteRange, which may take hours.
type Deletion struct {
	// InBatches keeps the transactions small even if one could delete the range, because a large one pauses its shards.
	InBatches bool
	// Timeout, if set, limits each transaction.
	Timeout time.Duration
	// Progress, if set, receives the number of deleted keys after each transaction of a range that does not fit one.
	Progress func(deleted int)
}

type deletionKey struct{}

// WithDeletion returns a context in which Clerk.DeleteRange uses these settings.
func WithDeletion(ctx context.Context, deletion Deletion) context.Context {
	return context.WithValue(ctx, deletionKey{}, deletion)
}

// DeletionOf returns the settings that were passed to WithDeletion, or the zero Deletion.
func DeletionOf(ctx context.Context) Deletion {
	deletion, _ := ctx.Value(deletionKey{}).(Deletion)
	return deletion
}
