package bank

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
)

// Audit is the result of an audit.
type Audit struct {
	Accounts  int   `json:"accounts"`
	Total     int64 `json:"total"`
	Committed int   `json:"committed"` // acknowledged, and found on both shards
	Aborted   int   `json:"aborted"`   // reported as aborted, and found on neither
	// UnknownCommitted and UnknownAborted are the transfers whose outcome was unknown until the ledger asked for it.
	UnknownCommitted int `json:"unknown_committed"`
	UnknownAborted   int `json:"unknown_aborted"`
}

// Check compares the result of every transfer with the stored data. If they disagree, the error is ErrBooks.
func (l *Ledger) Check(ctx context.Context, c *clerk.Clerk) error {
	resolveErr := l.Resolve(ctx, c)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.audit = Audit{
		Accounts: l.accounts, Committed: len(l.committed), Aborted: len(l.aborted),
		UnknownCommitted: len(l.settledCommitted), UnknownAborted: len(l.settledAborted),
	}
	if l.broken != nil {
		return l.broken
	}
	var err error
	if l.audit.Total, err = l.CheckTotal(ctx, c); err != nil {
		return err
	}
	if resolveErr != nil {
		return resolveErr
	}
	if err := compare(ctx, c, slices.Concat(l.committed, l.settledCommitted), true); err != nil {
		return err
	}
	return compare(ctx, c, slices.Concat(l.aborted, l.settledAborted), false)
}

// Audit returns the figures of the last Check.
func (l *Ledger) Audit() Audit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.audit
}

// Resolve looks up the unknown outcomes of transfers; see recorder.Unresolved. It may run concurrently with Step, but not with Check.
func (l *Ledger) Resolve(ctx context.Context, c *clerk.Clerk) error {
	return l.unresolved.Resolve(ctx, c, func(transfer Transfer, outcome clerk.Outcome) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if outcome.Committed {
			l.settledCommitted = append(l.settledCommitted, transfer)
		} else {
			l.settledAborted = append(l.settledAborted, transfer)
		}
	})
}

// wrongMax limits the number of wrong records in an error.
const wrongMax = 10

// compare checks the records of transfers: either all must exist, or none. Records are never removed, so each batch
// may use its own snapshot.
func compare(ctx context.Context, c *clerk.Clerk, transfers []Transfer, there bool) error {
	var wrong []error
	for first := 0; first < len(transfers); first += batch {
		part := transfers[first:min(first+batch, len(transfers))]
		oids := make([]string, 0, 2*len(part))
		for _, transfer := range part {
			oids = append(oids, transfer.records[0], transfer.records[1])
		}
		values, err := c.GetMulti(ctx, oids...)
		if err != nil {
			return errors.Join(append(wrong, err)...)
		}
		for i, value := range values {
			if value.Present != there && len(wrong) < wrongMax {
				wrong = append(wrong, fmt.Errorf("%w: transfer %s: record %s is there: %t, should be: %t",
					ErrBooks, part[i/2].ID, oids[i], value.Present, there))
			}
		}
	}
	return errors.Join(wrong...)
}
