package clerk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// A transaction may have several conditions and atomic operations that fail. Which one a shard or the clerk notices
// first depends on the placement of the keys, on timing, and on what the function has read. The caller gets the same
// error in each case: the clerk evaluates them all at one timestamp, and reports the first failed condition in key
// order, or else the first failed operation.

// valueCheck is a condition on the stored value of a key, or the writes that must fit that value.
type valueCheck struct {
	oid       string
	condition *txn.Condition
	writes    []txn.WriteEntry
}

// fault returns a *ConditionError, an *UnfitError or a *BoundsError, or nil if the value passes the check.
func (c valueCheck) fault(stored Value) error {
	if c.condition == nil {
		_, err := applyWrites(stored, c.writes[0], c.writes[1:])
		return err
	}
	if !holds(*c.condition, stored) {
		return &ConditionError{OID: c.oid, Found: stored}
	}
	return nil
}

// conditionChecks returns the checks of the conditions, in key order.
func (t *Txn) conditionChecks() (checks []valueCheck) {
	for _, oid := range slices.Sorted(maps.Keys(t.conditions)) {
		checks = append(checks, valueCheck{oid: oid, condition: new(t.conditions[oid])})
	}
	return checks
}

// allChecks returns the checks of the conditions, followed by those of the atomic operations in key order.
func (t *Txn) allChecks() []valueCheck {
	var operations []valueCheck
	for _, writes := range t.boundsChecks {
		operations = append(operations, valueCheck{oid: writes[0].OID, writes: writes})
	}
	for oid, write := range t.writes.all {
		if write.Kind > txn.Delete {
			writes := append([]txn.WriteEntry{write}, t.laterWrites[oid]...)
			operations = append(operations, valueCheck{oid: oid, writes: writes})
		}
	}
	slices.SortStableFunc(operations, func(a, b valueCheck) int { return strings.Compare(a.oid, b.oid) })
	return append(t.conditionChecks(), operations...)
}

// checksBefore returns the checks whose failure takes precedence over an error that the function has already seen.
func (t *Txn) checksBefore(failure error) []valueCheck {
	isOperation := errors.Is(failure, ErrBounds) || errors.Is(failure, ErrUnfit)
	if !isOperation || errors.Is(failure, ErrCondition) {
		return nil
	}
	return t.conditionChecks()
}

// diagnose validates the transaction's reads, and returns the first fault at a timestamp at which they were valid.
// It begins with the checks up to that of a suspect key, so that it does not wait for the shards of later ones in vain.
func (t *Txn) diagnose(ctx context.Context, checks []valueCheck, suspects ...string) (fault, err error) {
	timestamp, err := t.commitReads(ctx)
	if err == nil && timestamp == 0 && len(checks) > 0 { // the transaction has read nothing
		timestamp, err = t.clerk.timestamp(ctx)
	}
	if err != nil || len(checks) == 0 {
		return nil, err
	}
	suspects = slices.Sorted(slices.Values(suspects))
	isSuspect := func(c valueCheck) bool {
		_, found := slices.BinarySearch(suspects, c.oid)
		return found
	}
	return t.firstFaultInTwo(ctx, &Snapshot{clerk: t.clerk, timestamp: timestamp}, checks,
		1+slices.IndexFunc(checks, isSuspect))
}

// firstFaultInTwo is firstFault, but reads the keys from checks[split] on only if the earlier checks pass.
func (t *Txn) firstFaultInTwo(ctx context.Context, s *Snapshot, checks []valueCheck, split int) (fault, err error) {
	if fault, err = t.firstFault(ctx, s, checks[:split]); fault != nil || err != nil {
		return fault, err
	}
	return t.firstFault(ctx, s, checks[split:])
}

// firstFault evaluates checks in order. It reads those keys from the snapshot that the transaction has not read.
func (t *Txn) firstFault(ctx context.Context, snapshot *Snapshot, checks []valueCheck) (fault, err error) {
	var unread []string
	for _, check := range checks {
		if !t.reads.has(check.oid) {
			unread = append(unread, check.oid)
		}
	}
	values, err := snapshot.GetMulti(ctx, unread...)
	if half := len(checks) / 2; half > 0 && errors.Is(err, txn.ErrLimit) { // the values exceed one response
		return t.firstFaultInTwo(ctx, snapshot, checks, half)
	}
	if err != nil {
		return nil, err
	}
	for _, check := range checks {
		read, wasRead := t.reads.get(check.oid)
		stored := valueOf(read.present, read.value)
		if !wasRead {
			stored, values = values[0], values[1:]
		}
		if fault := check.fault(stored); fault != nil {
			return fault, nil
		}
	}
	return nil, nil
}

// explainRejection returns the error of a commit that a shard has rejected for a condition or an atomic operation. The
// shard used values that may never commit. If there is no fault, the result is the rejection, and a retry may succeed.
func (t *Txn) explainRejection(ctx context.Context, rejection *AbortedError) error {
	fault, err := t.diagnose(ctx, t.allChecks(), rejection.Verdict.OIDs...)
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
func (t *Txn) validatedError(ctx context.Context, failure error, checks []valueCheck, suspects ...string) error {
	fault, err := t.diagnose(ctx, checks, suspects...)
	if _, other := splitConflict(err); other != nil {
		return unvalidatedError(failure, other)
	}
	return cmp.Or(err, fault, failure)
}
