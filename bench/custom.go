package bench

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync/atomic"

	"github.com/viewline/viewline/clerk"
)

// Workload defines the data, the transactions and the invariant of a benchmark; see Options.Workload. All its keys must
// start with Options.Prefix and a slash. Its methods may run in different processes, so they must not share state
// outside the store.
type Workload interface {
	// Load calls put for each key of the initial data, and returns the first error of put. It must not modify a value
	// afterwards.
	Load(put func(key string, value []byte) error) error
	// Next draws the input of a caller's next transaction. Callers are numbered from 0 across all client processes, and
	// call Next concurrently.
	Next(caller int, random *rand.Rand) Operation
	// Check returns an error if the data breaks the invariant. data yields every key in order, and can be read once.
	// The tally is the total effect of the transactions since Load, as the data shows it. A run fails unless it equals
	// the sum of the tallies that committed.
	Check(data iter.Seq2[string, []byte]) (tally int64, err error)
}

// Operation is one transaction of a Workload. Exactly one of Update and View must be set, and it may run several times.
// Any error but ErrRollback makes the run void.
type Operation struct {
	// Name is the transaction's type in Result.Types.
	Name string
	// Update is the function of a read-write transaction. Its tally is any effect that Workload.Check can add up, such
	// as the amount deposited, or 0.
	Update func(context.Context, *clerk.Txn) (tally int64, err error)
	// View is the function of a read-only transaction.
	View func(context.Context, *clerk.Snapshot) error
}

// ErrRollback ends an Operation without a write, as after a check of the balance. The operation counts as completed.
var ErrRollback = errors.New("bench: the workload rolled the transaction back")

// validateWorkload checks that a Workload accepts the options, and that it would ignore none.
func (o Options) validateWorkload() error {
	switch {
	case o.Workload == nil && o.Warehouses != 0:
		return fmt.Errorf("%w: kind %s has no warehouses", ErrOptions, o.Kind)
	case o.Workload == nil && o.Mix != "":
		return fmt.Errorf("%w: kind %s has no mixes", ErrOptions, o.Kind)
	case o.Workload == nil:
		return nil
	case o.isBuiltIn():
		return fmt.Errorf("%w: a Workload needs a Kind of its own, not %q", ErrOptions, o.Kind)
	}
	if _, err := o.Workload(o); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return nil
}

// customWorkload runs a Workload.
type customWorkload struct {
	Workload
	committed atomic.Int64 // the sum of the tallies
	found     inspection   // of the final data
}

func (w *customWorkload) operation(ctx context.Context, c *caller) (err error) {
	next := w.Next(c.id, c.random)
	c.outcome.typeName = next.Name
	var tally int64
	switch {
	case (next.Update == nil) == (next.View == nil):
		err = errors.New("it needs either Update or View")
	case next.View != nil:
		err = c.recordedView(ctx, next.View)
	default:
		err = c.update(ctx, func(tx *clerk.Txn) (err error) {
			tally, err = next.Update(ctx, tx)
			return err
		})
	}
	switch {
	case err == nil:
		w.committed.Add(tally)
	case errors.Is(err, ErrRollback):
		c.outcome.rolledBack = true
	default:
		return fmt.Errorf("operation %q: %w", next.Name, err)
	}
	return nil
}

func (w *customWorkload) audit() error { return w.found.compare(w.committed.Load()) }

// recordedView is view, but also records the reads of a function that fails, because a wrong read may be the cause. It
// retries if a current snapshot becomes too old, as it can during a fault.
func (c *caller) recordedView(ctx context.Context, read func(context.Context, *clerk.Snapshot) error) error {
	for ; ; c.outcome.retries++ {
		var failure error
		err := c.view(ctx, func(s *clerk.Snapshot) error {
			failure = read(ctx, s)
			return nil
		})
		if !errors.Is(failure, clerk.ErrSnapshotTooOld) || c.staleness > 0 {
			return errors.Join(err, failure)
		}
	}
}

// inspection is the result of Workload.Check.
type inspection struct {
	tally     int64
	violation error
}

// compare returns an error if the data broke the invariant, or does not show the tallies that committed.
func (i inspection) compare(committed int64) error {
	if i.violation == nil && i.tally != committed {
		return fmt.Errorf("the data shows a tally of %d, but the commits add up to %d", i.tally, committed)
	}
	return i.violation
}
