package callopt

import (
	"context"

	"github.com/viewline/viewline/txn"
)

// Run describes a transaction to the layers above the clerk. Embedding it adds no exported name.
type Run struct {
	retried  bool
	snapshot *txn.Timestamp
	writes   Writes
	pipeline **Pipeline
}

// Writes are the buffered writes of a transaction.
type Writes interface {
	// Replacement returns the put or delete of a key, if the transaction has one. It makes no request, and records no
	// read.
	Replacement(key string) (_ txn.WriteEntry, found bool)
	// Exclusively runs a change whose writes depend on its reads, while no other goroutine of the transaction runs one.
	// If it has to wait, it first calls prefetch, unless that is nil.
	Exclusively(ctx context.Context, change func() error, prefetch func()) error
}

// NewRun returns the Run of a transaction from Begin, which keeps the timestamp of its consistent reads in snapshot,
// and its Pipeline in pipeline.
func NewRun(snapshot *txn.Timestamp, writes Writes, pipeline **Pipeline) Run {
	return Run{snapshot: snapshot, writes: writes, pipeline: pipeline}
}

// RunOfUpdate returns the Run of a transaction that is retried after a conflict.
func RunOfUpdate(r Run) Run {
	r.retried = true
	return r
}

func (r Run) embedded() Run { return r }

// IsRetried reports whether a transaction, which embeds a Run, is retried after a conflict.
func IsRetried(tx interface{ embedded() Run }) bool { return tx.embedded().retried }

// WritesOf returns the writes of a transaction.
func WritesOf(tx interface{ embedded() Run }) Writes { return tx.embedded().writes }

// SnapshotOf returns the timestamp at which a transaction claims that its reads so far are consistent, or 0. Checkers
// need it for the runs that do not commit.
func SnapshotOf(tx interface{ embedded() Run }) txn.Timestamp { return *tx.embedded().snapshot }
