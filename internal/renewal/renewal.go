// Package renewal keeps the transactions that extend a time to live, such as that of a tree's session, from competing
// with ordinary ones. The packages that renew keys describe their calls to the clerk with context values, so that the
// clerk's API needs no options for this.
//
// A renewal must not wait for a slow transaction, or its keys expire: see Mark. A slow transaction that reads the keys
// must then not be aborted by every renewal, or it never commits: see Tolerate.
package renewal

import (
	"context"
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// PriorityDelay is how long a renewal waits in the queues like any other transaction, so that short ones can
	// finish.
	PriorityDelay = 100 * time.Millisecond
	// Priority then puts it first in every wait queue. Older shards ignore it as implausible.
	Priority txn.Timestamp = 1 << 18
)

type (
	markKey   struct{}
	formatKey struct{}
)

// Mark returns a context in which a call of Update is a renewal.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, markKey{}, true) }

// IsMarked reports whether ctx derives from Mark.
func IsMarked(ctx context.Context) bool { return ctx.Value(markKey{}) != nil }

// Format describes values that contain their own expiry. All keys of one owner expire together.
type Format interface {
	// Renewed reports whether two values of a key are equal except for the effects of renewals, and returns its owner.
	Renewed(key string, before, after []byte) (owner string, ok bool)
	// Extend returns a value with the expiry of its owner, and that expiry, or 0 if expiries does not have the owner.
	Extend(key string, value []byte, expiries map[string]txn.Timestamp) ([]byte, txn.Timestamp)
}

// Tolerate returns a context for reads whose caller does not depend on the expiry of values in this format. If only
// renewals have changed those values, the transaction commits as if it had read the renewed ones. That does not apply
// to a key that it also reads with another context. All reads of one transaction must use the same format.
func Tolerate(ctx context.Context, format Format) context.Context {
	return context.WithValue(ctx, formatKey{}, format)
}

// Tolerated returns the format that was passed to Tolerate, or nil.
func Tolerated(ctx context.Context) Format {
	format, _ := ctx.Value(formatKey{}).(Format)
	return format
}
