package revert

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
)

// deleteRunsMax is how often DeleteAtomically saves the keys. The shards reserve them after a few conflicts, so only
// expiries cause more.
const deleteRunsMax = 20

// DeleteAtomically is Prepare and Apply with FromNothing, for a range that other writers keep changing. It makes the
// plan inside the transaction that deletes the keys, so it gets its turn as any other transaction does.
//
// It returns ErrDrift if the keys do not fit one transaction. It returns a Revert, and leaves files, only if it may
// have deleted the keys.
func DeleteAtomically(
	ctx context.Context, c *clerk.Clerk, path string, within clerk.Range, options Options,
) (*Revert, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(options.Timeout, time.Minute))
	defer cancel()
	var r *Revert
	runs := 0
	err := c.Update(ctx, func(tx *clerk.Txn) (err error) {
		if r != nil { // its run has certainly aborted
			r.Discard()
			r = nil
		}
		runs++
		if runs > deleteRunsMax {
			return ErrDrift
		}
		initial := wholeState(c, Selection{Within: within}, 0)
		r, err = prepare(ctx, c, path, initial, options, func(_ *Revert, add func(change) error) error {
			return join(union(), scanRanges(ctx, tx, []clerk.Range{within}), add)
		})
		if err != nil {
			return err
		}
		return r.deleteIn(tx)
	})
	switch {
	case err == nil:
		r.state.Reverted = r.state.Keys()
		r.state.Succeeded = true
		return r, r.pin.Explain(r.save())
	case errors.Is(err, clerk.ErrOutcomeUnknown):
		return r, err
	case r != nil:
		r.Discard()
	}
	if isTooLarge(err) {
		return nil, ErrDrift
	}
	return nil, err
}

// deleteIn deletes the keys of the plan, after it has saved that they may be written.
func (r *Revert) deleteIn(tx *clerk.Txn) (err error) {
	defer r.pin.ExplainResult(&err)
	if !r.state.Atomic {
		return ErrDrift
	}
	r.state.Sent = r.state.Keys()
	if err := r.save(); err != nil {
		return err
	}
	return r.changes(func(c change) error { return tx.Delete(c.key) })
}
