package callopt

import (
	"context"
	"errors"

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
	return context.WithValue(ctx, keysKey{}, keys)
}

// Declared returns the keys that were passed to Declare.
func Declared(ctx context.Context) Keys {
	keys, _ := ctx.Value(keysKey{}).(Keys)
	return keys
}

// IsReserved reports whether a transaction had to yield a key to the reservation or the lock of another one. The wire
// format has no reason for that. A real conflict with a prepared transaction names that transaction.
func IsReserved(v txn.Verdict) bool {
	return v.Reason == txn.ConflictWithPrepared && v.Other == txn.Attempt{} && len(v.OIDs) > 0
}
