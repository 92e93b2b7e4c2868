package bank

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// failuresMax limits the number of different errors that a ledger keeps.
const failuresMax = 100

// hurriedEvery: one transfer in hurriedEvery has the shorter timeout.
const hurriedEvery = 5

// Ledger records the result of every transfer, as reported by the clerk.
type Ledger struct {
	accounts int

	mu        sync.Mutex
	committed []Transfer
	aborted   []Transfer
	unknown   []unknown
	// These had an unknown outcome at first, which was later found out.
	settledCommitted, settledAborted []Transfer
	failures                         map[string]int // at most failuresMax
	broken                           error          // the first transfer that met an impossible balance
	waiting                          []*waiting
}

// waiting is a caller that waits for a commit on a shard.
type waiting struct {
	shard txn.ShardID // 0: any
	since time.Time
	after chan time.Duration // gets one value
}

type unknown struct {
	transfer Transfer
	err      *clerk.UnknownError
}

// NewLedger returns an empty ledger for this number of accounts.
func NewLedger(accounts int) *Ledger {
	return &Ledger{accounts: accounts, failures: map[string]int{}}
}

// RunOptions configure Run.
type RunOptions struct {
	// Callers is the number of concurrent transfers; default 16.
	Callers int
	// Timeout limits each transfer; default 10 s.
	Timeout time.Duration
	// HurriedTimeout is the timeout of every fifth transfer; 0 means that these use Timeout too. If it ends during
	// the commit, the outcome is unknown, and the audit asks for it.
	HurriedTimeout time.Duration
	// Pause is the time that a caller waits after each transfer.
	Pause time.Duration
	// Seed determines the accounts and amounts.
	Seed uint64
	// Prefix distinguishes the ids of this run from those of other runs.
	Prefix string
}

// Run transfers money between random accounts until ctx ends. Each caller makes one transfer after another, and
// uses the clerks in turn. Transfers in progress are completed.
func (l *Ledger) Run(ctx context.Context, clerks []*clerk.Clerk, options RunOptions) {
	if options.Callers <= 0 {
		options.Callers = 16
	}
	if options.Timeout <= 0 {
		options.Timeout = 10 * time.Second
	}
	var callers sync.WaitGroup
	for caller := range options.Callers {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(options.Seed, uint64(caller)))
			c := clerks[caller%len(clerks)]
			for n := 0; ctx.Err() == nil; n++ {
				from := random.IntN(l.accounts)
				to := (from + 1 + random.IntN(l.accounts-1)) % l.accounts
				id := fmt.Sprintf("%s-%d-%d", options.Prefix, caller, n)
				timeout := options.Timeout
				if options.HurriedTimeout > 0 && n%hurriedEvery == 0 {
					timeout = options.HurriedTimeout
				}
				l.one(ctx, c, NewTransfer(c, id, from, to, 1+random.Int64N(100)), timeout)
				time.Sleep(options.Pause)
			}
		})
	}
	callers.Wait()
}

func (l *Ledger) one(ctx context.Context, c *clerk.Clerk, transfer Transfer, timeout time.Duration) {
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	began := time.Now()
	l.note(transfer, began, transfer.Do(limited, c))
}

func (l *Ledger) note(transfer Transfer, began time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lost *clerk.UnknownError
	switch {
	case err == nil:
		l.committed = append(l.committed, transfer)
		l.tell(transfer, began)
	case errors.As(err, &lost):
		l.unknown = append(l.unknown, unknown{transfer, lost})
	default:
		// Every other error means that nothing has happened, which the audit also checks.
		l.aborted = append(l.aborted, transfer)
		if errors.Is(err, ErrBooks) && l.broken == nil {
			l.broken = fmt.Errorf("transfer %s: %w", transfer.ID, err)
		}
		if text := err.Error(); len(l.failures) < failuresMax || l.failures[text] > 0 {
			l.failures[text]++
		}
	}
}

// tell notifies the callers that wait for such a commit.
func (l *Ledger) tell(transfer Transfer, began time.Time) {
	l.waiting = slices.DeleteFunc(l.waiting, func(w *waiting) bool {
		fits := began.After(w.since) && (w.shard == 0 || slices.Contains(transfer.shards, w.shard))
		if fits {
			w.after <- time.Since(w.since)
		}
		return fits
	})
}

// NextCommit watches for the first commit of a transfer that begins after this call and uses the given shard, or
// any shard if it is 0. The returned function waits for that commit and returns the time since the call. Run must
// be active.
func (l *Ledger) NextCommit(shard txn.ShardID) func(context.Context) (time.Duration, error) {
	w := &waiting{shard: shard, since: time.Now(), after: make(chan time.Duration, 1)}
	l.mu.Lock()
	l.waiting = append(l.waiting, w)
	l.mu.Unlock()
	return func(ctx context.Context) (time.Duration, error) {
		select {
		case after := <-w.after:
			return after, nil
		case <-ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiting = slices.DeleteFunc(l.waiting, func(other *waiting) bool { return other == w })
		return 0, fmt.Errorf("bank: no commit for %v: %w", time.Since(w.since).Round(time.Millisecond), context.Cause(ctx))
	}
}

// Counts are the results so far.
type Counts struct{ Committed, Aborted, Unknown int }

// Counts returns the results so far. It may be called during Run.
func (l *Ledger) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{Committed: len(l.committed), Aborted: len(l.aborted), Unknown: len(l.unknown) + len(l.settledCommitted) + len(l.settledAborted)}
}

// Failures returns the errors of transfers that did not happen, with their numbers.
func (l *Ledger) Failures() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.failures)
}
