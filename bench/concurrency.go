package bench

import (
	"cmp"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchmode"
	"github.com/viewline/viewline/txn"
)

// Concurrency selects how transactions handle hot keys. OCC, Queues, Dependencies and Default each add one mechanism
// to the one before. NoWait and WaitDie are baselines with two-phase locking. All of them validate by the same rules.
type Concurrency string

// The concurrency modes.
const (
	// OCC is plain optimistic concurrency control: after a conflict, a transaction backs off and runs again.
	// GetForUpdate is the same as Get. It is clerk.Optimistic.
	OCC Concurrency = "occ"
	// Queues adds wait queues, in which the transactions on a hot key take turns.
	Queues Concurrency = "queues"
	// Dependencies adds commit dependencies, with which a multi-shard transaction prepares before its predecessor is
	// decided. It is clerk.Speculative.
	Dependencies Concurrency = "dependencies"
	// Default adds that every run sees one state. It is the default of clerk.Options.Concurrency.
	Default Concurrency = "default"
	// NoWait is two-phase locking, in which a transaction backs off and runs again if a lock is taken. The locks are
	// not replicated, and expire. A Workload must read the keys that it writes with GetForUpdate, and its updates must
	// have no scans or conditions.
	NoWait Concurrency = "no-wait"
	// WaitDie is NoWait, except that a transaction waits for the locks of younger ones.
	WaitDie Concurrency = "wait-die"
)

// UsesLocks reports whether the mode is a form of two-phase locking.
func (c Concurrency) UsesLocks() bool { return c.mode().Clerk.UsesLocks() }

// mode returns the zero Mode, which selects the clerk's defaults, for an empty or unknown name.
func (c Concurrency) mode() benchmode.Mode {
	mode, _ := benchmode.Find(string(c))
	return mode
}

func (c Concurrency) validate() error {
	if _, found := benchmode.Find(string(c)); !found && c != "" {
		return fmt.Errorf("%w: unknown concurrency mode %q; use %s", ErrOptions, c, benchmode.Choices())
	}
	return nil
}

// clerkBackoff is the default of clerk.Options.BackoffMin.
const clerkBackoff = time.Millisecond

// EffectiveBackoff returns Backoff or, if that is 0, the default of the mode. It assumes that the clerks of the Target
// have the default BackoffMin.
func (o Options) EffectiveBackoff() time.Duration {
	return cmp.Or(o.Backoff, o.Concurrency.mode().Backoff, clerkBackoff)
}

// clerkOptions returns the options of the callers' clerks.
func (o Options) clerkOptions() benchload.ClerkOptions {
	options := benchload.ClerkOptions{
		ConsistentReads: o.ConsistentReads, Backoff: o.Backoff, BackoffLimit: o.BackoffLimit,
	}
	if o.Concurrency != Default {
		options.Concurrency = string(o.Concurrency)
	}
	return options
}

// lockDeniedReason is the key in Result.Aborts for the runs that did not get a lock.
const lockDeniedReason = "lock denied"

// countStaleReads sets StaleReads from the aborts, if the run used locks.
func (r *Result) countStaleReads() {
	if r.Options.Concurrency.UsesLocks() {
		r.StaleReads = new(r.Aborts[txn.StaleRead.String()] + r.Aborts[txn.ConflictWithPrepared.String()])
	}
}
