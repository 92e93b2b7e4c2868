// Package env abstracts time, goroutines, blocking and random numbers, so that servers and clients can run in a
// deterministic simulator.
//
// In sim/cluster, one seed determines the time and the scheduling, and only one goroutine runs at a time. Code that
// runs there
//
//   - does not use what an Env or this package has for it: package time's clock and timers, contexts with a timeout,
//     random numbers, go statements, sync.WaitGroup and sync.Cond;
//   - receives from a channel with Receive, or in a select with a default case, and sends only to a channel with free capacity;
//   - never waits while it holds a lock.
//
// internal/testing/archtest (env_test.go) lists the packages concerned, and checks the first rule and blocking receives. The
// other rules are not checked.
package env

import (
	"cmp"
	"context"
	crypto "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
)

// Env is the real or a simulated environment. Its methods are safe for concurrent use.
type Env interface {
	// Now returns the current time, with a monotonic reading.
	Now() time.Time
	// AfterFunc is time.AfterFunc.
	AfterFunc(wait time.Duration, run func()) Timer
	// Go runs a function concurrently.
	Go(run func())
	// Uint64 returns a random number.
	Uint64() uint64
}

// Timer is a *time.Timer from time.AfterFunc.
type Timer interface {
	Stop() bool
	Reset(wait time.Duration) bool
}

// Simulator is an Env that runs one function at a time.
type Simulator interface {
	Env
	// Block runs other goroutines until ready returns true. ready must have no effect while it returns false.
	Block(ready func() bool)
}

// Machine returns the real Env.
func Machine() Env { return machine{} }

// Or returns e, or the real Env if e is nil.
func Or(e Env) Env {
	if e == nil {
		return machine{}
	}
	return e
}

// Since is e.Now().Sub(t). On the real machine it reads only the monotonic clock, which takes half as long.
func Since(e Env, t time.Time) time.Duration {
	if _, isReal := e.(machine); isReal {
		return time.Since(t)
	}
	return e.Now().Sub(t)
}

type machine struct{}

func (machine) Now() time.Time                            { return time.Now() }
func (machine) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }
func (machine) Go(run func())                             { go run() }
func (machine) Uint64() uint64                            { return rand.Uint64() }

// ID returns a globally unique id. It comes from the kernel, because two clones of a running virtual machine would get
// the same numbers from Uint64.
func ID(e Env) (id [16]byte) {
	if _, simulated := e.(Simulator); simulated {
		binary.BigEndian.PutUint64(id[:8], e.Uint64())
		binary.BigEndian.PutUint64(id[8:], e.Uint64())
		return id
	}
	_, _ = crypto.Read(id[:]) // it never fails
	return id
}

// Receive waits for a value from a channel. ok is false if the channel is closed, or if ctx ended first.
func Receive[T any](ctx context.Context, e Env, from <-chan T) (value T, ok bool) {
	if simulator, simulated := e.(Simulator); simulated {
		return receiveSimulated(ctx, simulator, from)
	}
	ended := ctx.Done()
	if ended == nil { // it never ends, and a plain receive costs less than a select
		value, ok = <-from
		return value, ok
	}
	select {
	case value, ok = <-from:
	case <-ended:
	}
	return value, ok
}

// receiveSimulated is a function of its own because its results escape to the heap; those of Receive need not.
func receiveSimulated[T any](ctx context.Context, simulator Simulator, from <-chan T) (value T, ok bool) {
	simulator.Block(func() bool {
		select {
		case value, ok = <-from:
			return true
		default:
			return ctx.Err() != nil
		}
	})
	return value, ok
}

// Notify wakes the receiver of a channel with capacity 1. It never blocks: if the channel is full, the receiver has
// been notified already.
func Notify(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default:
	}
}

// yielder is a Simulator that models CPU time.
type yielder interface{ Yield() }

// Yield lets other runnable goroutines run first. In a simulator the seed decides the order, so Yield does nothing unless
// the simulator has a Yield method.
func Yield(e Env) {
	if _, simulated := e.(Simulator); !simulated {
		runtime.Gosched()
	} else if scheduler, ok := e.(yielder); ok {
		scheduler.Yield()
	}
}

// Sleep waits for a while. It returns the cause if ctx ended first.
func Sleep(ctx context.Context, e Env, wait time.Duration) error {
	over := make(chan struct{})
	timer := e.AfterFunc(wait, func() { close(over) })
	defer timer.Stop()
	Receive(ctx, e, over)
	select {
	case <-over:
		return nil
	default:
		return ctxerr.Cause(ctx)
	}
}

// Pause is Sleep on the Machine, for code that runs in no simulator. It reports whether ctx is still active.
func Pause(ctx context.Context, wait time.Duration) bool {
	return (wait <= 0 || Sleep(ctx, Machine(), wait) == nil) && ctx.Err() == nil
}

// WithTimeout is context.WithTimeout.
func WithTimeout(ctx context.Context, e Env, most time.Duration) (context.Context, context.CancelFunc) {
	if _, simulated := e.(Simulator); !simulated {
		return context.WithTimeout(ctx, most)
	}
	limited := &limited{deadline: e.Now().Add(most)}
	if earlier, ok := ctx.Deadline(); ok && earlier.Before(limited.deadline) {
		limited.deadline = earlier
	}
	var cancel context.CancelCauseFunc
	limited.Context, cancel = context.WithCancelCause(ctx)
	timer := e.AfterFunc(most, func() { cancel(context.DeadlineExceeded) })
	return limited, func() {
		timer.Stop()
		cancel(context.Canceled)
	}
}

// limited is a context with a deadline in simulated time.
type limited struct {
	context.Context
	deadline time.Time
}

// Deadline implements context.Context.
func (l *limited) Deadline() (time.Time, bool) { return l.deadline, true }

// Err implements context.Context.
func (l *limited) Err() error {
	if err := l.Context.Err(); err == nil || context.Cause(l.Context) != context.DeadlineExceeded { //nolint:errorlint // the exact value
		return err
	}
	return context.DeadlineExceeded
}

// Join returns a context with the values of ctx, which also ends when other does. The caller must call release. It
// costs nothing if other cannot end first.
func Join(ctx, other context.Context, e Env) (_ context.Context, release func()) {
	if ended := other.Done(); ended == nil || ended == ctx.Done() {
		return ctx, func() {}
	}
	both, cancel := context.WithCancelCause(ctx)
	follow := func() { cancel(ctxerr.Cause(other)) }
	stop := func() bool { return false }
	_, simulated := e.(Simulator)
	switch {
	case other.Err() != nil:
		follow()
	case simulated:
		e.Go(func() {
			Receive(both, e, other.Done())
			follow()
		})
	default:
		stop = context.AfterFunc(other, follow)
	}
	return &joined{Context: both, own: ctx, other: other, follow: follow}, func() {
		stop()
		cancel(nil)
	}
}

// joined is a context that ends with either of two.
type joined struct {
	context.Context
	own, other context.Context
	follow     func() // ends it with the cause of other
}

// Deadline implements context.Context.
func (j *joined) Deadline() (time.Time, bool) {
	own, isLimited := j.own.Deadline()
	if other, ok := j.other.Deadline(); ok && (!isLimited || other.Before(own)) {
		return other, true
	}
	return own, isLimited
}

// Err implements context.Context. It is that of the context whose cause it has.
func (j *joined) Err() error {
	if j.other.Err() != nil { // the goroutine that waits for that may not have run yet
		j.follow()
	}
	err := j.Context.Err()
	if err == nil || (j.own.Err() != nil && ctxerr.SameCause(j.Context, j.own)) {
		return err
	}
	return cmp.Or(j.other.Err(), err)
}
