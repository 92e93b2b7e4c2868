// Package service runs what a group of replicas offers to clients, on any replication.Replicator.
//
// A service is a state machine that also serves requests. It has no goroutines, locks or timers: everything that
// happens to it is a turn, and a Runner runs one turn at a time. What a service wants to have done, such as an answer or
// a proposal, begins when the turn has ended, in the order in which it was asked for; what comes of it is another turn.
// So within a turn nothing changes by itself, and operations are proposed in the order in which they were admitted.
package service

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/replication"
)

// Runner runs the turns of one service. Turn, Attach and Close may be called from any goroutine, but not within a turn;
// all other methods only within a turn.
type Runner struct {
	env    env.Env
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	calls  env.Group // and the goroutines that carry out effects

	mu         sync.Mutex
	replicator replication.Replicator // nil before Attach
	wake       func()
	closed     bool
	now        time.Time // of the present turn; zero until it is asked for
	timer      env.Timer
	due        time.Time // when the timer runs out; zero: never
	// effects are to be carried out after the turn. carrying: a goroutine does that.
	effects, spare []func()
	runningEffects bool
}

// New returns a Runner without a Replicator.
func New(e env.Env) *Runner {
	r := &Runner{env: env.Or(e)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Attach gives the Runner its Replicator. From now on, lead is called in a turn after each of its events, and wake when
// the time of a WakeAt has come. It returns false if the Runner is closed or has a Replicator already.
func (r *Runner) Attach(replicator replication.Replicator, lead func(replication.Event), wake func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.replicator != nil {
		return false
	}
	r.replicator, r.wake = replicator, wake
	if !r.due.IsZero() {
		r.timer.Reset(max(0, r.due.Sub(r.env.Now()))) // it may have run out already
	}
	r.calls.Go(r.env, func() {
		for {
			event, ok := env.Receive(r.ctx, r.env, replicator.Events())
			r.Step(func() {
				if r.closed {
					event = replication.Event{}
				}
				lead(event) // the zero event, if the Replicator or the Runner has ended
			})
			if !ok {
				return
			}
		}
	})
	return true
}

// Step calls do alone, and then carries out what was asked for meanwhile.
func (r *Runner) Step(do func()) {
	r.begin()
	do()
	r.end()
}

func (r *Runner) begin() {
	r.mu.Lock()
	r.now = time.Time{}
}

func (r *Runner) end() {
	if r.runningEffects {
		r.mu.Unlock()
		return // the goroutine that does it will see the new effects
	}
	r.runningEffects = true
	r.runEffects(inlineEffectsMax)
}

// inlineEffectsMax is how many effects a caller of Turn carries out, including those of other callers, before a goroutine
// takes over. On a busy machine there may always be more.
const inlineEffectsMax = 256

// runEffects carries out effects until there are no more. It is called with mu held, and releases it.
func (r *Runner) runEffects(most int) {
	for len(r.effects) > 0 {
		if most <= 0 {
			r.mu.Unlock()
			r.calls.Go(r.env, func() {
				r.mu.Lock()
				r.runEffects(math.MaxInt)
			})
			return
		}
		most -= len(r.effects)
		effects := r.effects
		r.effects = r.spare[:0]
		r.mu.Unlock()
		for _, effect := range effects {
			effect()
		}
		clear(effects)
		r.mu.Lock()
		r.spare = effects
	}
	r.runningEffects = false
	r.mu.Unlock()
}

// Now returns the time of the turn, which does not change until its end. Turns that do not ask need no clock.
func (r *Runner) Now() time.Time {
	if r.now.IsZero() {
		r.now = r.env.Now()
	}
	return r.now
}

// Then calls effect after the turn. It must not block.
func (r *Runner) Then(effect func()) { r.effects = append(r.effects, effect) }

// Replicator returns that of Attach, or nil before Attach and after Close. Its methods may be called only from an
// effect, because they may call back at once, which is another turn.
func (r *Runner) Replicator() replication.Replicator {
	if r.closed {
		return nil
	}
	return r.replicator
}

// Propose submits an operation after the turn, and calls done in a later one.
func (r *Runner) Propose(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	replicator := r.replicator
	r.Then(func() {
		replicator.Submit(view, operation, func(result replication.Result) {
			r.begin() // and not Turn, which would need another allocation for each operation
			done(result)
			r.end()
		})
	})
}

// ReadBarrier asks for a barrier after the turn, and calls done in a later one.
func (r *Runner) ReadBarrier(view replication.ViewNumber, done func(error)) {
	replicator := r.replicator
	r.Then(func() {
		replicator.ReadBarrier(view, func(err error) {
			r.begin()
			done(err)
			r.end()
		})
	})
}

// Call runs work, which may block until its context ends, concurrently with the turns. What work returns is called in a later turn,
// also after Close.
func (r *Runner) Call(most time.Duration, work func(ctx context.Context) (then func())) {
	r.Then(func() {
		r.calls.Go(r.env, func() {
			ctx, cancel := env.WithTimeout(r.ctx, r.env, most)
			defer cancel()
			r.Step(work(ctx))
		})
	})
}

// WakeAt asks for a turn at some time, but not before Attach. The earliest of all such times counts; after it, the
// service asks again.
func (r *Runner) WakeAt(at time.Time) {
	if r.closed || !r.due.IsZero() && !at.Before(r.due) {
		return
	}
	r.due = at
	wait := max(0, at.Sub(r.Now()))
	if r.timer == nil {
		r.timer = r.env.AfterFunc(wait, r.timeout)
	} else {
		r.timer.Reset(wait)
	}
}

func (r *Runner) timeout() {
	r.Step(func() {
		due := r.due
		if r.closed || due.IsZero() || r.wake == nil {
			return
		}
		r.due = time.Time{}
		if r.Now().Before(due) {
			r.WakeAt(due) // it was set to a later time just when it ran out
			return
		}
		r.wake()
	})
}

// Close runs a last turn, ends the contexts of all Calls, and waits for them. Operations that the Replicator still has
// are answered when it finishes them. Closing twice is harmless.
func (r *Runner) Close(last func()) {
	r.Step(func() {
		if r.closed {
			return
		}
		last()
		r.closed = true
		if r.timer != nil {
			r.timer.Stop()
		}
	})
	r.cancel()
	r.calls.Wait(r.env)
}
