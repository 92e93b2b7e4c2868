package vr

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// executor runs the state machine concurrently with the event loop, so that a slow Apply, Snapshot or Restore never
// delays a heartbeat.
//
// The event loop queues committed operations in order and continues, and the core treats them as applied from then on.
// Anything that must wait until they really are applied goes into the same queue: read results, the Leading event, and
// the age of the state. Each is therefore as correct as if the event loop applied the operations itself, only later:
//   - A read confirmed by a lease or a round sees every operation committed at the time of confirmation. Anything else
//     applied before the read completes is committed too, so the read sees a state that the group had after the call.
//   - The core checks the lease against the clock. The lease decides which reads are confirmed, not when they complete.
//   - When a caller learns that this replica leads, everything from earlier views is applied.
type executor struct {
	replica *Replica
	wake    chan struct{} // has a token when there may be new tasks; closed when there will be no more

	mu    sync.Mutex // guards what follows
	tasks []task
	busy  bool
	bytes int // of the waiting operations
	// failure is the error of the first failed task. No task runs after it. Only run changes it.
	failure error
}

// task is one entry in the queue.
type task struct {
	method string // the method of the state machine that it calls
	run    func() error
	// drop, if set, is called instead of run if the task will not run, to fail its callers.
	drop func(err error)
	// bytes is the size of the task's operations. superfluous means that a Restore makes the task unnecessary.
	bytes       int
	superfluous bool
}

func newExecutor(r *Replica) *executor { return &executor{replica: r, wake: make(chan struct{}, 1)} }

// run runs the tasks until the end. After one has failed, it drops the others.
func (e *executor) run() {
	for more := true; more; _, more = env.Receive(context.Background(), e.replica.env, e.wake) {
		for next, ok := e.next(); ok; next, ok = e.next() {
			e.try(&next)
		}
	}
}

func (e *executor) try(next *task) {
	err := e.failure
	if err == nil {
		guard(next.method, func() { err = next.run() }, func(exited error) { e.fail(next, exited) })
	}
	if err != nil {
		e.fail(next, err)
	}
}

func (e *executor) fail(failed *task, err error) {
	e.mu.Lock()
	e.failure = err
	e.mu.Unlock()
	e.replica.mailbox.post(func(w *work) { w.failure = err })
	if failed.drop != nil {
		failed.drop(err)
	}
}

func (e *executor) next() (task, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.busy = len(e.tasks) > 0; !e.busy {
		return task{}, false
	}
	next := e.tasks[0]
	e.tasks[0] = task{}
	e.tasks, e.bytes = e.tasks[1:], e.bytes-next.bytes
	return next, true
}

// enqueue adds a task at the end of the queue. Only the event loop calls it.
func (e *executor) enqueue(next task) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks, e.bytes = append(e.tasks, next), e.bytes+next.bytes
	env.Notify(e.wake)
}

// after calls notify once all queued tasks have run, or at once if the executor is idle. If the replica stops first,
// drop is called instead, if set.
func (e *executor) after(notify func(), drop func(err error)) {
	if e.isIdle() {
		notify() // nothing can be queued meanwhile, because this is the event loop's goroutine
		return
	}
	e.enqueue(task{method: "a callback", run: func() error { notify(); return nil }, drop: drop})
}

func (e *executor) isIdle() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.tasks) == 0 && !e.busy && e.failure == nil
}

// executorBytesMax bounds the operations queued for the state machine, because a backup's may be permanently slower
// than the others'. A primary's queue is shorter, since its callers wait for their results.
const executorBytesMax = 1 << 30

// entryBytes is the approximate memory of an operation without its payload.
const entryBytes = 128

// isFull reports whether the waiting operations have reached the limit.
func (e *executor) isFull(bytesMax int) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.bytes >= bytesMax
}

// replace puts a task at the front of the queue and drops those that it makes superfluous.
func (e *executor) replace(first task, err error) {
	e.mu.Lock()
	tasks := []task{first}
	var dropped []task
	for _, waiting := range e.tasks {
		if waiting.superfluous {
			dropped, e.bytes = append(dropped, waiting), e.bytes-waiting.bytes
		} else {
			tasks = append(tasks, waiting)
		}
	}
	e.tasks = tasks
	env.Notify(e.wake)
	e.mu.Unlock()
	drop(dropped, err)
}

// drainTimeout is how long a closing replica keeps applying committed operations, so that their callers get results.
const drainTimeout = 100 * time.Millisecond

// end empties the queue, after drainTimeout or at once. It does not interrupt a running task.
func (e *executor) end(atOnce bool, err error) {
	if !atOnce {
		done := make(chan struct{})
		e.after(func() { close(done) }, func(error) { close(done) })
		ctx, cancel := env.WithTimeout(context.Background(), e.replica.env, drainTimeout)
		defer cancel()
		env.Receive(ctx, e.replica.env, done)
	}
	close(e.wake)
	e.mu.Lock()
	rest := e.tasks
	e.tasks = nil
	e.mu.Unlock()
	drop(rest, err)
}

func drop(tasks []task, err error) {
	each(tasks, func(t task) {
		if t.drop != nil {
			t.drop(err)
		}
	})
}

// each calls a function for each element, even if a call exits the goroutine, as a test's FailNow does. The remaining
// callers must still get their results, and only deferred functions run after runtime.Goexit.
func each[T any](all []T, call func(T)) {
	defer func() {
		if failure := recover(); failure != nil {
			panic(failure)
		}
		if len(all) > 0 {
			each(all, call)
		}
	}()
	for len(all) > 0 {
		next := all[0]
		all = all[1:]
		call(next)
	}
}

// guard runs a function of the embedding program, and calls exited if that function exits its goroutine, as a test's
// FailNow does. Otherwise everything that waits for the goroutine would block forever. A panic still ends the process.
func guard(method string, run func(), exited func(err error)) {
	returned := false
	defer func() {
		if returned {
			return
		}
		if failure := recover(); failure != nil {
			panic(failure)
		}
		exited(fmt.Errorf("%w: %s ended its goroutine, for example by runtime.Goexit or a test's FailNow", errStateMachine, method))
	}()
	run()
	returned = true
}

// applyMax bounds the operations of one Apply, so that the first results are not delayed by a long backlog and Close
// waits for at most that many.
const applyMax = 256

// applyBatch is a batch of committed entries, with the local callers that proposed them.
type applyBatch struct {
	*Replica
	entries []core.Entry
	callers []caller // in the order of the entries
}

// caller waits for the result of an operation.
type caller struct {
	at   int // index of the entry
	size int
	done func(replication.Result)
}

// run executes the operations and passes the results to their callers.
func (a *applyBatch) run() error {
	operations := make([][]byte, len(a.entries))
	for i := range a.entries {
		operations[i] = a.entries[i].Payload
	}
	results := a.options.StateMachine.Apply(replication.OpNumber(a.entries[0].Op), operations)
	if len(results) != len(operations) {
		return fmt.Errorf("%w: Apply returned %d results for %d operations", errStateMachine, len(results), len(operations))
	}
	a.applied.Store(uint64(a.entries[len(a.entries)-1].Op))
	a.counters.operationsApplied.Add(uint64(len(a.entries)))
	a.release()
	for len(a.callers) > 0 {
		next := a.callers[0]
		a.callers = a.callers[1:]
		next.done(replication.Result{Op: replication.OpNumber(a.entries[next.at].Op), Value: results[next.at]})
	}
	return nil
}

// drop fails the callers of operations that are committed but not applied here. Other replicas may apply them.
func (a *applyBatch) drop(err error) {
	a.release()
	each(a.callers, func(c caller) { c.done(unknown(err)) })
}

// release frees the operations' queue slots. It runs before any callback, because a callback may submit again at once.
func (a *applyBatch) release() {
	size := 0
	for i := range a.callers {
		size += a.callers[i].size
	}
	a.mailbox.release(len(a.callers), size, 0)
}
