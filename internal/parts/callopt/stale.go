package callopt

import (
	"context"

	"github.com/viewline/viewline/txn"
)

type snapshotMinKey struct{}

// WithSnapshotMin returns a context in which ViewAgo reads no earlier than a timestamp, which must have been issued.
// Any replica that has resolved it may still serve the reads.
func WithSnapshotMin(ctx context.Context, least txn.Timestamp) context.Context {
	return context.WithValue(ctx, snapshotMinKey{}, least)
}

// SnapshotMin returns the timestamp of WithSnapshotMin, or 0.
func SnapshotMin(ctx context.Context) txn.Timestamp {
	least, _ := ctx.Value(snapshotMinKey{}).(txn.Timestamp)
	return least
}
