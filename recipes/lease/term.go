package lease

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// renewals is how many times a key is renewed within its time to live.
const renewals = 3

// Term is one period during which a caller holds a lease. It is safe for concurrent use.
type Term struct {
	lease *Lease
	value []byte // of the lease's key during this term
	token txn.Timestamp

	ctx      context.Context
	end      context.CancelCauseFunc
	deadline atomic.Pointer[time.Time] // when the term ends unless it is renewed

	done    chan struct{} // closed when the term is released or lost
	failure error         // the result of Release, once done is closed
}

// Context returns a context that ends with the term, before another caller can acquire the lease. Its cause is an ErrLost or
// ErrReleased then. It has the values of the context that was passed to Acquire.
//
// If someone deletes or replaces the lease's key, another caller may acquire the lease at once. The context then ends
// a few round trips later, or at the next renewal if the key cannot be watched; a process watches at most 1,024. The
// cause also matches clerk.ErrCondition.
func (t *Term) Context() context.Context { return termContext{t.ctx, t} }

// termContext checks the clock on every use: in a process that was suspended, the holder may run before the term's timer does.
type termContext struct {
	context.Context
	term *Term
}

func (c termContext) Done() <-chan struct{} {
	c.term.endIfOverdue()
	return c.Context.Done()
}

func (c termContext) Err() error {
	c.term.endIfOverdue()
	return c.Context.Err()
}

// Token returns a fencing token, which is larger than that of every earlier term of the lease: the timestamp of the transaction that
// began the term. Other systems that the holder changes can refuse requests with a smaller token than the largest they have seen.
func (t *Term) Token() txn.Timestamp { return t.token }

// Value returns the value that the lease's key has during this term, and in no other. A process without the Term can
// guard its writes with that, as Guard does.
func (t *Term) Value() []byte { return bytes.Clone(t.value) }

// Guard makes a transaction commit only if the lease still belongs to this term. Otherwise Update or Commit returns a
// *clerk.ConditionError for the lease's key. The guard does not conflict with the holder's other transactions. It adds
// no round trip, except for a transaction that reads during a renewal, or when the lease has less than a second left.
//
// A call that uses Context usually fails with context.Canceled instead, because that context ends first.
func (t *Term) Guard(tx *clerk.Txn) error { return tx.Expect(t.lease.name, t.value) }

// Release ends the term, and returns once others can acquire the lease. It returns an ErrLost if the term was already
// lost. If ctx ends first, the release continues in the background, and the error matches ctx.Err().
func (t *Term) Release(ctx context.Context) error {
	t.endIfOverdue()
	t.end(ErrReleased)
	select {
	case <-t.done:
	case <-ctx.Done():
		if !ctxerr.SameCause(ctx, t.ctx) {
			return ctxerr.Cause(ctx)
		}
		<-t.done // ctx is the term's own context
	}
	return t.failure
}

// validity is how long the holder trusts a write of the key, from the start of the transaction's function. The key lives at least
// Lasts from then; the margin is for clock drift and late timers.
func (t *Term) validity() time.Duration { return t.lease.options.Lasts - t.lease.options.Lasts/10 }

// confirm checks that a write which began at the given time leaves enough time for the first renewal, and renews at once if it does
// not. It returns when the last write began.
func (t *Term) confirm(ctx context.Context, began time.Time) (time.Time, error) {
	if time.Since(began) < t.validity()/2 {
		return began, nil
	}
	began, err := t.renew(ctx)
	if took := time.Since(began); err == nil && took >= t.validity()/2 {
		err = fmt.Errorf("%w: a renewal took %v, too long for Lasts of %v", ErrLost, took, t.lease.options.Lasts)
	}
	return began, err
}

// start starts the term after a write that began at the given time.
func (t *Term) start(ctx context.Context, began time.Time) {
	t.ctx, t.end = context.WithCancelCause(context.WithoutCancel(ctx))
	t.deadline.Store(new(began.Add(t.validity())))
	go t.watchKey()
	go func() {
		t.keepAlive(began)
		if t.failure = context.Cause(t.ctx); !errors.Is(t.failure, ErrReleased) {
			close(t.done)
			t.abandonAfterMargin()
			return
		}
		defer close(t.done)
		if t.failure = t.deleteKey(); errors.Is(t.failure, clerk.ErrCondition) {
			t.failure = fmt.Errorf("%w: %w", ErrLost, t.failure)
		}
	}()
}

// keepAlive renews the term until it ends.
func (t *Term) keepAlive(began time.Time) {
	expiry := time.AfterFunc(time.Until(*t.deadline.Load()), t.endIfOverdue)
	defer expiry.Stop()
	interval := t.lease.options.Lasts / renewals
	for next := began.Add(interval); env.Pause(t.ctx, time.Until(next)); {
		began, err := t.renew(t.ctx)
		switch {
		case err == nil:
			t.deadline.Store(new(began.Add(t.validity())))
			expiry.Reset(time.Until(*t.deadline.Load()))
			next = began.Add(interval)
		case errors.Is(err, clerk.ErrCondition), errors.Is(err, clerk.ErrClosed):
			t.end(fmt.Errorf("%w: %w", ErrLost, err))
		default:
			next = time.Now().Add(interval / 10)
			if !next.Before(*t.deadline.Load()) { // no time for a retry
				t.end(fmt.Errorf("%w: %w", ErrLost, err))
			}
		}
	}
}

func (t *Term) endIfOverdue() {
	if !time.Now().Before(*t.deadline.Load()) {
		t.end(fmt.Errorf("%w: no renewal succeeded within %v", ErrLost, t.validity()))
	}
}

// renew rewrites the key if it still belongs to the term, and returns when that write began.
func (t *Term) renew(ctx context.Context) (began time.Time, err error) {
	err = t.lease.clerk.Update(callopt.MarkRenewal(ctx), func(tx *clerk.Txn) error {
		began = time.Now()
		return errors.Join(t.Guard(tx), tx.PutFor(t.lease.name, t.value, t.lease.options.Lasts))
	})
	return began, err
}

// deleteKey deletes the key if it belongs to the term. It gives up when the key has expired anyway.
func (t *Term) deleteKey() error {
	ctx, cancel := context.WithTimeout(context.Background(), t.lease.options.Lasts)
	defer cancel()
	return t.lease.clerk.CompareAndSet(ctx, t.lease.name, t.value, nil)
}

// abandon frees the lease of a term that no caller holds. If cause names a transaction in doubt, that is decided first, so that it
// cannot commit after the delete. Errors do not matter, because the key expires.
func (t *Term) abandon(cause error) {
	if unknown, ok := errors.AsType[*clerk.UnknownError](cause); ok {
		ctx, cancel := context.WithTimeout(context.Background(), t.lease.options.Lasts)
		defer cancel()
		_, _ = t.lease.clerk.Outcome(ctx, unknown.Attempt)
	}
	_ = t.deleteKey()
}
