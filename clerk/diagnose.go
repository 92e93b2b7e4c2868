package clerk

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// A transaction may have several conditions and atomic operations that fail. Which one a shard or the clerk notices
// first depends on the placement of the keys, on timing, and on what the function has read. The caller gets the same
// error in each case: the clerk evaluates them all at one timestamp, and reports the first failed condition in key
// order, or else the first failed operation.

// faultOf returns a *ConditionError, an *UnfitError or a *BoundsError, or nil if a value passes a check.
func faultOf(check workset.Check, stored workset.Value) error {
	if check.Condition == nil {
		if _, misfit := workset.Apply(stored, check.Writes[0], check.Writes[1:]); misfit != nil {
			return unfitError(misfit)
		}
	} else if !workset.Holds(*check.Condition, stored) {
		return &ConditionError{OID: check.OID, Found: Value(stored)}
	}
	return nil
}

// checksBefore returns the checks whose failure takes precedence over an error that the function has already seen.
func checksBefore(set *workset.Set, failure error) []workset.Check {
	isOperation := errors.Is(failure, ErrBounds) || errors.Is(failure, ErrUnfit)
	if !isOperation || errors.Is(failure, ErrCondition) {
		return nil
	}
	return set.ConditionChecks()
}

// diagnose validates the transaction's reads, and returns the first fault at a timestamp at which they were valid.
// It begins with the checks up to that of a suspect key, so that it does not wait for the shards of later ones in vain.
func (t *Txn) diagnose(ctx context.Context, checks []workset.Check, suspects ...string) (fault, err error) {
	timestamp, err := t.commitReads(ctx)
	if err == nil && timestamp == 0 && len(checks) > 0 { // the transaction has read nothing
		timestamp, err = t.clerk.timestamp(ctx)
	}
	if err != nil || len(checks) == 0 {
		return nil, err
	}
	suspects = slices.Sorted(slices.Values(suspects))
	isSuspect := func(c workset.Check) bool {
		_, found := slices.BinarySearch(suspects, c.OID)
		return found
	}
	search := faultSearch{snapshot: &Snapshot{clerk: t.clerk, timestamp: timestamp}, reads: &t.set.Reads}
	return search.firstInTwo(ctx, checks, 1+slices.IndexFunc(checks, isSuspect))
}

// faultSearch evaluates checks on a transaction's reads, and on a snapshot for the other keys.
type faultSearch struct {
	snapshot *Snapshot
	reads    *workset.Keyed[workset.Read]
}

// firstInTwo is first, but reads the keys from checks[split] on only if the earlier checks pass.
func (f faultSearch) firstInTwo(ctx context.Context, checks []workset.Check, split int) (fault, err error) {
	if fault, err = f.first(ctx, checks[:split]); fault != nil || err != nil {
		return fault, err
	}
	return f.first(ctx, checks[split:])
}

// first evaluates checks in order.
func (f faultSearch) first(ctx context.Context, checks []workset.Check) (fault, err error) {
	var unread []string
	for _, check := range checks {
		if !f.reads.Has(check.OID) {
			unread = append(unread, check.OID)
		}
	}
	values, err := f.snapshot.GetMulti(callopt.WithSplitReads(ctx, true), unread...)
	if err != nil {
		return nil, err
	}
	for _, check := range checks {
		read, wasRead := f.reads.Get(check.OID)
		if !wasRead {
			read.Value = workset.Value(values[0])
			values = values[1:]
		}
		if fault := faultOf(check, read.Value); fault != nil {
			return fault, nil
		}
	}
	return nil, nil
}

// explainRejection returns the error of a commit that a shard has rejected for a condition or an atomic operation. The
// shard used values that may never commit. If there is no fault, the result is the rejection, and a retry may succeed.
func (t *Txn) explainRejection(ctx context.Context, rejection *AbortedError) error {
	fault, err := t.diagnose(ctx, t.set.AllChecks(), rejection.Verdict.OIDs...)
	if fault != nil {
		return fault
	}
	if conflict, _ := splitConflict(err); conflict != nil {
		return conflict
	}
	rejection.Cause = err
	return rejection
}

// validatedError confirms a failure that the clerk has derived from the transaction's reads. It returns the conflict if
// those were not valid, and otherwise the first fault of the checks, or else the failure.
func (t *Txn) validatedError(ctx context.Context, failure error, checks []workset.Check, suspects ...string) error {
	fault, err := t.diagnose(ctx, checks, suspects...)
	if _, other := splitConflict(err); other != nil {
		return unvalidatedError(failure, other)
	}
	return cmp.Or(err, fault, failure)
}
