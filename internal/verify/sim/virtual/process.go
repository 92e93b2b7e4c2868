package virtual

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

var _ env.Simulator = (*Process)(nil)

// epoch is the time at which all simulations begin.
const epoch = 1_800_000_000

// Clock describes the error of a machine's clock.
type Clock struct {
	Offset time.Duration
	// PPM is the drift in parts per million; a positive value means a fast clock.
	PPM int64
}

// Machine is a host with an address. It runs at most one process at a time.
type Machine struct {
	world  *World
	number int
	name   string
	clock  Clock
	// frozen is the time until which nothing runs here. Messages still arrive.
	frozen int64
	// stopped is the time until which the clock stands still, and lost the length of all its stops up to then.
	stopped, lost int64
	// stutter is the rate, per thousand steps, of pauses of up to stutterMax.
	stutter    int
	stutterMax time.Duration
	process    *Process
	starts     uint64
	links      []link // to each machine, by its number
}

// Machine adds a machine. Its name is its address.
func (w *World) Machine(name string, clock Clock) *Machine {
	m := &Machine{world: w, number: len(w.machines), name: name, clock: clock}
	w.machines = append(w.machines, m)
	return m
}

// Name returns the machine's name, which is its address.
func (m *Machine) Name() string { return m.name }

// Process returns the current process, or nil.
func (m *Machine) Process() *Process { return m.process }

// Stutter makes the machine pause for up to most after permille of every thousand steps.
func (m *Machine) Stutter(permille int, most time.Duration) { m.stutter, m.stutterMax = permille, most }

// Freeze pauses the machine for a duration, as if its process were not scheduled.
func (m *Machine) Freeze(duration time.Duration) {
	m.frozen = max(m.frozen, m.world.now+int64(duration))
	if p := m.process; p != nil {
		m.world.after(duration, p, true, func() {})
	}
}

// Suspend is Freeze with a stopped clock, as in a suspended virtual machine. Afterwards the clock is behind by the
// duration, and the timers are late by it.
func (m *Machine) Suspend(duration time.Duration) {
	from, end := max(m.stopped, m.world.now), m.world.now+int64(duration)
	if end > from {
		m.stopped, m.lost = end, m.lost+end-from
	}
	m.Freeze(duration)
}

// uptime returns the exact time for which the clock has run.
func (m *Machine) uptime() int64 { return max(m.world.now, m.stopped) - m.lost }

// Thaw ends the current pause.
func (m *Machine) Thaw() {
	m.lost -= max(0, m.stopped-m.world.now)
	m.frozen, m.stopped = 0, 0
	if p := m.process; p != nil {
		m.world.after(0, p, true, func() {})
	}
}

// Start starts a process. It panics if one is running.
func (m *Machine) Start() *Process {
	if m.process != nil {
		panic("virtual: " + m.name + " is already running")
	}
	m.starts++
	m.process = &Process{world: m.world, machine: m, random: *NewRandom(m.world.options.Seed, m.starts<<32|uint64(m.number)<<8|3)}
	m.Tracef("starts")
	return m.process
}

// Crash kills the process between two steps. Its goroutines do not continue, and their deferred calls have no effect on
// the World. If the caller belongs to the process, Crash does not return.
func (m *Machine) Crash() {
	p, w := m.process, m.world
	if p == nil {
		return
	}
	m.Tracef("ends")
	m.process, p.dead = nil, true
	sessions, waiting := p.sessions, p.waiting
	p.waiting, p.sessions, p.calls, p.services = nil, nil, nil, nil
	for _, s := range sessions {
		s.lost(p)
	}
	for _, waiting := range waiting {
		if t := waiting.task; waiting.until == nil {
			t.run, t.process = nil, nil // the task has not started
			w.pool.idle = append(w.pool.idle, t)
		} else {
			w.resume(t)
		}
	}
	if w.running != nil && w.running.process == p {
		panic(processKilled{})
	}
}

// Process is one run of a machine, from Start to Crash. It implements env.Simulator and grpc.ServiceRegistrar.
type Process struct {
	world   *World
	machine *Machine
	dead    bool
	random  Random
	// waiting holds the suspended tasks.
	waiting  []waiter
	sessions []*session
	calls    []*clientStream // whose contexts may end
	services map[string]service
	// early holds the events of the timers that came due while the clock stood still.
	early []event
}

// waiter is a suspended task and its wake-up condition, which is nil if the task has not started. The condition is
// stored here and not in the task, because takeRunnable polls it often.
type waiter struct {
	until func() bool
	task  *task
}

// Machine returns the process's machine.
func (p *Process) Machine() *Machine { return p.machine }

// Dead reports whether the process has ended.
func (p *Process) Dead() bool { return p.dead }

// Now implements env.Env.
func (p *Process) Now() time.Time {
	c := &p.machine.clock
	now := p.machine.uptime()
	return time.Unix(epoch, now+now*c.PPM/1_000_000+int64(c.Offset))
}

// AfterFunc implements env.Env.
func (p *Process) AfterFunc(wait time.Duration, run func()) env.Timer {
	t := &timer{world: p.world, process: p, run: run}
	(*clockTimer)(t).Reset(wait)
	return (*clockTimer)(t)
}

// clockTimer is a timer that follows its machine's clock.
type clockTimer timer

// Stop implements env.Timer.
func (c *clockTimer) Stop() bool {
	was := c.waiting
	c.generation++
	c.waiting = false
	return was
}

// Reset implements env.Timer.
func (c *clockTimer) Reset(wait time.Duration) bool {
	was := c.waiting
	if ppm := c.process.machine.clock.PPM; ppm != 0 && wait > 0 {
		wait = time.Duration(float64(wait)*1e6/float64(1_000_000+ppm)) + 1000
	}
	(*timer)(c).set(wait)
	c.waiting, c.due = true, c.process.machine.uptime()+max(0, int64(wait))
	return was
}

// postponeEarlyTimers sets the timers in early to the time that they have left, once the clock runs again.
func (p *Process) postponeEarlyTimers() {
	if p.machine.stopped > p.world.now {
		return
	}
	for _, e := range p.early {
		if t := e.timer; t.generation == e.generation {
			t.set(time.Duration(t.due - p.machine.uptime()))
		}
	}
	p.early = nil
}

// Go implements env.Env.
func (p *Process) Go(run func()) {
	if p.dead {
		return
	}
	p.waiting = append(p.waiting, waiter{task: p.world.task(p, run)})
	if running := p.world.running; running == nil || running.process != p {
		p.world.after(0, p, true, func() {})
	}
}

// Uint64 implements env.Env.
func (p *Process) Uint64() uint64 { return p.random.Uint64() }

// Block implements env.Simulator.
func (p *Process) Block(ready func() bool) {
	w := p.world
	if p.dead {
		panic(processKilled{})
	}
	t := w.running
	if t == nil || t.process != p {
		panic("virtual: a function of " + p.machine.name + " waits on another machine, or outside of the simulation")
	}
	// Sometimes yield although the condition holds, as on a busy machine.
	if w.order.Below(16) > 0 && ready() {
		return
	}
	p.waiting = append(p.waiting, waiter{until: ready, task: t})
	t.yield(struct{}{})
	if p.dead {
		panic(processKilled{})
	}
}

// begin runs a function in a new task: immediately, unless the machine is frozen.
func (p *Process) begin(run func()) {
	t := p.world.task(p, run)
	if p.machine.frozen > p.world.now {
		p.waiting = append(p.waiting, waiter{task: t})
		return
	}
	p.world.resume(t)
}

// runUntilBlocked runs tasks until all of them are blocked.
func (p *Process) runUntilBlocked() {
	w, m := p.world, p.machine
	p.postponeEarlyTimers()
	for !p.dead && w.failure == nil && m.frozen <= w.now {
		t := p.takeRunnable()
		if t == nil {
			if p.endCalls() {
				continue
			}
			return
		}
		w.steps.Add(1)
		w.resume(t)
		if w.order.Chance(m.stutter) {
			m.Freeze(w.order.Span(0, m.stutterMax))
		}
	}
}

// takeRunnable removes and returns a random runnable task, or nil.
func (p *Process) takeRunnable() *task {
	count := len(p.waiting)
	if count == 0 {
		return nil
	}
	first := 0
	if count > 1 {
		first = p.world.order.Below(count)
	}
	for i := range count {
		i += first
		if i >= count {
			i -= count
		}
		if w := &p.waiting[i]; w.until == nil || w.until() {
			t := w.task
			p.waiting[i] = p.waiting[count-1]
			p.waiting[count-1] = waiter{}
			p.waiting = p.waiting[:count-1]
			p.world.Fold(uint64(i)) // the hash covers the scheduling order
			return t
		}
	}
	return nil
}

// endCalls notifies servers of the calls whose contexts have ended, and reports whether it removed any call.
func (p *Process) endCalls() bool {
	before := len(p.calls)
	p.calls = slices.DeleteFunc(p.calls, (*clientStream).over)
	return len(p.calls) < before
}
