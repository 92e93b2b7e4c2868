package clerk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/renewal"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// panicValidationTimeout bounds how long a function's panic is delayed while its reads are validated.
const panicValidationTimeout = time.Second

// Update runs a function and commits its reads and writes as one transaction. After a conflict it retries the function
// until the transaction commits or ctx ends. The function may therefore run several times and must not have side
// effects. In a run that does not commit, its reads may be stale, mutually inconsistent, or written by a transaction
// that does not commit either. Calls that use the same hot keys wait for each other, the oldest first, so a slow function
// delays the others but is not starved by them.
//
// Update returns nil if the transaction committed. If the function returns an error, the transaction aborts. Update
// first validates the function's reads, and retries the function if they were inconsistent. A panic is handled in the
// same way. Errors such as ErrUnavailable or the error of ctx are returned without this validation.
//
// Otherwise the error is one of:
//   - ErrAborted: the transaction certainly did not commit. If ctx ended, the error wraps the context's error. If
//     it ended before the reads were validated, the function's own error appears only in the text.
//   - ErrCondition or ErrUnfit: a condition or an atomic operation failed. The transaction had no effect.
//   - ErrOutcomeUnknown: call Outcome with the Attempt of the *UnknownError.
//   - an error from before the commit, such as ErrUnavailable.
//
// If ctx ends after conflicts, the error describes the last one.
func (c *Clerk) Update(ctx context.Context, update func(*Txn) error) error {
	course := c.newTrace(ctx)
	err := c.update(ctx, course, update)
	c.logIfSlow(ctx, course, err)
	return err
}

func (c *Clerk) update(ctx context.Context, course *updateTrace, update func(*Txn) error) error {
	pause := c.options.BackoffMin
	var before *AbortedError
	t := c.begin(nil, nil, course)
	t.reservations = c.newReservations(t.began)
	t.reservations.isRenewal = renewal.IsMarked(ctx)
	defer t.reservations.release()
	t.cache = c.cache // only the first run uses the cache: retries queue at the shards, which prevents starvation
	for ; ; t = c.begin(t.reservations, t.newest, course) {
		conflict, err := t.run(ctx, update)
		course.recordRun(conflict)
		if conflict == nil {
			return withConflict(ctx, before, err)
		}
		switch began := course.now(); {
		case t.newest != nil: // the transaction is first in its queues
		case t.reservations.isGranted():
			t.reservations.awaitUnblocked(ctx)
			course.spend(stageQueued, began)
		default:
			_ = c.backoff(ctx, pause) // it fails only if ctx has ended
			course.spend(stageBackoff, began)
			pause = min(2*pause, c.options.BackoffMax)
		}
		if conflict.Cause = context.Cause(ctx); conflict.Cause != nil {
			return conflict
		}
		before = conflict
		t.reservations.beginRetry()
	}
}

// withConflict adds the conflict of the previous run to an error caused by the end of the context.
func withConflict(ctx context.Context, before *AbortedError, err error) error {
	var aborted *AbortedError
	var unknown *UnknownError
	switch {
	case before == nil || err == nil || ctx.Err() == nil:
		return err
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
			conflict, _ = splitConflict(t.validateReads(bounded))
		}
		if conflict == nil {
			panic(panicked)
		}
	}()
	failure := update(t)
	returned = true
	return t.end(ctx, failure)
}

// end commits, or validates the reads of a function that returned an error. It returns either a conflict that calls for
// a retry, or the result of Update. If the function called Commit itself, the result is that of Commit.
func (t *Txn) end(ctx context.Context, failure error) (conflict *AbortedError, err error) {
	if failure == nil {
		failure = t.limitErr // it may be caused by inconsistent reads
	}
	switch {
	case t.commitCalled:
		err = t.result
	case failure == nil:
		_, err = t.Commit(ctx)
	case t.needsValidation(ctx, failure):
		err = t.validateReads(ctx)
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
	if errors.As(err, &conflict) && conflict.Cause == nil {
		return conflict, nil
	}
	return nil, err
}

// validateReads checks that all reads were valid at one point in time. It checks nothing if a goroutine started by the
// function is still using the transaction.
func (t *Txn) validateReads(ctx context.Context) error {
	if !t.busy.CompareAndSwap(false, true) {
		return ErrConcurrentUse
	}
	defer t.leave()
	if t.concurrent.Load() {
		return ErrConcurrentUse
	}
	_, err := t.commitReads(ctx)
	return err
}

// commitReads commits only the reads. It returns the timestamp at which they were valid, or 0 if there are none.
func (t *Txn) commitReads(ctx context.Context) (txn.Timestamp, error) {
	check := t.clerk.begin(t.reservations, nil, t.trace)
	check.began, check.reads, check.scans, check.tolerated = t.began, t.reads, t.scans, t.tolerated
	timestamp, err := check.Commit(ctx)
	t.newest = check.newest
	return timestamp, err
}

// unvalidatedError returns the error of Update when the function failed and its reads could not be validated. It wraps
// the reason, and includes the function's error only as text. It is always an AbortedError, because the validation
// writes nothing.
func unvalidatedError(failure, why error) error {
	result := &AbortedError{Cause: why}
	var aborted *AbortedError
	var unknown *UnknownError
	switch {
	case errors.As(why, &aborted):
		*result = *aborted
	case errors.As(why, &unknown):
		*result = AbortedError{Attempt: unknown.Attempt, Cause: unknown.Cause, Last: unknown.Last}
	}
	result.Cause = fmt.Errorf("%w before the function's reads were validated; the function's error was: %v", result.Cause, failure) //nolint:errorlint // it may be wrong
	return result
}

// needsValidation reports whether the function's error may be caused by inconsistent reads.
func (t *Txn) needsValidation(ctx context.Context, failure error) bool {
	if t.reads.len()+len(t.scans) == 0 || ctx.Err() != nil && (errors.Is(failure, ctx.Err()) || errors.Is(failure, context.Cause(ctx))) {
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

// begin starts one run of Update, with the values that it need not read again.
func (c *Clerk) begin(reserved *reservations, known map[string]readValue, course *updateTrace) *Txn {
	t := c.Begin()
	t.reservations, t.known, t.trace = reserved, known, course
	return t
}

// readLocally adds the known and cached values to the reads, and returns the remaining keys.
func (t *Txn) readLocally(oids []string) (others []string) {
	if len(t.known) == 0 && t.cache == nil {
		return oids
	}
	for _, oid := range oids {
		if t.reads.has(oid) {
			continue
		}
		read, known := t.known[oid]
		if !known {
			if read, known = t.cache.get(oid, t.clerk.env); known {
				t.prefetchTimestamp()
			}
		}
		if !known || t.checkLimits(t.newKeys(oid), len(oid)) != nil { // the remote read reports the limit
			others = append(others, oid)
			continue
		}
		t.keys += t.newKeys(oid)
		t.bytes += len(oid)
		t.reads.set(oid, read)
	}
	return others
}

// recordNewest keeps the current values that a shard returns when it rejects its part of the transaction.
func (d *commitCall) recordNewest(send commit.Send, verdict txn.Verdict, newest *pb.ReadResponse) {
	if send.Txn == nil || verdict.Status != txn.StatusRefused && verdict.Status != txn.StatusAborted || verdict.Reason.Retimeable() {
		return
	}
	if d.newest == nil {
		d.newest = map[string]*readValue{}
	}
	for i, read := range send.Txn.Reads {
		d.newest[read.OID] = nil // must be read again
		if len(newest.GetValues()) == len(send.Txn.Reads) {
			value := readOf(read.OID, send.Shard, newest.GetValues()[i], newest.GetAt())
			d.newest[read.OID] = &value
			d.clerk.cache.addRead(value)
		} else {
			d.clerk.cache.drop(read.OID)
		}
	}
}

func readOf(oid string, shard txn.ShardID, value *pb.Value, at uint64) readValue {
	return readValue{
		entry: txn.ReadEntry{
			OID: oid, Version: txn.Timestamp(value.GetVersion()), At: txn.OpNumber(at), Shard: shard, Print: value.GetPrint(), Printed: value.Print != nil,
		},
		present: value.GetPresent(), value: value.GetValue(), expires: txn.Timestamp(value.GetExpires()),
	}
}

// knownForRetry returns the values that the retry need not read again, or nil if the shard sent no newer ones. A
// multi-shard transaction reads everything again, because it may be behind older transactions at another shard.
func (t *Txn) knownForRetry(d *commitCall) map[string]readValue {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.parts) > 1 {
		return nil
	}
	known, news := map[string]readValue{}, false
	for oid, read := range t.reads.all {
		newer, refused := d.newest[oid]
		if newer != nil {
			read, news = *newer, true
		}
		if newer != nil || !refused {
			known[oid] = read
		}
	}
	if !news {
		return nil
	}
	return known
}
