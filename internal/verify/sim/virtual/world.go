package virtual

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
)

// The errors of Run.
var (
	// ErrStuck: the simulation exceeded Options.StepsMax.
	ErrStuck = errors.New("virtual: step limit exceeded")
	// ErrPanic: a function of a machine panicked.
	ErrPanic = errors.New("virtual: panic")
)

// deadlockTimeout is how long a World may make no progress in real time. After that, some function is blocked outside
// the simulation, for example on a lock that a suspended task holds.
const deadlockTimeout = 20 * time.Second

// Options configure a World.
type Options struct {
	Seed uint64
	// Network configures the latency and faults of connections and datagrams.
	Network Network
	// Codec encodes the messages of connections. The default is protobuf.
	Codec Codec
	// StepsMax limits the total number of steps; 0 means no limit.
	StepsMax uint64
	// Pool, if not nil, lets successive Worlds reuse coroutines and memory.
	Pool *Pool
	// Trace, if not nil, receives each traced event.
	Trace func(at time.Duration, machine, what string)
}

// World is a simulation.
type World struct {
	options  Options
	now      int64 // nanoseconds since the beginning
	events   queue
	order    Random // for scheduling
	network  Random // for latency and faults
	machines []*Machine
	pool     *Pool
	running  *task
	stopped  bool
	failure  error
	hash     uint64
	steps    atomic.Uint64
}

// New returns a World without machines. It must be closed.
func New(options Options) *World {
	if options.Codec == nil {
		options.Codec = protobuf{}
	}
	w := &World{options: options, pool: options.Pool, order: *NewRandom(options.Seed, 1), network: *NewRandom(options.Seed, 2), hash: 0xcbf29ce484222325}
	if w.pool == nil {
		w.pool = new(Pool)
	}
	w.events, w.pool.events = w.pool.events, nil
	return w
}

// Now returns the time since the beginning, by an exact clock.
func (w *World) Now() time.Duration { return time.Duration(w.now) }

// Steps returns the number of steps so far.
func (w *World) Steps() uint64 { return w.steps.Load() }

// Hash returns a hash of all events so far and their order.
func (w *World) Hash() uint64 { return w.hash }

// Fold mixes a number into the Hash.
func (w *World) Fold(number uint64) { w.hash = (w.hash ^ number) * 0x100000001b3 }

// Stop ends Run after the current step.
func (w *World) Stop() { w.stopped = true }

// SetNetwork changes the network's behavior for future messages.
func (w *World) SetNetwork(network Network) { w.options.Network = network }

// Run runs the simulation until Stop is called or most has passed in virtual time. The error is an ErrPanic or an
// ErrStuck.
func (w *World) Run(most time.Duration) error {
	end := w.now + int64(most)
	w.stopped = false
	still := w.startWatchdog()
	defer still.Store(true)
	for !w.stopped && w.failure == nil {
		e, ok := w.events.next(end)
		if !ok {
			w.now = end
			break
		}
		w.now = max(w.now, e.at)
		w.handle(e)
		if steps := w.steps.Load(); w.options.StepsMax > 0 && steps > w.options.StepsMax && w.failure == nil {
			w.failure = fmt.Errorf("%w: %d steps in %v", ErrStuck, steps, w.Now())
		}
	}
	return w.failure
}

// startWatchdog panics with the stacks of all goroutines if Run makes no progress, which Run cannot detect itself.
// Setting the result stops the watchdog.
func (w *World) startWatchdog() *atomic.Bool {
	over, last := new(atomic.Bool), w.steps.Load()
	var look func()
	look = func() {
		steps := w.steps.Load()
		switch {
		case over.Load():
		case steps != last:
			last = steps
			time.AfterFunc(deadlockTimeout, look)
		default:
			stacks := make([]byte, 1<<20)
			stacks = stacks[:runtime.Stack(stacks, true)]
			panic(fmt.Sprintf("virtual: seed %d is deadlocked, because a goroutine blocks outside its Env:\n%s", w.options.Seed, stacks))
		}
	}
	time.AfterFunc(deadlockTimeout, look)
	return over
}

// handle fires an event and runs the tasks that it has made runnable.
func (w *World) handle(e event) {
	t := e.timer
	if t.generation != e.generation || t.process != nil && t.process.dead {
		return // the timer was stopped
	}
	if p := t.process; p != nil && t.due > p.machine.uptime() {
		p.early = append(p.early, e)
		p.postponeEarlyTimers()
		return
	}
	t.generation++
	t.waiting = false
	w.steps.Add(1)
	w.Fold(uint64(e.at))
	if t.process == nil {
		t.run()
		return
	}
	w.Fold(uint64(t.process.machine.number))
	if t.direct {
		t.run()
	} else {
		t.process.begin(t.run)
	}
	t.process.runUntilBlocked()
}

// after calls run after a delay, and then runs the runnable tasks of process. direct means that run belongs to this
// package and does not block.
func (w *World) after(wait time.Duration, process *Process, direct bool, run func()) {
	t := &timer{world: w, process: process, direct: direct, run: run}
	t.set(wait)
}

// Close ends all machines and releases everything.
func (w *World) Close() {
	for _, m := range w.machines {
		m.Crash()
	}
	clear(w.events)
	w.pool.events = w.events[:0]
	if w.options.Pool == nil {
		w.pool.Close()
	}
	*w = World{}
}

// Tracef formats an event of the machine and passes it to Options.Trace.
func (m *Machine) Tracef(format string, arguments ...any) {
	if w := m.world; w.options.Trace != nil {
		w.options.Trace(w.Now(), m.name, fmt.Sprintf(format, arguments...))
	}
}
