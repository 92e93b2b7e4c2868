package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
)

// verifyPeriod is the time between two steps of the verifier. Short steps do not disturb the callers' latency.
const verifyPeriod = 100 * time.Millisecond

// backlogMax bounds the transactions that wait for verification behind an operation in flight, in the unit of
// Options.RecordMax.
const backlogMax = 2_000_000

// verifier checks the history during the run, and discards what it has checked. Only enter, leave and cost may be called
// concurrently with its other methods.
//
// A clerk reports a stale read as if it had begun earlier by its staleness. The checker therefore requires the staleness
// bound of it instead of real-time order, and the horizon must trail by the same time.
type verifier struct {
	history   *recorder.Recorder
	inFlight  []atomic.Uint64 // by caller: when its operation began, on the history's clock; 0 between operations
	spent     atomic.Int64    // nanoseconds
	stream    check.Stream
	replayErr error // the first error of the function passed to replayWith
	staleness time.Duration
	count     int // of the transactions so far
	size      int // the same, in the unit of Options.RecordMax
}

func newVerifier(history *recorder.Recorder, callers int) *verifier {
	return &verifier{history: history, inFlight: make([]atomic.Uint64, callers)}
}

// replayWith replaces the stream's check of serializability. The stream still checks real-time order.
func (v *verifier) replayWith(apply func(check.Transaction) error) {
	v.stream.Forward = func(t check.Transaction) {
		if v.replayErr == nil {
			v.replayErr = apply(t)
		}
	}
}

// enter and leave enclose an operation. All its transactions must begin after enter, and be recorded before leave.
func (v *verifier) enter(caller int, now time.Time) { v.inFlight[caller].Store(v.earliestStart(now)) }
func (v *verifier) leave(caller int)                { v.inFlight[caller].Store(0) }

// earliestStart returns the lowest Start in the history of an operation that begins now.
func (v *verifier) earliestStart(now time.Time) uint64 { return v.history.Clock(now.Add(-v.staleness)) }

// cost returns the time spent in step so far.
func (v *verifier) cost() time.Duration { return time.Duration(v.spent.Load()) }

// watch verifies until ctx is done, or returns why the run must end early.
func (v *verifier) watch(ctx context.Context) (reason string) {
	ticker := time.NewTicker(verifyPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return ""
		case <-v.history.Full():
			return "the limit of recorded transactions was reached"
		case <-ticker.C:
		}
		if v.step() != nil {
			return "the check of the history failed"
		}
		if v.stream.Pending()*v.size > backlogMax*v.count {
			if v.staleness > 0 {
				return fmt.Sprintf("%d transactions were waiting to be checked: lower the staleness or the rate", v.stream.Pending())
			}
			return fmt.Sprintf("%d transactions could not be checked, because an earlier operation was still in flight", v.stream.Pending())
		}
	}
}

// step verifies the history up to the oldest operation in flight. finish returns its error again.
func (v *verifier) step() error {
	// The order matters: a transaction that drain misses belongs to an operation that the loop sees, or to a later one.
	now := time.Now()
	horizon := v.earliestStart(v.history.Now())
	for i := range v.inFlight {
		if began := v.inFlight[i].Load(); began != 0 {
			horizon = min(horizon, began)
		}
	}
	v.drain()
	err := v.stream.Advance(horizon)
	v.spent.Add(int64(time.Since(now)))
	return cmp.Or(v.replayErr, err)
}

func (v *verifier) drain() {
	transactions, size := v.history.Drain()
	v.count, v.size = v.count+len(transactions), size
	v.stream.Add(transactions...)
}

// finish verifies the rest of the history.
func (v *verifier) finish() error {
	v.drain()
	err := v.stream.Finish()
	return cmp.Or(v.replayErr, err)
}

// verify completes the check of the history and sets the verdict.
func (r *run) verify(result *Result) error {
	err := r.verifier.finish()
	result.Recorded = r.verifier.count
	return setVerdict(result, err, r.workload.audit, r.failure)
}

// setVerdict judges a run by the checker's error, the audit of its data and its first failed operation. A transaction
// with an unknown outcome may have committed without being recorded, so a read of its writes is not a violation.
func setVerdict(result *Result, err error, audit func() error, failure error) error {
	result.countStaleReads()
	if result.Failures > 0 && readUnrecorded(err) {
		err = nil
	}
	if err == nil && result.Failures == 0 {
		err = audit()
	}
	switch {
	case errors.Is(err, check.ErrHorizon):
		err = fmt.Errorf("%w: %w", ErrVoid, err)
	case err != nil:
		result.Verdict = err.Error()
		return fmt.Errorf("%w: %w", ErrNotSerializable, err)
	case result.Failures > 0:
		err = fmt.Errorf("%w: %d operations failed, the first: %w", ErrVoid, result.Failures, failure)
	case result.StaleReads != nil && *result.StaleReads > 0 && len(result.Options.Faults) == 0:
		err = fmt.Errorf("%w: %d reads were stale despite their locks: a primary or a connection has failed, "+
			"or a lock has expired", ErrVoid, *result.StaleReads)
	case result.Commits == 0 && (result.Calls == nil || result.Calls.Offered == 0): // a goodput of 0 is a result
		err = fmt.Errorf("%w: nothing committed within %v: try a longer run", ErrVoid, result.Options.Duration)
	}
	result.Verdict = Serializable
	if err != nil {
		result.Verdict = err.Error()
	}
	return err
}

// readUnrecorded reports whether a write that is missing from the history could explain the checker's error. A
// condition does not name the version that it saw, nor does a scan name that of a deleted key.
func readUnrecorded(err error) bool {
	found, ok := errors.AsType[*check.Counterexample](err)
	if !ok {
		return false
	}
	read := found.Read
	return read.AnyVersion || found.Want.Present && !read.Present && read.Version == 0 ||
		read.Version > found.Want.Version && read.Version <= found.Transaction.TS
}
