package clerk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/locktable"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
)

// panicValidationTimeout bounds how long a function's panic is delayed while its reads are validated.
const panicValidationTimeout = time.Second

// selfConflictRuns is the number of consecutive conflicts with the same clerk that suggests a function that invalidates
// its own reads. Concurrent calls rarely cause a second one, because the retry has a reservation.
const selfConflictRuns = 2

// Update runs a function and commits its reads and writes as one transaction. After a conflict it retries the function
// until the transaction commits or ctx ends. The function may therefore run several times and must not have side
// effects. In a run that does not commit, its reads may be stale, mutually inconsistent, or written by a transaction
// that does not commit either. Calls that use the same hot keys take turns, mostly the oldest first. A run that
// takes much longer than is usual for its keys loses its turn. Later retries get longer ones, so it is not starved:
// a call ends within four runs, under the conditions in docs/guide/TRANSACTIONS.md#progress.
//
// Options.ConsistentReads gives every run a consistent state. With or without it, a transaction that writes nothing is
// not logged, and never has an unknown outcome.
//
// The function must write through its Txn. Clerk.Put is a separate transaction, so calling it on a key that the
// function has read causes a conflict in every run.
//
// Update returns nil if the transaction committed. If the function returns an error, the transaction aborts. Update
// first validates the function's reads, and retries the function if they were inconsistent. A panic is handled in the
// same way. Errors such as ErrUnavailable or the error of ctx are returned without this validation.
//
// If ctx has ended, the error also matches its cause, which may be the error of another call's function. So test for
// ErrOutcomeUnknown first, and check ctx.Err before you trust a match of your own error.
//
// The errors of Update itself are:
//   - ErrAborted: the transaction certainly did not commit. If ctx ended, the error wraps the context's error. If
//     it ended before the reads were validated, the function's own error appears only in the text.
//   - ErrCondition, ErrUnfit or ErrBounds: a condition or an atomic operation failed. The transaction had no effect.
//     A failed condition takes precedence, also over an ErrUnfit or ErrBounds that the function returns. Of several
//     failed conditions, or several operations that fail at the commit, the error describes the lowest key.
//   - an ErrAborted that wraps a *txn.LimitError or ErrSnapshotTooOld: the commit or the function is too slow for the
//     shards' history, and every retry would be too.
//   - ErrOutcomeUnknown: call Outcome with the Attempt of the *UnknownError.
//   - an error from before the commit, such as ErrUnavailable.
//
// If ctx has a deadline, and the call has been queued for so long that it cannot finish in time, it fails before the
// deadline with an error that wraps ErrOverloaded. If time runs out after conflicts, the error describes the last one.
func (c *Clerk) Update(ctx context.Context, update func(*Txn) error) error {
	u := c.newUpdateCall(ctx)
	err := u.run(ctx, update)
	if ranOutOfTime(ctx, err) {
		err = u.explainConflicts(err)
	}
	u.reservations.recordCall(ctx, err)
	c.reportTiming(u.watch)
	c.logIfSlow(ctx, u.trace, u.watch, err)
	return err
}

// explainConflicts adds the likely causes of its retries to the error of a call that has run out of time.
func (u *updateCall) explainConflicts(err error) error {
	if u.overlongRun > 0 {
		err = fmt.Errorf("%w; a run took %v, but the longest turn at a busy key is %v: shorten or split the function",
			err, u.overlongRun.Round(time.Millisecond), timeouts.ReservationMax)
	}
	if u.ownConflicts >= selfConflictRuns {
		err = fmt.Errorf("%w; the last %d conflicts were with this clerk's own writes: "+
			"if the function writes through the Clerk, use its Txn instead", err, u.ownConflicts)
	}
	return err
}

// updateCall is a call of Update in progress. Each run of its function has a Txn of its own.
//
// The plain protocol is optimistic: run the function, send its reads and writes to the shards, and if one of them
// rejects the commit, back off and run the function again. Four optimizations build on it:
//
//   - The call keeps its place in the wait queues of contended keys (reservation.go), and a retry waits for its turn.
//     With backoff alone, most runs on a hot key would be wasted, and a slow function could starve.
//   - Turns are short. A retry reads the keys of the previous run in one round, or gets their values with the rejection
//     (retry.go). A run that would block the queues for long gives up its turn (package turns).
//   - The first run may read from the clerk's cache (cache.go), which saves the round trips of its reads. Retries
//     bypass the cache, so that they join the queues.
//   - The commit timestamp is fetched during the reads, or by the shard (timestamp.go), which saves a round trip to the
//     coordinator.
//
// In BENCHMARKS.md, "Contention" measures the first two, and "Across regions" the last.
type updateCall struct {
	clerk        *Clerk
	ctx          context.Context // also ends the reads that the function makes with other contexts
	reservations reservations
	trace        *updateTrace  // nil unless slow calls are logged
	watch        *stopwatch    // nil without a trace or Hooks.Timed
	backoff      time.Duration // the next delay of retryAfterBackoff
	ownConflicts int           // the latest consecutive conflicts with transactions of this clerk
	// newest holds the values that came with the rejection of the current run, or nil. See knownForRetry.
	newest map[string]readValue
	// boundsConflicts counts the runs that were rejected because of a bounded add; see boundsConflictsMax.
	boundsConflicts int
	// rejected describes the last run that a shard has rejected.
	rejected footprint
	// backoffMax limits backoff.
	backoffMax time.Duration
	lockAge    locktable.Age // see beginLocking
	expiries   int           // see countExpiry
	// overlongRun is the duration of the longest run that has failed, if no turn could have covered it.
	overlongRun time.Duration
}

func (c *Clerk) newUpdateCall(ctx context.Context) *updateCall {
	u := &updateCall{clerk: c, ctx: ctx, trace: c.newTrace(ctx), backoff: c.options.BackoffMin}
	u.backoffMax = c.options.BackoffMax
	if first := callopt.BackoffOf(ctx); first > 0 {
		u.backoff, u.backoffMax = first, callopt.BackoffGrowth*first
	}
	u.reservations.init(ctx, c)
	if u.trace != nil || c.options.Hooks.Timed != nil {
		u.watch = c.newStopwatch()
	}
	return u
}

// run runs the function until it ends without a conflict, or ctx ends.
func (u *updateCall) run(ctx context.Context, update func(*Txn) error) error {
	defer u.reservations.release()
	var previous *AbortedError
	local := localValues{cache: u.clerk.cache}
	for {
		t := u.begin(local, previous != nil)
		conflict, err := t.run(ctx, update)
		u.trace.recordRun(conflict)
		if conflict == nil {
			return withConflict(ctx, previous, err)
		}
		u.ownConflicts++
		if conflict.Verdict.Other.ID.Clerk != u.clerk.id {
			u.ownConflicts = 0
		}
		u.watch.recordFailedRun()
		u.overlongRun = max(u.overlongRun, t.reservations().overlongRun())
		u.countExpiry(&t.view, conflict)
		if conflict.Cause == nil {
			err = u.awaitRetry(ctx)
			conflict.Cause = cmp.Or(ctxerr.Cause(ctx), err)
		}
		if conflict.Cause != nil {
			return conflict
		}
		previous, local = conflict, u.retryValues()
		u.reservations.beginRetry(u.newest != nil || !u.rejected.waitsByReading)
		u.reservations.resumeFunction()
	}
}

// begin starts the transaction of one run.
func (u *updateCall) begin(local localValues, isRetry bool) *Txn {
	u.newest = nil
	t := u.clerk.Begin()
	t.call, t.local, t.admitted, t.runKind = u, local, isRetry, callopt.RunOfUpdate(t.runKind)
	u.beginLocking(t)
	u.beginView(t, isRetry)
	return t
}

// retryMode says when the function runs again after a conflict.
type retryMode uint8

const (
	retryNow           retryMode = iota // the call is first in its queues, or its first read will wait for that
	retryWhenUnblocked                  // the call has a reservation, which may be behind older ones
	retryAfterBackoff                   // no shard has reported a reservation
)

func (u *updateCall) chooseRetry() retryMode {
	switch {
	case u.newest != nil, u.reservations.isGranted() && u.rejected.waitsByReading:
		return retryNow
	case u.reservations.isGranted():
		return retryWhenUnblocked
	default:
		return retryAfterBackoff
	}
}

// awaitRetry returns when the function should run again, or ctx has ended. Its only error is ErrOverloaded.
func (u *updateCall) awaitRetry(ctx context.Context) error {
	if u.reservations.recordRejection() {
		u.newest = nil
		u.rejected.waitsByReading = false
	}
	switch u.chooseRetry() {
	case retryNow:
	case retryWhenUnblocked:
		return u.reservations.awaitUnblocked(ctx, u.watch)
	case retryAfterBackoff:
		defer u.watch.start(stageBackoff).end()
		_ = u.clerk.backoff(ctx, u.backoff) // it fails only if ctx has ended
		u.backoff = min(2*u.backoff, cmp.Or(callopt.BackoffLimitOf(ctx), u.backoffMax))
	}
	return nil
}

// withConflict adds the conflict of the previous run to an error caused by the end of the context.
func withConflict(ctx context.Context, before *AbortedError, err error) error {
	if before == nil || !ranOutOfTime(ctx, err) {
		return err
	}
	var aborted *AbortedError
	var unknown *UnknownError
	switch {
	case errors.As(err, &unknown):
		unknown.Conflict = before
		return err
	case errors.As(err, &aborted):
		if aborted.Verdict.Reason == txn.ReasonNone {
			aborted.Verdict = before.Verdict
		}
		return err
	case errors.Is(err, ErrUnavailable):
		return fmt.Errorf("%w (retried after a conflict: %v)", err, before) //nolint:errorlint // only err describes the outcome
	default:
		return err
	}
}

// run runs the function once and ends the transaction. If the function panics, run validates its reads. It returns the
// conflict if they were inconsistent, and otherwise panics again.
func (t *Txn) run(ctx context.Context, update func(*Txn) error) (conflict *AbortedError, err error) {
	returned := false
	defer t.releaseLocks()
	defer t.Abort() // so that it cannot be used later
	defer func() {
		if returned {
			return
		}
		panicked := recover()
		if panicked == nil {
			return // runtime.Goexit
		}
		bounded, cancel := env.WithTimeout(ctx, t.clerk.env, panicValidationTimeout)
		defer cancel()
		if t.reads.len()+len(t.scans) > 0 && !t.commitCalled {
			_, err := t.validateReads(bounded, nil)
			conflict, _ = splitConflict(err)
		}
		if conflict == nil {
			panic(panicked)
		}
	}()
	failure := ctxerr.Filter(ctx, update(t))
	returned = true
	return t.end(ctx, failure)
}

// end commits, or validates the reads of a function that returned an error. It returns either a conflict that calls for
// a retry, or the result of Update. If the function called Commit itself, the result is that of Commit.
func (t *Txn) end(ctx context.Context, failure error) (conflict *AbortedError, err error) {
	if denied := t.locks.denial(); denied != nil {
		return denied, nil
	}
	if failure == nil {
		failure = t.limitErr // it may be caused by inconsistent reads
	}
	switch {
	case t.commitCalled:
		err = t.result
	case failure == nil:
		_, err = t.Commit(ctx)
	case t.needsValidation(ctx, failure):
		var fault error
		fault, err = t.validateReads(ctx, failure)
		failure = cmp.Or(fault, failure)
	}
	conflict, err = splitConflict(err)
	switch {
	case conflict != nil:
		return conflict, nil
	case err == nil, errors.Is(failure, err):
		return nil, failure
	case failure == nil || t.commitCalled:
		return nil, err
	default:
		return nil, unvalidatedError(failure, err)
	}
}

// splitConflict separates a retryable conflict from other errors.
func splitConflict(err error) (conflict *AbortedError, other error) {
	if aborted, ok := errors.AsType[*AbortedError](err); ok && aborted.Cause == nil {
		return aborted, nil
	}
	return nil, err
}

// validateReads checks that all reads were valid at one point in time, and returns any fault at that time that takes
// precedence over the function's error. It checks nothing if a goroutine started by the function is still using the
// transaction.
func (t *Txn) validateReads(ctx context.Context, failure error) (fault, err error) {
	if !t.busy.CompareAndSwap(false, true) {
		return nil, ErrConcurrentUse
	}
	t.view.shared.lock()
	defer t.leave()
	if t.concurrent.Load() {
		return nil, ErrConcurrentUse
	}
	return t.diagnose(ctx, t.checksBefore(failure))
}

// commitReads commits only the reads. It returns the timestamp at which they were valid, or 0 if there are none.
func (t *Txn) commitReads(ctx context.Context) (txn.Timestamp, error) {
	check := t.beginAuxiliary()
	check.began, check.reads, check.scans, check.tolerant = t.began, t.reads, t.scans, t.tolerant
	t.dropUnusableTimestamps()
	check.takeTimestampsOf(t)
	// The commit of a transaction may have read outside its snapshot, and conditions refer to the present.
	if !t.commitCalled && len(t.conditions) == 0 && t.staleError() == nil {
		check.view = runView{isEnabled: t.view.isEnabled, at: t.view.at}
	}
	t.keepForRetry(nil) // the result of this commit supersedes an earlier rejection
	t.reservations().recordEarlyEnd()
	timestamp, err := check.Commit(ctx)
	// A key that was inserted and deleted again passes, but the function has already seen the conflict.
	return timestamp, cmp.Or(err, t.staleError()) // rule: StaleRunIsRetried
}

// unvalidatedError returns the error of Update when the function failed and its reads could not be validated. It wraps
// the reason, and includes the function's error only as text. It is always an AbortedError, because the validation
// writes nothing.
func unvalidatedError(failure, why error) error {
	result := &AbortedError{Cause: why}
	if aborted, ok := errors.AsType[*AbortedError](why); ok {
		*result = *aborted
	}
	result.Cause = fmt.Errorf("%w before the function's reads were validated; the function's error was: %v", result.Cause, failure) //nolint:errorlint // it may be wrong
	return result
}

// needsValidation reports whether the function's error may be caused by inconsistent reads, or a false condition.
func (t *Txn) needsValidation(ctx context.Context, failure error) bool {
	if t.reads.len()+len(t.scans) == 0 && len(t.checksBefore(failure)) == 0 && t.staleError() == nil {
		return false
	}
	if ctxerr.Caused(ctx, failure) {
		return false
	}
	for _, final := range []error{ErrUnavailable, ErrClosed, ErrRefused, ErrConcurrentUse} {
		if errors.Is(failure, final) {
			return false
		}
	}
	return true
}

// Put writes one key in its own transaction.
func (c *Clerk) Put(ctx context.Context, oid string, value []byte) error {
	return c.Update(ctx, func(t *Txn) error { return t.Put(oid, value) })
}

// Delete removes one key in its own transaction. Deleting an absent key is not an error.
func (c *Clerk) Delete(ctx context.Context, oid string) error {
	return c.Update(ctx, func(t *Txn) error { return t.Delete(oid) })
}

// Do is Update for a function with a result. It returns the result of the run that committed, or the zero value and an
// error.
func Do[T any](ctx context.Context, c *Clerk, update func(*Txn) (T, error)) (T, error) {
	var result, none T
	err := c.Update(ctx, func(t *Txn) (err error) {
		result, err = update(t)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

// DoView is View for a function with a result. It returns the zero value with an error.
func DoView[T any](ctx context.Context, c *Clerk, read func(*Snapshot) (T, error)) (T, error) {
	var result, none T
	err := c.View(ctx, func(s *Snapshot) (err error) {
		result, err = read(s)
		return err
	})
	if err != nil {
		return none, err
	}
	return result, nil
}
