package virtual

import (
	"fmt"
	"iter"
	"runtime/debug"
)

// task is a coroutine. It is reused for one function after another, so that a function needs no new goroutine.
type task struct {
	process *Process
	run     func() // nil: it is idle
	resume  func() (struct{}, bool)
	stop    func()
	yield   func(struct{}) bool
}

// Pool passes idle coroutines and memory from one World to the next. The Worlds must not run at the same time.
type Pool struct {
	idle   []*task
	events queue
}

// Close stops the idle coroutines.
func (p *Pool) Close() {
	for _, t := range p.idle {
		t.stop()
	}
	p.idle = nil
}

// processKilled is the panic value that unwinds a task whose process has crashed.
type processKilled struct{}

// task assigns a function to an idle or new task.
func (w *World) task(process *Process, run func()) *task {
	var t *task
	if last := len(w.pool.idle) - 1; last >= 0 {
		t = w.pool.idle[last]
		w.pool.idle = w.pool.idle[:last]
	} else {
		t = &task{}
		t.resume, t.stop = iter.Pull(t.loop)
	}
	t.process, t.run = process, run
	return t
}

// loop is the body of the coroutine.
func (t *task) loop(yield func(struct{}) bool) {
	t.yield = yield
	for {
		t.perform()
		t.run = nil
		if !yield(struct{}{}) {
			return
		}
	}
}

func (t *task) perform() {
	defer func() {
		failure := recover()
		if _, ended := failure.(processKilled); failure != nil && !ended && t.process.world.failure == nil {
			t.process.world.failure = fmt.Errorf("%w at %s: %v\n%s", ErrPanic, t.process.machine.name, failure, debug.Stack())
		}
	}()
	t.run()
}

// resume runs a task until it blocks or finishes.
func (w *World) resume(t *task) {
	before := w.running
	w.running = t
	t.resume()
	w.running = before
	if t.run == nil {
		t.process = nil
		w.pool.idle = append(w.pool.idle, t)
	}
}
