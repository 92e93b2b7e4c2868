// Package service provides the event loop for a replicated service, such as a shard or the coordinator, on any
// replication.Replicator.
//
// A service is a state machine that also handles requests. It has no goroutines, locks or timers of its own: every
// event is a step, and a Runner runs one step at a time. Side effects, such as responses and proposals, are queued
// during a step and run after it, in order; their results arrive as later steps. So the state cannot change
// concurrently with a step, and operations are proposed in the order in which they were admitted.
//
// The loop has no goroutine either. A step runs on its caller's goroutine, under a mutex.
package service

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication"
)

// Runner is the event loop of one service. Step, Attach and Close may be called from any goroutine, but not within a
// step. All other methods may be called only within a step.
type Runner struct {
	env     env.Env
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	calls   env.Group // all goroutines that the Runner has started
	backlog *diskwatch.Backlog

	mu         sync.Mutex
	replicator replication.Replicator // nil before Attach
	wake       func()
	closed     bool
	step       diskwatch.Work // the current one
	now        time.Time      // cached for the current step; zero until Now is called
	timer      env.Timer
	due        time.Time // when the timer fires; zero if it is not set
	// effects are queued to run after the step, and spare is a buffer for reuse. runningEffects is set while a
	// goroutine drains the queue.
	effects, spare []Effect
	runningEffects bool
}

// New returns a Runner without a Replicator. It counts its unfinished work in backlog, which may be nil.
func New(e env.Env, backlog *diskwatch.Backlog) *Runner {
	r := &Runner{env: env.Or(e), backlog: cmp.Or(backlog, &diskwatch.Backlog{})}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Attach gives the Runner its Replicator. From then on, each event of the Replicator is passed to onEvent, and wake is
// called at the time set by WakeAt, each in a step. Attach returns false if the Runner is closed or already attached.
func (r *Runner) Attach(replicator replication.Replicator, onEvent func(replication.Event), wake func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.replicator != nil {
		return false
	}
	r.replicator, r.wake = replicator, wake
	if !r.due.IsZero() {
		r.timer.Reset(max(0, r.due.Sub(r.env.Now()))) // it may have fired before Attach
	}
	r.calls.Go(r.env, func() {
		for {
			event, ok := env.Receive(r.ctx, r.env, replicator.Events())
			r.Step(func() {
				if r.closed {
					event = replication.Event{}
				}
				onEvent(event) // the zero event once the Replicator or the Runner is closed
			})
			if !ok {
				return
			}
		}
	})
	return true
}

// Step runs do as one step, and then runs the queued effects, unless another goroutine is already doing so.
func (r *Runner) Step(do func()) {
	r.begin()
	do()
	r.end()
}

func (r *Runner) begin() {
	r.mu.Lock()
	r.now, r.step = time.Time{}, r.backlog.Steps.Begin(0)
}

func (r *Runner) end() {
	r.step.End()
	if r.runningEffects {
		r.mu.Unlock()
		return // that goroutine will see the new effects
	}
	r.runningEffects = true
	r.runEffects(inlineEffectsMax)
}

// inlineEffectsMax limits the effects, including those of other callers, that a caller of Step runs before a new
// goroutine takes over. Under load, the queue may never become empty.
const inlineEffectsMax = 256

// runEffects drains the queue of effects, and hands over to a new goroutine after limit of them. It is called with mu
// held, and releases it.
func (r *Runner) runEffects(limit int) {
	for len(r.effects) > 0 {
		if limit <= 0 {
			r.mu.Unlock()
			r.calls.Go(r.env, func() {
				r.mu.Lock()
				r.runEffects(math.MaxInt)
			})
			return
		}
		limit -= len(r.effects)
		effects := r.effects
		r.effects = r.spare[:0]
		r.mu.Unlock()
		for _, effect := range effects {
			effect.Run()
		}
		clear(effects)
		r.mu.Lock()
		r.spare = effects
	}
	r.runningEffects = false
	r.mu.Unlock()
}

// Shortage returns where a server reports that its writers wait for memory.
func (r *Runner) Shortage() *diskwatch.Shortage { return &r.backlog.Memory }

// Progress reports that a long step has not stalled. It may be called from any goroutine.
func (r *Runner) Progress() { r.backlog.Progress() }

// Now returns the time of the current step. It reads the clock at most once per step.
func (r *Runner) Now() time.Time {
	if r.now.IsZero() {
		r.now = r.env.Now()
	}
	return r.now
}

// Effect is work that runs after a step. It must not block.
type Effect interface{ Run() }

type effectFunc func()

func (f effectFunc) Run() { f() }

// Then queues a function as an Effect.
func (r *Runner) Then(effect func()) { r.Queue(effectFunc(effect)) }

// Queue queues an Effect. Unlike Then, it needs no closure.
func (r *Runner) Queue(effect Effect) { r.effects = append(r.effects, effect) }

// Replicator returns the attached Replicator, or nil before Attach and after Close. Call its methods only from an
// effect: they may call back synchronously, which starts another step.
func (r *Runner) Replicator() replication.Replicator {
	if r.closed {
		return nil
	}
	return r.replicator
}

// Propose submits an operation after the step, and calls done in a later step.
func (r *Runner) Propose(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	replicator := r.replicator
	r.Then(func() {
		work := r.backlog.Requests.Begin(len(operation))
		replicator.Submit(view, operation, func(result replication.Result) {
			work.End()
			r.begin() // Step would allocate a closure for each operation
			done(result)
			r.end()
		})
	})
}

// ReadBarrier requests a read barrier after the step, and calls done in a later step.
func (r *Runner) ReadBarrier(view replication.ViewNumber, done func(error)) {
	replicator := r.replicator
	r.Then(func() {
		work := r.backlog.Requests.Begin(0)
		replicator.ReadBarrier(view, func(err error) {
			work.End()
			r.begin()
			done(err)
			r.end()
		})
	})
}

// Call runs work on a new goroutine, where it may block until its context ends. The function that work returns runs as
// a later step, even after Close.
func (r *Runner) Call(timeout time.Duration, work func(ctx context.Context) (then func())) {
	r.Then(func() {
		r.calls.Go(r.env, func() {
			env.GrowStack()
			ctx, cancel := env.WithTimeout(r.ctx, r.env, timeout)
			defer cancel()
			r.Step(work(ctx))
		})
	})
}

// WakeAt schedules a call of Attach's wake function, at the given time but not before Attach. Only the earliest time is
// kept, so wake must schedule the next one.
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
			r.WakeAt(due) // the timer was reset just as it fired
			return
		}
		r.wake()
	})
}

// Close runs last as a final step, cancels the contexts of all Calls, and waits for them. Operations still with the
// Replicator complete when it finishes them. Close is idempotent.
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
