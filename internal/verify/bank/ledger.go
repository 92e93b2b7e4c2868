package bank

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// failuresMax limits the number of different errors that a ledger keeps.
const failuresMax = 100

// Ledger is the bank workload. It records the result of every transfer, as reported by the clerk.
type Ledger struct {
	accounts   int
	lastID     atomic.Uint64 // of a transfer
	unresolved recorder.Unresolved[Transfer]

	mu        sync.Mutex
	committed []Transfer
	aborted   []Transfer
	unknown   int // transfers whose outcome was unknown at first
	// The transfers whose unknown outcome has been resolved.
	resolvedCommitted, resolvedAborted []Transfer
	failures                           map[string]int // at most failuresMax
	invalidBalance                     error          // of the first transfer that read an invalid balance
	waiters                            []*commitWaiter
	audit                              Audit // of the last Check
}

// commitWaiter is a caller of NextCommit.
type commitWaiter struct {
	shard txn.ShardID // 0: any
	since time.Time
	after chan time.Duration // receives one value
}

// NewLedger returns an empty ledger for this number of accounts.
func NewLedger(accounts int) *Ledger {
	return &Ledger{accounts: accounts, failures: map[string]int{}}
}

// Step transfers a random amount between two random accounts and records the result.
func (l *Ledger) Step(ctx context.Context, client *workload.Client) error {
	from := client.Random.IntN(l.accounts)
	to := (from + 1 + client.Random.IntN(l.accounts-1)) % l.accounts
	transfer := NewTransfer(client.Clerk, strconv.FormatUint(l.lastID.Add(1), 10), from, to, 1+client.Random.Int64N(100))
	began := time.Now()
	l.record(transfer, began, transfer.Do(ctx, client.Clerk))
	return nil
}

func (l *Ledger) record(transfer Transfer, began time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lost *clerk.UnknownError
	switch {
	case err == nil:
		l.committed = append(l.committed, transfer)
		l.notifyWaiters(transfer, began)
	case errors.As(err, &lost):
		l.unknown++
		l.unresolved.Add(lost.Attempt, transfer)
	default:
		// Any other error means that the transfer had no effect, which Check verifies.
		l.aborted = append(l.aborted, transfer)
		if errors.Is(err, ErrAudit) && l.invalidBalance == nil {
			l.invalidBalance = fmt.Errorf("transfer %s: %w", transfer.ID, err)
		}
		if text := err.Error(); len(l.failures) < failuresMax || l.failures[text] > 0 {
			l.failures[text]++
		}
	}
}

// notifyWaiters wakes the callers of NextCommit that a committed transfer satisfies.
func (l *Ledger) notifyWaiters(transfer Transfer, began time.Time) {
	l.waiters = slices.DeleteFunc(l.waiters, func(w *commitWaiter) bool {
		fits := began.After(w.since) && (w.shard == 0 || slices.Contains(transfer.shards, w.shard))
		if fits {
			w.after <- time.Since(w.since)
		}
		return fits
	})
}

// NextCommit watches for the first commit of a transfer that begins after this call and uses the given shard, or any
// shard if it is 0. The returned function waits for that commit and returns the time since the call. The workload must
// be running.
func (l *Ledger) NextCommit(shard txn.ShardID) func(context.Context) (time.Duration, error) {
	w := &commitWaiter{shard: shard, since: time.Now(), after: make(chan time.Duration, 1)}
	l.mu.Lock()
	l.waiters = append(l.waiters, w)
	l.mu.Unlock()
	return func(ctx context.Context) (time.Duration, error) {
		select {
		case after := <-w.after:
			return after, nil
		case <-ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiters = slices.DeleteFunc(l.waiters, func(other *commitWaiter) bool { return other == w })
		return 0, fmt.Errorf("bank: no commit for %v: %w", time.Since(w.since).Round(time.Millisecond), ctxerr.Cause(ctx))
	}
}

// Counts are the results so far.
type Counts struct{ Committed, Aborted, Unknown int }

// Counts returns the results so far. It may be called while the workload runs.
func (l *Ledger) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{Committed: len(l.committed), Aborted: len(l.aborted), Unknown: l.unknown}
}

// Failures counts the failed transfers by error message.
func (l *Ledger) Failures() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.failures)
}
