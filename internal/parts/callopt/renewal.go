package callopt

import (
	"context"
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// RenewalDelay is how long a renewal waits in the queues like any other transaction, so that short ones can
	// finish.
	RenewalDelay = 100 * time.Millisecond
	// RenewalPriority then puts it first in every wait queue.
	RenewalPriority txn.Timestamp = 1 << 18
)

type (
	renewalKey struct{}
	formatKey  struct{}
)

// MarkRenewal returns a context in which a call of Update is a renewal: a transaction that extends a time to live, such
// as that of a tree's session. A renewal must not wait for a slow transaction, or its keys expire.
func MarkRenewal(ctx context.Context) context.Context {
	return context.WithValue(ctx, renewalKey{}, true)
}

// IsRenewal reports whether ctx derives from MarkRenewal.
func IsRenewal(ctx context.Context) bool { return ctx.Value(renewalKey{}) != nil }

// RenewalFormat describes values that contain their own expiry. All keys of one owner expire together.
type RenewalFormat interface {
	// Renewed reports whether two values of a key are equal except for the effects of renewals, and returns its owner.
	Renewed(key string, before, after []byte) (owner string, ok bool)
	// Extend returns a value with the expiry of its owner, and that expiry, or 0 if expiries does not have the owner.
	Extend(key string, value []byte, expiries map[string]txn.Timestamp) ([]byte, txn.Timestamp)
}

// TolerateRenewals returns a context for reads whose caller does not depend on the expiry of values in this format.
// If only renewals have changed those values, the transaction commits as if it had read the renewed ones. Otherwise,
// every renewal would abort a slow transaction. That does not apply to a key that it also reads with another context.
// All reads of one transaction must use the same format.
func TolerateRenewals(ctx context.Context, format RenewalFormat) context.Context {
	return context.WithValue(ctx, formatKey{}, format)
}

// ToleratedRenewals returns the format that was passed to TolerateRenewals, or nil.
func ToleratedRenewals(ctx context.Context) RenewalFormat {
	format, _ := ctx.Value(formatKey{}).(RenewalFormat)
	return format
}
