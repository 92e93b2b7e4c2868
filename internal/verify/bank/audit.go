package bank

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
)

// Audit holds the figures of Ledger.Check.
type Audit struct {
	Accounts  int   `json:"accounts"`
	Total     int64 `json:"total"`
	Committed int   `json:"committed"` // acknowledged, and found on both shards
	Aborted   int   `json:"aborted"`   // reported as aborted, and found on neither
	// UnknownCommitted and UnknownAborted count the transfers whose outcome was unknown until the ledger looked it up.
	UnknownCommitted int `json:"unknown_committed"`
	UnknownAborted   int `json:"unknown_aborted"`
}

// Check compares the result of every transfer with the stored data. If they disagree, the error is ErrAudit.
func (l *Ledger) Check(ctx context.Context, c *clerk.Clerk) error {
	resolveErr := l.Resolve(ctx, c)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.audit = Audit{
		Accounts: l.accounts, Committed: len(l.committed), Aborted: len(l.aborted),
		UnknownCommitted: len(l.resolvedCommitted), UnknownAborted: len(l.resolvedAborted),
	}
	if l.invalidBalance != nil {
		return l.invalidBalance
	}
	var err error
	if l.audit.Total, err = l.CheckTotal(ctx, c); err != nil {
		return err
	}
	if resolveErr != nil {
		return resolveErr
	}
	if err := checkMarkers(ctx, c, slices.Concat(l.committed, l.resolvedCommitted), true); err != nil {
		return err
	}
	return checkMarkers(ctx, c, slices.Concat(l.aborted, l.resolvedAborted), false)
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
			l.resolvedCommitted = append(l.resolvedCommitted, transfer)
		} else {
			l.resolvedAborted = append(l.resolvedAborted, transfer)
		}
	})
}

// mismatchesMax limits the number of markers that an error lists.
const mismatchesMax = 10

// checkMarkers checks that the markers of the transfers all exist, or are all absent. Markers are never deleted, so
// each batch may use its own snapshot.
func checkMarkers(ctx context.Context, c *clerk.Clerk, transfers []Transfer, want bool) error {
	var wrong []error
	for first := 0; first < len(transfers); first += batch {
		part := transfers[first:min(first+batch, len(transfers))]
		oids := make([]string, 0, 2*len(part))
		for _, transfer := range part {
			oids = append(oids, transfer.markers[0], transfer.markers[1])
		}
		values, err := c.GetMulti(ctx, oids...)
		if err != nil {
			return errors.Join(append(wrong, err)...)
		}
		for i, value := range values {
			if value.Present != want && len(wrong) < mismatchesMax {
				wrong = append(wrong, fmt.Errorf("%w: transfer %s: marker %s exists: %t, want %t",
					ErrAudit, part[i/2].ID, oids[i], value.Present, want))
			}
		}
	}
	return errors.Join(wrong...)
}
