package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/recorder"
)

// caller is one of the concurrent clients of a run.
type caller struct {
	id      int
	options *Options
	running context.Context // of the run, without the deadline of a call
	history *recorder.Recorder
	clerk   *clerk.Clerk
	random  *rand.Rand
	zipf    *Zipf
	number  uint64 // of the current operation, from 1
	runs    uint64 // the largest number of attempts of one transaction

	staleness time.Duration
	usesLocks bool // saves each read a search of the table of modes
	activity  activity
	callState
}

// callState describes a caller's current operation.
type callState struct {
	readOnly bool // it reads a snapshot
	outcome  outcome
	// After an unknown outcome: the content of the commit, when it returned, and the result of the lookup.
	undecided clerk.Committed
	answered  time.Time
	resolved  *clerk.Outcome
}

// newCaller creates the caller with this index in r.callers.
func (r *run) newCaller(ctx context.Context, index int, random *rand.Rand) *caller {
	zipf, _ := NewZipf(random, uint64(r.options.Keys), r.options.Theta) // the options are valid
	r.callers[index] = &caller{
		id: r.firstCaller + index, options: &r.options, running: ctx, history: r.recorder.history,
		clerk: r.clerks[index%len(r.clerks)], random: random, zipf: zipf, staleness: r.options.staleness(),
		usesLocks: r.options.Concurrency.UsesLocks(),
	}
	return r.callers[index]
}

// update calls clerk.Update, adds the think time to each run, and counts the runs. In a run with a deadline, it
// resolves an unknown outcome.
func (c *caller) update(ctx context.Context, f func(*clerk.Txn) error) error {
	runs := uint64(0)
	err := c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		runs++
		if err := f(tx); err != nil {
			return err
		}
		return c.think(ctx)
	})
	c.runs, c.outcome.retries = max(c.runs, runs), max(runs, 1)-1
	if unknown, ok := errors.AsType[*clerk.UnknownError](err); ok && c.options.Deadline > 0 {
		return c.resolve(ctx, unknown)
	}
	return err
}

func (c *caller) think(ctx context.Context) error {
	pause := c.options.Think
	if c.options.StallFraction > 0 && c.random.Float64() < c.options.StallFraction {
		pause += c.options.Stall
	}
	if pause == 0 {
		return nil
	}
	return env.Sleep(ctx, env.Machine(), pause)
}

// put writes one key without reading it.
func (c *caller) put(ctx context.Context, oid string, value []byte) error {
	return c.update(ctx, func(tx *clerk.Txn) error { return tx.Put(oid, value) })
}

// getToWrite reads a key that the transaction will write. Only the modes with locks are told so.
func (c *caller) getToWrite(ctx context.Context, tx *clerk.Txn, oid string) ([]byte, error) {
	if c.usesLocks {
		return tx.GetForUpdate(ctx, oid)
	}
	return tx.Get(ctx, oid)
}

// read reads keys in one round or, with Options.Sequential, one after another. Only the modes with locks are told which
// keys the transaction writes.
func (c *caller) read(ctx context.Context, tx *clerk.Txn, oids, writes []string) (values []clerk.Value, err error) {
	if c.usesLocks {
		ctx = callopt.Declare(ctx, callopt.Keys{Reads: oids, Writes: writes})
	}
	if len(oids) > 0 && !c.options.Sequential {
		return tx.GetMulti(ctx, oids...)
	}
	for oid := range slices.Chunk(oids, 1) {
		value, err := tx.GetMulti(ctx, oid...)
		if err != nil {
			return nil, err
		}
		values = append(values, value...)
	}
	return values, nil
}

// unique returns a number that identifies the caller's current operation within the run.
func (c *caller) unique() uint64 { return uint64(c.id)<<32 | c.number }
