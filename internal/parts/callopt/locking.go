package callopt

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/txn"
)

// ErrUnlockable means that a transaction does something that the locks of its mode would not cover.
var ErrUnlockable = errors.New("two-phase locking does not support this transaction")

// LockingTerms accompanies every result of a mode with locks, because they differ from those of the textbook.
const LockingTerms = "With two-phase locking, timestamps and validation still run. " +
	"Locks are not replicated, and expire."

// LockDenied returns the verdict with which a clerk aborts a run that did not get a lock.
func LockDenied(shard txn.ShardID, oid string) txn.Verdict {
	return txn.Verdict{Status: txn.StatusRefused, Reason: txn.ConflictWithPrepared, Shard: shard, OIDs: []string{oid}}
}

// IsLockDenied reports whether a verdict is from LockDenied. Those of validation have an attempt.
func IsLockDenied(v txn.Verdict) bool {
	return v.Reason == txn.ConflictWithPrepared && v.Attempt == txn.Attempt{}
}

// Keys are the keys that a transaction will read and write.
type Keys struct{ Reads, Writes []string }

type keysKey struct{}

// Declare returns a context for the reads of a transaction that knows its keys. In a mode with locks, a read then locks
// the Writes among its keys exclusively, and also those that are not among the Reads. Other modes ignore it.
func Declare(ctx context.Context, keys Keys) context.Context {
	if !ModeOf(ctx).UsesLocks() {
		return ctx
	}
	return context.WithValue(ctx, keysKey{}, keys)
}

// Declared returns the keys that were passed to Declare.
func Declared(ctx context.Context) Keys {
	keys, _ := ctx.Value(keysKey{}).(Keys)
	return keys
}

// BackoffGrowth is the factor by which the limit of a backoff grows by default, as with the clerk's defaults.
const BackoffGrowth = 100

// The default backoffs of the modes with locks. TestLockingBackoff in cmd/viewline/internal/programs compares them with
// others. A shorter one can give no-wait slightly more commits, but with many more runs, which cost CPU time.
const (
	noWaitBackoff  = 300 * time.Microsecond
	waitDieBackoff = time.Millisecond
)

type backoffKey struct{}

// WithBackoff returns a context in which calls of Update back off for a random time below a limit, which starts at
// first and doubles with each retry. 0 selects the mode's default.
func WithBackoff(ctx context.Context, first time.Duration) context.Context {
	return context.WithValue(ctx, backoffKey{}, first)
}

// BackoffOf returns the first limit of the backoff, or 0 if the clerk's options apply.
func BackoffOf(ctx context.Context) time.Duration {
	first, _ := ctx.Value(backoffKey{}).(time.Duration)
	switch mode := ModeOf(ctx); {
	case first == 0 && mode == ModeNoWait:
		return noWaitBackoff
	case first == 0 && mode == ModeWaitDie:
		return waitDieBackoff
	default:
		return first
	}
}

type backoffLimitKey struct{}

// WithBackoffLimit returns a context in which the doubling of the backoff ends at limit. 0 selects the default.
func WithBackoffLimit(ctx context.Context, limit time.Duration) context.Context {
	if limit == 0 {
		return ctx
	}
	return context.WithValue(ctx, backoffLimitKey{}, limit)
}

// BackoffLimitOf returns the limit that was passed to WithBackoffLimit, or 0.
func BackoffLimitOf(ctx context.Context) time.Duration {
	limit, _ := ctx.Value(backoffLimitKey{}).(time.Duration)
	return limit
}

// IsReserved reports whether a transaction had to yield a key to the reservation or the lock of another one. The wire
// format has no reason for that. A real conflict with a prepared transaction names that transaction.
func IsReserved(v txn.Verdict) bool {
	return v.Reason == txn.ConflictWithPrepared && v.Other == txn.Attempt{} && len(v.OIDs) > 0
}
