package bank

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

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

// Audit compares every answer that the clerks gave with the stored data, which it reads through its own clerk. Run
// must have ended. If anything disagrees, the error is ErrBooks.
func (l *Ledger) Audit(ctx context.Context, c *clerk.Clerk) (Audit, error) {
	settling := l.Settle(ctx, c)
	l.mu.Lock()
	defer l.mu.Unlock()
	audit := Audit{Accounts: l.accounts, Committed: len(l.committed), Aborted: len(l.aborted)}
	if l.broken != nil {
		return audit, l.broken
	}
	var err error
	if audit.Total, err = Total(ctx, c, l.accounts); err != nil {
		return audit, err
	}
	if want := int64(l.accounts) * Initial; audit.Total != want {
		return audit, fmt.Errorf("%w: the accounts hold %d, not %d", ErrBooks, audit.Total, want)
	}
	if settling != nil {
		return audit, settling
	}
	audit.UnknownCommitted, audit.UnknownAborted = len(l.settledCommitted), len(l.settledAborted)
	committed, aborted := slices.Concat(l.committed, l.settledCommitted), slices.Concat(l.aborted, l.settledAborted)
	if err := compare(ctx, c, committed, true); err != nil {
		return audit, err
	}
	return audit, compare(ctx, c, aborted, false)
}

// settlersMax limits the concurrent requests for outcomes.
const settlersMax = 16

// Settle asks for the outcomes of the transfers whose outcome is unknown. Shards remember outcomes only for a
// limited time, so a long run must call Settle regularly. Run may continue meanwhile, but Settle and Audit must not
// run concurrently. The next call asks again for outcomes that were not available.
func (l *Ledger) Settle(ctx context.Context, c *clerk.Clerk) error {
	l.mu.Lock()
	open := l.unknown
	l.unknown = nil
	l.mu.Unlock()
	var failed error // guarded by mu
	var asking sync.WaitGroup
	room := make(chan struct{}, settlersMax)
	for _, lost := range open {
		room <- struct{}{}
		asking.Go(func() {
			defer func() { <-room }()
			happened, err := findOutcome(ctx, c, lost)
			l.mu.Lock()
			defer l.mu.Unlock()
			switch {
			case err != nil:
				l.unknown = append(l.unknown, lost)
				if failed == nil {
					failed = err
				}
			case happened:
				l.settledCommitted = append(l.settledCommitted, lost.transfer)
			default:
				l.settledAborted = append(l.settledAborted, lost.transfer)
			}
		})
	}
	asking.Wait()
	return failed
}

// findOutcome asks whether a transfer with an unknown outcome has happened.
func findOutcome(ctx context.Context, c *clerk.Clerk, lost unknown) (bool, error) {
	outcome, err := c.Outcome(ctx, lost.err.Attempt)
	if err != nil {
		return false, fmt.Errorf("bank: outcome of transfer %s: %w", lost.transfer.ID, err)
	}
	return outcome.Committed, nil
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
