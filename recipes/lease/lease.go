// Package lease has locks in viewline whose holder may die or hang: a lease belongs to one process at a time, and ends by itself if
// its holder does not renew it.
//
//	nightly, err := lease.New(c, "nightly", lease.Options{Owner: "host-7"})
//	...
//	term, err := nightly.Acquire(ctx) // waits until it is free
//	...
//	defer term.Release(ctx)
//
// A holder that has hung, or was cut off, may go on without knowing that another has the lease by now. So let each of its
// transactions depend on the lease. Then those that come too late certainly do not happen:
//
//	err = c.Update(term.Context(), func(tx *clerk.Txn) error {
//		if err := term.Guard(tx); err != nil {
//			return err
//		}
//		return tx.Put("report", report)
//	})
//
// For what the holder changes elsewhere there is Term.Token, a number that grows with each term.
//
// # Order
//
// Callers of Acquire get the lease in the order of their arrival. A waiter that dies delays the others by at most 5 s, however many
// die. An outage of the shard that lasts as long may reorder the waiters. Clients of release 9fa2822 do not queue and may go first, but
// there is never more than one holder.
//
// While callers wait, the queue is stored in keys that begin with the lease's name and a zero byte, on the shard of the lease.
package lease

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

const (
	// DefaultLasts is the default of Options.Lasts.
	DefaultLasts = 10 * time.Second
	// LastsMin is the least value of Options.Lasts.
	LastsMin = 100 * time.Millisecond
	// callersMax is how many callers of one Lease are in the stored queue. It bounds the polls and watches of a process.
	callersMax = 64
	// lostMax is how often Acquire takes the lease without being able to keep it, before it gives up.
	lostMax = 3
)

var (
	// ErrHeld is the error of TryAcquire if the lease is held, or other callers are waiting for it.
	ErrHeld = errors.New("lease: it is held")
	// ErrFree is the error of Owner if the lease is free.
	ErrFree = errors.New("lease: it is free")
	// ErrLost is the cause of a Term's end if it was not released: it could not be renewed in time.
	ErrLost = errors.New("lease: lost")
	// ErrReleased is the cause of a Term's end after Release.
	ErrReleased = errors.New("lease: released")
	// ErrOptions is the error of New for options that make no sense.
	ErrOptions = errors.New("lease: bad options")
)

// Options configure a Lease. The zero value is valid.
type Options struct {
	// Owner is what others learn about the holder. By default it is the name of the host and the number of the process.
	Owner string
	// Lasts is how long others have to wait after the holder has died. The term of a holder that cannot reach the cluster ends a
	// tenth earlier. It should be at least ten round trips to the cluster. Default 10 s.
	Lasts time.Duration
}

// Lease is safe for concurrent use, and its callers exclude each other as those of different processes do. If more than 64 of them
// wait at once, the others join the queue as places become free.
type Lease struct {
	clerk   *clerk.Clerk
	name    string
	options Options
	callers chan struct{} // a semaphore for the calls of Acquire
}

// New returns the lease with a name, which is that of its object. All who use it need the same name, and may have different
// options. Errors are ErrOptions, and a *txn.LimitError for a bad name or an Owner that is too long.
func New(c *clerk.Clerk, name string, options Options) (*Lease, error) {
	if err := txn.CheckOID(name); err != nil {
		return nil, err
	}
	if options.Lasts == 0 {
		options.Lasts = DefaultLasts
	}
	if options.Lasts < LastsMin {
		return nil, fmt.Errorf("%w: Lasts is %v, the least is %v", ErrOptions, options.Lasts, LastsMin)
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

// newValue returns the object's value for one term: the owner, and what no other term writes.
func (l *Lease) newValue() []byte { return []byte(l.options.Owner + " " + rand.Text()) }

// Acquire waits for the callers that came before it and for the lease to be free, and takes it. The Term has not ended when Acquire
// returns, and is renewed in the background until it is released, also after ctx has ended. Acquire returns ErrLost if
// the cluster repeatedly responds too slowly to keep a term of Options.Lasts.
//
// If ctx ends first, the error wraps its cause. Acquire then waits up to 100 ms to leave the queue; that, and the release of a lease
// that was taken at that very moment, continue in the background.
func (l *Lease) Acquire(ctx context.Context) (*Term, error) {
	select {
	case l.callers <- struct{}{}:
		defer func() { <-l.callers }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	w := l.newWaiter()
	term, err := l.take(ctx, w.expectNobody)
	for lost := 0; errors.Is(err, ErrHeld) || errors.Is(err, ErrLost); {
		if errors.Is(err, ErrLost) {
			if lost++; lost == lostMax {
				break
			}
		}
		if err = w.awaitTurn(ctx); err == nil {
			term, err = l.take(ctx, w.dequeue)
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
	term, err := l.take(ctx, w.expectNobody)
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
	return l.take(ctx, w.dequeue)
}

// take starts a term if the lease is free and isFirst succeeds in the same transaction. Mutual exclusion rests only on the
// condition on the lease's key, which every release checks; the queue decides only the order.
func (l *Lease) take(ctx context.Context, isFirst func(context.Context, *clerk.Txn) error) (*Term, error) {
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
		go t.abandon(err)
	}
	return nil, err
}

func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
