// Package lease implements distributed locks on viewline that tolerate a crashed or paused holder. A lease has at most
// one holder at a time, and expires unless the holder renews it.
//
//	nightly, err := lease.New(c, "nightly", lease.Options{Owner: "host-7"})
//	...
//	term, err := nightly.Acquire(ctx) // blocks until the lease is free
//	...
//	defer term.Release(ctx)
//
// A paused or partitioned holder may keep running after another process has acquired the lease. To fence its writes,
// guard each of its transactions; a guarded transaction cannot commit once the lease is lost:
//
//	err = c.Update(term.Context(), func(tx *clerk.Txn) error {
//		if err := term.Guard(tx); err != nil {
//			return err
//		}
//		return tx.Put("report", report)
//	})
//
// To fence writes to other systems, use Term.Token, which increases with each term.
//
// # Order
//
// Callers of Acquire get the lease in arrival order. Crashed waiters delay the others by at most 5 s in total. An
// outage of the shard that lasts as long may reorder the waiters. Clients of release 9fa2822 do not queue and may go
// first, but there is never more than one holder.
//
// While callers wait, the queue is stored in keys that begin with the lease's name and a zero byte, on the shard of the lease.
package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/recipes/internal/cleanup"
	"github.com/viewline/viewline/txn"
)

const (
	// DefaultLasts is the default of Options.Lasts.
	DefaultLasts = 10 * time.Second
	// LastsMin is the minimum of Options.Lasts.
	LastsMin = 100 * time.Millisecond
	// callersMax is the maximum number of callers of one Lease in the stored queue. It bounds the polls and watches of
	// a process.
	callersMax = 64
	// lostRetriesMax is how many times Acquire may win the lease too slowly to keep it, before it gives up.
	lostRetriesMax = 3
)

var (
	// ErrHeld is returned by TryAcquire if the lease is held, or other callers are waiting for it.
	ErrHeld = errors.New("lease: already held")
	// ErrFree is returned by Owner if the lease is not held.
	ErrFree = errors.New("lease: not held")
	// ErrNotLease is returned by Acquire and TryAcquire if the lease's key exists without a time to live, so that
	// waiting would never end.
	ErrNotLease = errors.New("lease: the key exists without a TTL, so it is no lease")
	// ErrOptions is returned by New for invalid options.
	ErrOptions = errors.New("lease: invalid options")
)

// The causes of a Term's end, which context.Cause returns for its Context.
var (
	// ErrLost means that the lease could not be renewed in time, or that its key was deleted or replaced.
	ErrLost = errors.New("lease: lost")
	// ErrReleased means that Release was called.
	ErrReleased = errors.New("lease: released")
)

// Options configure a Lease. The zero value is valid.
type Options struct {
	// Owner identifies the holder to other processes. The default is the host name and the process ID.
	Owner string
	// Lasts is the lease's time to live: how long others wait after the holder crashes. A holder that cannot reach the
	// cluster ends its term 10% earlier. Lasts should be at least ten round trips to the cluster. The default is 10 s.
	Lasts time.Duration
}

// Lease is a distributed lock. It is safe for concurrent use, and excludes callers in the same process like those in
// different processes. At most 64 callers of one Lease are queued at a time; further ones join the queue as those leave
// it.
type Lease struct {
	clerk   *clerk.Clerk
	name    string
	options Options
	callers chan struct{} // a semaphore for the calls of Acquire
}

// New returns the lease that is stored at the key name. All contenders must use the same name, but may use different
// options. It returns ErrOptions, or a *txn.LimitError for an invalid name or an Owner that is too long.
func New(c *clerk.Clerk, name string, options Options) (*Lease, error) {
	if err := txn.CheckOID(name); err != nil {
		return nil, err
	}
	options.Lasts = cmp.Or(options.Lasts, DefaultLasts)
	if options.Lasts < LastsMin {
		return nil, fmt.Errorf("%w: Lasts is %v, the minimum is %v", ErrOptions, options.Lasts, LastsMin)
	}
	if options.Owner == "" {
		host, _ := os.Hostname() // empty if it is unknown
		options.Owner = fmt.Sprintf("%s/%d", host, os.Getpid())
	}
	l := &Lease{clerk: c, name: name, options: options, callers: make(chan struct{}, callersMax)}
	if err := txn.CheckValue(l.newValue()); err != nil {
		return nil, err
	}
	return l, nil
}

// newValue returns the value of the lease's key for a new term: the owner and a unique nonce.
func (l *Lease) newValue() []byte { return []byte(l.options.Owner + " " + rand.Text()) }

// Acquire blocks until the caller is first in the queue and the lease is free, and then takes the lease. The returned
// Term is valid, and is renewed in the background until it is released, even after ctx ends. Acquire returns ErrLost if
// the cluster repeatedly responds too slowly to keep a term of Options.Lasts, and ErrNotLease for a permanent key.
//
// If ctx ends first, the error wraps ctx.Err(). Acquire then waits up to 100 ms to leave the queue; that, and the release of a lease
// that was taken at that very moment, continue in the background.
func (l *Lease) Acquire(ctx context.Context) (*Term, error) {
	select {
	case l.callers <- struct{}{}:
		defer func() { <-l.callers }()
	case <-ctx.Done():
		return nil, ctxerr.Cause(ctx)
	}
	w := l.newWaiter()
	term, err := l.startTerm(ctx, w.expectEmptyQueue)
	for lost := 0; errors.Is(err, ErrHeld) || errors.Is(err, ErrLost); {
		if errors.Is(err, ErrLost) {
			lost++
			if lost == lostRetriesMax {
				break
			}
		}
		if err = w.awaitHead(ctx); err == nil {
			term, err = l.startTerm(ctx, w.dequeue)
		}
	}
	if err != nil {
		w.leave(ctx)
	}
	return term, err
}

// TryAcquire is Acquire without waiting. It returns ErrHeld if the lease is held or others wait for it, and ErrLost if the cluster
// responds too slowly to keep a term of Options.Lasts.
func (l *Lease) TryAcquire(ctx context.Context) (*Term, error) {
	w := l.newWaiter()
	term, err := l.startTerm(ctx, w.expectEmptyQueue)
	if !errors.Is(err, ErrHeld) {
		return term, err
	}
	state, err := w.inspect(ctx) // the waiters may all be dead
	if err != nil {
		return nil, err
	}
	if state.held || state.ahead > 0 {
		return nil, ErrHeld
	}
	return l.startTerm(ctx, w.dequeue)
}

// startTerm starts a term if the lease is free and isFirst succeeds in the same transaction. Mutual exclusion rests only on the
// condition on the lease's key, which every release checks; the queue decides only the order.
func (l *Lease) startTerm(ctx context.Context, isFirst func(context.Context, *clerk.Txn) error) (*Term, error) {
	t := &Term{lease: l, value: l.newValue(), done: make(chan struct{})}
	var began time.Time
	taken, err := clerk.Do(ctx, l.clerk, func(tx *clerk.Txn) (*clerk.Txn, error) {
		began = time.Now()
		if err := isFirst(ctx, tx); err != nil {
			return nil, err
		}
		return tx, errors.Join(tx.Expect(l.name, nil), tx.PutFor(l.name, t.value, l.options.Lasts))
	})
	committed := err == nil
	if committed {
		began, err = t.confirm(ctx, began)
	}
	switch {
	case err == nil:
		t.token = taken.Timestamp()
		t.start(ctx, began)
		return t, nil
	case errors.Is(err, clerk.ErrCondition):
		return nil, ErrHeld
	case committed || errors.Is(err, clerk.ErrOutcomeUnknown):
		cleanup.Run(func() { t.abandon(err) })
	}
	return nil, err
}
