package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// A program's first write raises the table's version, in a short transaction of its own. If the caller's transaction
// wrote the schema, all writers of the table would take turns on it for the length of their functions. Only a transaction
// from Begin does that, because nothing would retry it after a conflict with its own raise.
//
// Invariant: a row commits only if the table has versionMin by then. raiseAfterRead alone ensures that.

// raiseBeforeRead raises the version before the caller's transaction reads the schema, which saves it a conflict. It
// checks the writes in a transaction that it discards, because a refused write must not exclude older programs. Errors
// are left to the actual write.
func (t *rowStore) raiseBeforeRead(ctx context.Context, writes []rowWrite) {
	trial := t.clerk.Begin()
	defer trial.Abort()
	if _, err := t.planWrites(ctx, trial, writes); err == nil {
		_ = t.raiseVersion(ctx)
	}
}

// raiseAfterRead is for a transaction that has read a schema below versionMin. The raise makes that read stale, so the
// transaction cannot commit, and its retry finds the new version.
func (t *rowStore) raiseAfterRead(ctx context.Context, tx *clerk.Txn, read schema) error {
	raiseWithin := func() error {
		read.requireVersion(t.versionMin)
		return t.writeSchema(tx, &read)
	}
	if !callopt.IsRetried(tx) {
		return raiseWithin()
	}
	err := t.raiseVersion(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, clerk.ErrDenied), errors.Is(err, clerk.ErrClosed): // tx may belong to another clerk
		return raiseWithin()
	case errors.Is(err, clerk.ErrOutcomeUnknown): // the caller would take it for the outcome of tx
		err = unavailable(ctx)
	}
	return fmt.Errorf("table: raise %q to version %d: %w", t.name, t.versionMin, err)
}

// raiseVersion returns when the stored version is at least versionMin. One caller at a time raises it, and the others
// then only check the result.
func (t *rowStore) raiseVersion(ctx context.Context) (err error) {
	defer func() { t.raised.Store(err == nil) }()
	for {
		s, err := clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (*schema, error) { return t.readSchema(ctx, s) })
		if err != nil || s.RowVersion >= t.versionMin {
			return err
		}
		select {
		case t.raising <- struct{}{}:
			defer func() { <-t.raising }()
			return t.commitVersion(ctx)
		default:
		}
		select {
		case t.raising <- struct{}{}:
			<-t.raising
		case <-ctx.Done():
			return unavailable(ctx)
		}
	}
}

// commitVersion runs the transaction that raises the version. It goes first in the wait queues, like a late renewal,
// because the transactions ahead of it may include its own caller, or wait for that one.
func (t *rowStore) commitVersion(ctx context.Context) error {
	late := callopt.Schedule{Began: time.Now().Add(-callopt.RenewalDelay)}
	ctx = callopt.WithSchedule(callopt.MarkRenewal(ctx), late)
	return t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		// Programs that raise at once queue for one copy, and only the first has to write.
		stored, err := tx.GetMultiForUpdate(ctx, t.schemaKeys[0])
		if err != nil {
			return err
		}
		s, err := t.parseSchema(stored[0])
		if err != nil || s.RowVersion >= t.versionMin {
			return err
		}
		s.requireVersion(t.versionMin)
		return t.writeSchema(tx, s)
	})
}

// unavailable returns the error of a write that has stopped waiting for a raise.
func unavailable(ctx context.Context) error {
	if cause := ctxerr.Cause(ctx); cause != nil {
		return fmt.Errorf("%w: %w", clerk.ErrUnavailable, cause)
	}
	return clerk.ErrUnavailable
}
