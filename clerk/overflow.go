package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk/internal/workset"
)

// The limits of a transaction bound its commit, but a consistent run that only reads sends none. So such a run may
// overflow them. It then records no further reads, which bounds its memory. Without them it can neither advance its
// snapshot nor be validated, so it stays at that snapshot, and cannot write.

// overflows reports whether the run has overflowed. It does so now if it may, and a read has exceeded a limit.
func (v *runView) overflows(set *workset.Set, limit error) bool {
	if limit != nil && set.Overflow == nil && v.kind == freshView && set.IsReadOnly() { // rule: OnlyReadersOverflow
		set.Overflow = fmt.Errorf("%w; a transaction that reads more cannot write or expect", limit)
		v.isPinned = true // rule: OverflowPinsSnapshot
	}
	return set.Overflow != nil
}

// readUnrecorded returns some keys of a run that has overflowed, in a set of their own.
func (t *Txn) readUnrecorded(ctx context.Context, oids []string) (*workset.Set, error) {
	if err := t.openView(ctx); err != nil {
		return nil, err
	}
	found := &workset.Set{}
	snapshot := t.snapshotAt(t.view.at)
	snapshot.admitted.Store(t.run.IsAdmitted)
	distinct := slices.Compact(slices.Sorted(slices.Values(oids)))
	err := t.lock.unlocked(ctx, func() error { return snapshot.readForRun(ctx, distinct, found.AddRead) })
	if err == nil {
		t.run.IsAdmitted = true
	}
	if errors.Is(err, ErrSnapshotTooOld) {
		err = t.replaceSnapshot(ctx, err)
	}
	return found, err
}
