package clerk

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// Errors that occur before a commit.
var (
	// ErrNotFound: the object has no value in the snapshot or version that was read.
	ErrNotFound = errors.New("clerk: object not found")
	// ErrUnavailable: no primary of a shard or of the coordinator answered before the context ended. Nothing
	// happened.
	ErrUnavailable = errors.New("clerk: unavailable")
	// ErrNoCoordinator: a server answers at every coordinator address, but none is a coordinator. The error says
	// what each server is. It is always wrapped in an ErrUnavailable.
	ErrNoCoordinator = errors.New("clerk: no coordinator")
	// ErrWrongCluster: the coordinator's addresses answer with different cluster ids, or only for another cluster than
	// the clerk's, such as a restored one. The error names the ids. It is wrapped in an error that says what became of
	// the call. Check the addresses, and Dial again.
	ErrWrongCluster = route.ErrWrongCluster
	// ErrOverloaded: a server or this clerk had no capacity for a request until the context ended or the clerk
	// stopped trying. Nothing happened. It is always wrapped in an ErrUnavailable or an ErrAborted.
	ErrOverloaded = errors.New("clerk: overloaded")
	// ErrSnapshotTooOld: the snapshot is older than the versions that a shard still keeps. Begin a new one. The error
	// says for about how long the shard keeps them.
	ErrSnapshotTooOld = errors.New("clerk: snapshot too old")
	// ErrFutureTimestamp: ViewAt was given a timestamp that was not issued yet, or ViewAgo a negative age.
	ErrFutureTimestamp = errors.New("clerk: timestamp was not issued yet")
	// ErrScan: the range of a scan ends before it begins, or its Limit is negative.
	ErrScan = errors.New("clerk: bad scan")
	// ErrUpgrade: the cluster cannot do this yet. When all its nodes have a release that can, `viewline upgrade` allows it.
	ErrUpgrade = errors.New("clerk: the cluster needs an upgrade")
	// ErrExpiry: an object would last for no time at all, or less.
	ErrExpiry = errors.New("clerk: bad expiry")
	// ErrTxnDone: the transaction was already committed or aborted.
	ErrTxnDone = errors.New("clerk: transaction is done")
	// ErrConcurrentUse: a method of a Txn was called while another goroutine's call was running. Nothing happened.
	ErrConcurrentUse = errors.New("clerk: a Txn is used by several goroutines at once; it belongs to one")
	// ErrDenied: this caller may not do that. The error says who asked for what, and which grant is missing. Nothing happened.
	ErrDenied = errors.New("clerk: denied")
	// ErrUnauthenticated is the ErrDenied of a caller whose token or certificate is missing, unknown, revoked or expired. It needs new
	// credentials; after any other ErrDenied it needs a grant.
	ErrUnauthenticated = fmt.Errorf("%w: unauthenticated", ErrDenied)
	// ErrClosed: the clerk is closed.
	ErrClosed = errors.New("clerk: closed")
	// ErrOptions: the options are invalid; see Options.Validate.
	ErrOptions = errors.New("clerk: bad options")
	// ErrRefused: a server rejected a request as malformed. The cause is a wrong argument or a bug in the clerk.
	ErrRefused = errors.New("clerk: refused by the server")
)

// Errors of a commit. A commit returns no error if it happened, ErrAborted if it certainly did not happen, and
// ErrOutcomeUnknown or ErrOutcomeForgotten if its outcome is unknown.
var (
	// ErrAborted matches every *AbortedError.
	ErrAborted = errors.New("clerk: transaction aborted")
	// ErrOutcomeUnknown matches every *UnknownError.
	ErrOutcomeUnknown = errors.New("clerk: outcome unknown")
	// ErrCondition matches every *ConditionError. It is also an ErrAborted.
	ErrCondition = errors.New("clerk: a condition does not hold")
	// ErrUnfit matches every *UnfitError. It is also an ErrAborted.
	ErrUnfit = errors.New("clerk: a change does not fit")
	// ErrOutcomeForgotten: the transaction is older than the decisions that its shards remember. It may have
	// happened; if it did not, it never will.
	ErrOutcomeForgotten = errors.New("clerk: outcome forgotten")
)

// AbortedError says why a transaction certainly did not happen.
type AbortedError struct {
	// Attempt is the last attempt, or zero if no attempt was sent.
	Attempt txn.Attempt
	// Verdict is the refusal that decided. Its Reason, OIDs and Other name the conflict. It is zero if the clerk
	// stopped before any shard refused.
	Verdict txn.Verdict
	// Cause says why the transaction was not tried again: the context's error, ErrClosed, ErrUnavailable if no
	// timestamp was available, or a refusal that every other attempt would meet too. It is nil after a plain
	// conflict.
	Cause error
	// Last is the error of the last request that got no verdict, such as ErrOverloaded, or nil.
	Last error
}

// Error names the rule, the first objects, the other transaction and the shard.
func (e *AbortedError) Error() string {
	text := ErrAborted.Error()
	if e.Verdict.Reason != txn.ReasonNone {
		text += ": "
	}
	text += refusalText(e.Verdict)
	if e.Cause != nil {
		text += fmt.Sprintf(": %v", e.Cause)
	}
	if e.Last != nil {
		text += fmt.Sprintf(" (last: %v)", e.Last)
	}
	return text
}

// oidsNamed is how many objects a refusal's text names. There may be thousands.
const oidsNamed = 5

// refusalText names a refusal's rule, its first objects, the other transaction and the shard, as far as they are known.
func refusalText(v txn.Verdict) (text string) {
	if v.Reason != txn.ReasonNone {
		text = v.Reason.String()
	}
	if len(v.OIDs) > 0 {
		text += fmt.Sprintf(" on %.100q", v.OIDs[:min(len(v.OIDs), oidsNamed)])
	}
	if more := len(v.OIDs) - oidsNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if v.Other != (txn.Attempt{}) {
		text += fmt.Sprintf(", because of %v", v.Other)
	}
	if v.Shard != 0 {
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
	// Cause says why the clerk stopped asking: the context's error, ErrClosed, ErrWrongCluster or ErrOutcomeForgotten.
	Cause error
	// Last is the error of the last request that got no verdict, or nil. It names the shard.
	Last error
	// Conflict is the conflict after which Update ran the function again, or nil if this was the first run.
	Conflict *AbortedError
}

// Error includes the id for Outcome.
func (e *UnknownError) Error() string {
	last := ""
	if e.Last != nil {
		last = fmt.Sprintf(" (last: %v)", e.Last)
	}
	if e.Conflict != nil {
		last += fmt.Sprintf(" (it ran again because of a conflict: %v)", e.Conflict)
	}
	return fmt.Sprintf("%v: transaction %v: %v%s; ask Outcome for it", ErrOutcomeUnknown, e.Attempt, e.Cause, last)
}

// Is reports that every UnknownError is an ErrOutcomeUnknown.
func (e *UnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns Cause. It leaves out Last, because an error that holds for one request need not hold for the
// transaction.
func (e *UnknownError) Unwrap() error { return e.Cause }

// ConditionError means that an object had another value than Expect or CompareAndSet requires. Nothing happened.
type ConditionError struct {
	OID string
	// Found is the value that the object had. Its Bytes must not be changed.
	Found Value
}

// Error names the object and the beginning of its value.
func (e *ConditionError) Error() string {
	if !e.Found.Present {
		return fmt.Sprintf("%v: %.100q is not there", ErrCondition, e.OID)
	}
	return fmt.Sprintf("%v: %.100q is %.100q", ErrCondition, e.OID, e.Found.Bytes)
}

// Is reports that every ConditionError is an ErrCondition and an ErrAborted.
func (e *ConditionError) Is(target error) bool { return target == ErrCondition || target == ErrAborted }

// UnfitError means that a change cannot be made of the value that an object has: that is no number, the sum would be beyond 64
// bits, or the value would be too long. Nothing happened.
type UnfitError struct {
	OID string
	// Change is what the transaction wanted, and Found the value below it. Their bytes must not be changed.
	Change txn.WriteEntry
	Found  []byte
}

// Error names the object, the change and the beginning of the value; and the limit, if that was broken.
func (e *UnfitError) Error() string {
	if limit := e.Unwrap(); limit != nil {
		return fmt.Sprintf("%v: append to %.100q: %v", ErrUnfit, e.OID, limit)
	}
	text := fmt.Sprintf("%v: %v %s: %.100q is %.100q", ErrUnfit, e.Change.Kind, e.Change.Value, e.OID, e.Found)
	if _, isNumber := txn.Number(e.Found); isNumber { // then only the sum can be wrong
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
