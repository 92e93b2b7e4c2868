package clerk

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/txn"
)

// Errors that occur before a commit.
var (
	// ErrNotFound means that the key has no value in the snapshot or version that was read.
	ErrNotFound = errors.New("clerk: key not found")
	// ErrUnavailable means that no primary of a shard or of the coordinator responded before the context ended, or
	// that a read was blocked by an undecided transaction until then. The call had no effect.
	//
	// If the function of Update returns this error or that of the context, Update returns it without validating the
	// reads, unless the function has cancelled the read itself, as an errgroup does.
	ErrUnavailable = link.ErrUnavailable
	// ErrNoCoordinator means that every coordinator address belongs to another kind of server, which the error
	// describes. Dial then fails immediately. It is always wrapped in ErrUnavailable.
	ErrNoCoordinator = errors.New("clerk: no coordinator")
	// ErrWrongCluster means that the coordinator addresses belong to different clusters and Options.Cluster selects
	// none, or to another cluster than the clerk's, such as a restored one. The error names the cluster ids, and is
	// wrapped in an error that gives the outcome of the call. Check the addresses, and call Dial again.
	ErrWrongCluster = route.ErrWrongCluster
	// ErrOverloaded means that a server or the clerk had no capacity for a request before the context ended or the
	// clerk stopped retrying. It also means that the call was queued, at a hot key or a busy shard, until it could not
	// finish before its deadline. The error then names the key or the shard, and matches context.DeadlineExceeded too.
	// The call had no effect. It is always wrapped in ErrUnavailable or ErrAborted.
	//
	// A call that has a deadline can get this error before the deadline. A call that would wait for another transaction
	// also gets it if 16,384 requests of its clerk already wait at that node.
	ErrOverloaded = link.ErrOverloaded
	// ErrSnapshotTooOld means that a shard no longer retains the versions that the snapshot needs. The error gives the
	// approximate retention. It also means that the shard was forced since, and may have lost writes. Retry with a new
	// snapshot.
	//
	// A run that outlasts the history gets it if one of its reads has changed. With Options.ConsistentReads, it also
	// does if it has exceeded the limits of a transaction, or has called Snapshot.Timestamp. Update retries such a run
	// once, but not for the reads of Txn.Snapshot.
	ErrSnapshotTooOld = link.ErrSnapshotTooOld
	// ErrFutureTimestamp means that ViewAt got a timestamp that has not been issued, or ViewAgo a negative age.
	ErrFutureTimestamp = errors.New("clerk: timestamp was not issued yet")
	// ErrScan means that the range of a scan ends before it begins, or that its Limit is negative.
	ErrScan = errors.New("clerk: bad scan")
	// ErrUpgrade means that a node is too old for the call, which had no effect. Upgrade all nodes.
	ErrUpgrade = link.ErrUpgrade
	// ErrExpiry means that a time to live is not positive.
	ErrExpiry = errors.New("clerk: bad expiry")
	// ErrTxnDone means that the transaction has already committed or aborted.
	ErrTxnDone = errors.New("clerk: transaction is done")
	// ErrCommitInUpdate means that the function of Update has called Commit, which had no effect.
	ErrCommitInUpdate = errors.New("clerk: Commit inside Update; return nil from the function to commit")
	// ErrConcurrentUse means that a transaction was ended during another call of its Txn: by Commit, by Abort, or by the
	// return of its function. The transaction had no effect.
	ErrConcurrentUse = errors.New("clerk: concurrent use of a Txn as it ends; wait for its goroutines first")
	// ErrDenied means that the caller lacks a permission. The error names the user, the operation and the missing
	// grant. The call had no effect.
	ErrDenied = link.ErrDenied
	// ErrUnauthenticated is the ErrDenied of a caller whose token or certificate is missing, unknown, revoked or
	// expired. Such a caller needs new credentials; after any other ErrDenied it needs a grant.
	ErrUnauthenticated = link.ErrUnauthenticated
	// ErrClosed means that the clerk is closed.
	ErrClosed = link.ErrClosed
	// ErrOptions means that the options are invalid; see Options.Validate.
	ErrOptions = errors.New("clerk: bad options")
	// ErrRefused means that a server rejected a request as malformed, because of an invalid argument or a bug in the
	// clerk.
	ErrRefused = link.ErrRefused
)

// Errors of a commit. A commit returns no error if it happened, ErrAborted if it certainly did not happen, and
// ErrOutcomeUnknown or ErrOutcomeForgotten if its outcome is unknown.
var (
	// ErrAborted means that the transaction certainly did not commit. It matches every *AbortedError.
	//
	// If the context has ended, it wraps the context's error, and describes the last conflict, if there was one. If
	// that happened before Update had validated the reads, the function's own error appears only in the text.
	//
	// If it wraps a *txn.LimitError or ErrSnapshotTooOld, the commit or the function is too slow for the shards'
	// history, or scans keep overtaking a stamped write. Update does not retry it, because every retry would fail too.
	ErrAborted = errors.New("clerk: transaction aborted")
	// ErrOutcomeUnknown means that the transaction may have committed, or may still commit. It matches every
	// *UnknownError, whose Attempt is the argument for Clerk.Outcome. A transaction that writes nothing is not logged,
	// and never has an unknown outcome.
	ErrOutcomeUnknown = errors.New("clerk: outcome unknown")
	// ErrCondition matches every *ConditionError, which is also an ErrAborted. Two calls of Expect that contradict each
	// other give an ErrCondition that is neither.
	//
	// A failed condition takes precedence over ErrUnfit and ErrBounds, also if the function of Update returns those. Of
	// several failed conditions, or several operations that fail at the commit, the error describes the lowest key.
	ErrCondition = errors.New("clerk: condition failed")
	// ErrUnfit matches every *UnfitError. It is also an ErrAborted.
	//
	// An invalid operation can go unnoticed if a later Put or Delete replaces it, or if it is one of several Adds whose
	// sum fits.
	ErrUnfit = errors.New("clerk: atomic operation cannot be applied")
	// ErrBounds means that a sum would be out of bounds. From AddWithin it means only that nothing was added. From
	// AddBounded it is a *BoundsError, and so also an ErrAborted.
	ErrBounds = errors.New("clerk: out of bounds")
	// ErrOutcomeForgotten means that the shards no longer retain the transaction's decision. It may have committed; if
	// it has not, it never will.
	ErrOutcomeForgotten = errors.New("clerk: outcome forgotten")
)

// notFoundError is the ErrNotFound of a key. Most callers never print it, so it formats the key only on demand.
type notFoundError struct{ oid string }

// Error names the key.
func (e notFoundError) Error() string {
	return fmt.Sprintf("%v: %s", ErrNotFound, keytext.Quote(e.oid))
}

// Unwrap returns ErrNotFound.
func (notFoundError) Unwrap() error { return ErrNotFound }

// AbortedError describes why a transaction certainly did not commit.
//
// A commit aborts only if something that it has read has changed or expired, or for a failed check, a limit or its
// context. The exceptions are:
//   - Update may rerun its function instead of waiting for another transaction, if it has read anything or is
//     Optimistic.
//   - A write that has passed validation counts as a change, even if a failover or an overload takes it back.
//   - A value can be stale when it is read. That needs a replaced primary that still responds, or an undecided writer
//     in a call of Update that is Speculative or Optimistic.
type AbortedError struct {
	// Attempt is the last attempt, or zero if no attempt was sent.
	Attempt txn.Attempt
	// Verdict is the rejection that aborted the transaction; its Reason, OIDs and Other describe the conflict. It is
	// zero if the clerk stopped before any shard rejected the transaction. txn.ConflictWithPrepared with keys, but
	// without Other, means that the transaction had to yield them to a call of Update whose turn it was.
	Verdict txn.Verdict
	// Cause is why the transaction was not retried: the context's error, ErrClosed, ErrUnavailable if no timestamp was
	// available, or an error that every retry would get too. It is nil after a plain conflict.
	Cause error
	// Last is the error of the last request that got no verdict, such as ErrOverloaded, or nil.
	Last error
}

// Error names the reason, the first keys, the conflicting transaction and the shard.
func (e *AbortedError) Error() string {
	text := ErrAborted.Error()
	if e.Verdict.Reason != txn.ReasonNone {
		text += ": "
	}
	text += verdictText(e.Verdict)
	if e.Cause != nil {
		text += fmt.Sprintf(": %v", e.Cause)
	}
	if e.Last != nil {
		text += fmt.Sprintf(" (last: %v)", e.Last)
	}
	return text
}

// keysInErrorMax is the number of keys that an error lists. A verdict may have thousands.
const keysInErrorMax = 5

// verdictText formats the reason, the first keys, the conflicting transaction and the shard of a rejection, as far as
// they are known.
func verdictText(v txn.Verdict) (text string) {
	if callopt.IsReserved(v) {
		text = "another transaction has a reservation"
	} else if v.Reason != txn.ReasonNone {
		text = v.Reason.String()
	}
	if len(v.OIDs) > 0 {
		var keys []string
		for _, oid := range v.OIDs[:min(len(v.OIDs), keysInErrorMax)] {
			keys = append(keys, keytext.Quote(oid))
		}
		text += fmt.Sprintf(" on %v", keys)
	}
	if more := len(v.OIDs) - keysInErrorMax; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if v.Other != (txn.Attempt{}) {
		text += fmt.Sprintf(", because of %v", v.Other)
	}
	if v.Shard != 0 && v.View == 0 { // a refusal has no view
		text += fmt.Sprintf(" (shard %d)", v.Shard)
	} else if v.Shard != 0 {
		text += fmt.Sprintf(" (shard %d, view %d)", v.Shard, v.View)
	}
	return text
}

// Is reports that every AbortedError is an ErrAborted.
func (e *AbortedError) Is(target error) bool { return target == ErrAborted }

// Unwrap returns Cause and Last, if they are set.
func (e *AbortedError) Unwrap() []error {
	return slices.DeleteFunc([]error{e.Cause, e.Last}, func(err error) bool { return err == nil })
}

// UnknownError means that the outcome of a commit is unknown. Pass its Attempt to Clerk.Outcome to find out.
type UnknownError struct {
	Attempt txn.Attempt
	// Cause is why the clerk stopped waiting: the context's error, ErrClosed, ErrWrongCluster or ErrOutcomeForgotten.
	Cause error
	// Last describes the requests that got no verdict, or is nil. It names their shards.
	Last error
	// Conflict is the conflict that made Update retry the function. It is nil unless time ran out during that retry.
	Conflict *AbortedError
}

// Error includes the id for Outcome.
func (e *UnknownError) Error() string {
	last := ""
	if e.Last != nil {
		last = fmt.Sprintf(" (last: %v)", e.Last)
	}
	if e.Conflict != nil {
		last += fmt.Sprintf(" (retried after a conflict: %v)", e.Conflict)
	}
	return fmt.Sprintf("%v: transaction %v: %v%s; call Outcome to resolve it", ErrOutcomeUnknown, e.Attempt, e.Cause, last)
}

// Is reports that every UnknownError is an ErrOutcomeUnknown.
func (e *UnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns Cause. It omits Last, because the error of one request need not apply to the transaction.
func (e *UnknownError) Unwrap() error { return e.Cause }

// ConditionError means that a key did not have the value or the version that a call requires. The transaction had no
// effect.
type ConditionError struct {
	OID string
	// Found is the key's actual value. Its Bytes must not be modified.
	Found Value
	// Version is the key's actual version, if the key exists and the condition was on its version.
	Version txn.Timestamp
}

// Error names the key, and its version or the start of its value.
func (e *ConditionError) Error() string {
	if !e.Found.Present {
		return fmt.Sprintf("%v: %s is absent", ErrCondition, keytext.Quote(e.OID))
	}
	if e.Version != 0 {
		return fmt.Sprintf("%v: %s has version %d", ErrCondition, keytext.Quote(e.OID), uint64(e.Version))
	}
	return fmt.Sprintf("%v: %s is %.100q", ErrCondition, keytext.Quote(e.OID), e.Found.Bytes)
}

// Is reports that every ConditionError is an ErrCondition and an ErrAborted.
func (e *ConditionError) Is(target error) bool { return target == ErrCondition || target == ErrAborted }

// UnfitError means that an atomic operation cannot be applied to a key's value: the value is not a number, the sum
// overflows 64 bits, or the result is too long. The transaction had no effect.
type UnfitError struct {
	OID string
	// Change is the atomic operation, and Found the value that it was applied to. Their bytes must not be modified.
	Change txn.WriteEntry
	Found  []byte
}

// Error names the key, the operation, the start of the value, and any exceeded limit.
func (e *UnfitError) Error() string {
	if limit := e.Unwrap(); limit != nil {
		return fmt.Sprintf("%v: append to %s: %v", ErrUnfit, keytext.Quote(e.OID), limit)
	}
	text := fmt.Sprintf("%v: %v %s: %s is %.100q",
		ErrUnfit, e.Change.Kind, e.Change.Value, keytext.Quote(e.OID), e.Found)
	if _, isNumber := txn.Number(e.Found); isNumber { // so the sum has overflowed
		text += ", and the sum must be from -2^63 to 2^63-1"
	}
	return text
}

// Is reports that every UnfitError is an ErrUnfit and an ErrAborted.
func (e *UnfitError) Is(target error) bool { return target == ErrUnfit || target == ErrAborted }

// Unwrap returns a *txn.LimitError if the value would be too long.
func (e *UnfitError) Unwrap() error {
	if e.Change.Kind != txn.Append {
		return nil
	}
	return &txn.LimitError{Name: "value in bytes", Limit: txn.ValueBytesMax, Actual: uint64(len(e.Found) + len(e.Change.Value))}
}

// BoundsError means that the sum of an AddBounded would be out of bounds. The transaction had no effect.
type BoundsError struct {
	OID string
	// Sum is the value that the key would have had.
	Sum    int64
	Bounds txn.Bounds
}

// Error names the key, the sum and the bounds.
func (e *BoundsError) Error() string { return outOfBounds(e.OID, e.Sum, e.Bounds).Error() }

// Is reports that every BoundsError is an ErrBounds and an ErrAborted.
func (e *BoundsError) Is(target error) bool { return target == ErrBounds || target == ErrAborted }

func outOfBounds(oid string, sum int64, bounds txn.Bounds) error {
	violation := fmt.Sprintf("outside the range %d to %d", bounds.Lower, bounds.Upper)
	if bounds.Upper == math.MaxInt64 {
		violation = fmt.Sprintf("which is below %d", bounds.Lower)
	} else if bounds.Lower == math.MinInt64 {
		violation = fmt.Sprintf("which is above %d", bounds.Upper)
	}
	return fmt.Errorf("%w: %s would become %d, %s", ErrBounds, keytext.Quote(oid), sum, violation)
}

// wrapCommitError is link.WrapOverload for a request of a commit. If the request reached no primary, the error also
// matches ErrUnavailable.
func wrapCommitError(err error) error {
	if route.Certain(err) && reachedNoPrimary(err) {
		return fmt.Errorf("%w: %w", ErrUnavailable, link.WrapOverload(err))
	}
	return link.WrapOverload(err)
}

// reachedNoPrimary reports whether a request failed because no primary accepted it.
func reachedNoPrimary(err error) bool {
	for _, reason := range []error{route.ErrNotConnected, route.ErrUnavailable, route.ErrNotPrimary, route.ErrDeadline} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}
