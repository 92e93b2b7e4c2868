package replicationtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/proc"
	"github.com/viewline/viewline/replication"
)

// logTail is how many bytes of a process's log an error shows.
const logTail = 16 << 10

// remote is a replica in a separate process, with its state machine as tests see it. A paused process does not
// answer: its status is that of a replica that does not lead.
type remote struct {
	id       replication.ReplicaID
	complain func(format string, arguments ...any)
	process  *proc.Process
	client   *rpc.Client
	calls    sync.WaitGroup
	events   chan replication.Event

	mu     sync.Mutex
	halted chan struct{} // closed while the process is to be paused; guarded by mu
	killed bool          // guarded by mu
	heard  int           // complaints; guarded by mu
	ended  bool          // guarded by mu
}

// launchProcess starts this test's binary again as a replica with a listener.
func launchProcess(o orders, listener *net.TCPListener, log string, complain func(format string, arguments ...any)) (*remote, error) {
	text, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("replicationtest: %w", err)
	}
	file, err := listener.File()
	if err != nil {
		return nil, fmt.Errorf("replicationtest: %w", err)
	}
	defer func() { _ = file.Close() }() // the process has its own copy
	binary, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("replicationtest: %w", err)
	}
	r := &remote{id: o.Options.Self, complain: complain, events: make(chan replication.Event), halted: make(chan struct{})}
	command := exec.Command(binary, "-test.run=^$") // a TestMain that does not call Main then runs no test
	command.Env, command.ExtraFiles = append(os.Environ(), ordersVariable+"="+string(text)), []*os.File{file}
	if r.process, err = proc.Start(command, proc.Options{Log: log, Pipes: true}); err != nil {
		return nil, fmt.Errorf("replicationtest: %w", err)
	}
	r.client = rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{r.process.Stdout, r.process.Stdin})
	var report Reported
	if err := r.client.Call("Replica.Report", Asked{}, &report); err != nil {
		r.crash()
		return nil, errors.Join(fmt.Errorf("replicationtest: replica %d did not start: %w: %s", r.id, err, r.process.LogTail(logTail)), r.Close())
	}
	return r, nil
}

// call calls the process, and gives up if the process is to be paused. A later answer is dropped.
func (r *remote) call(method string, out any) error {
	r.mu.Lock()
	halted := r.halted
	r.mu.Unlock()
	call := r.client.Go("Replica."+method, Asked{}, out, make(chan *rpc.Call, 1))
	select {
	case <-call.Done:
		return call.Error
	case <-halted:
		return errors.New("replicationtest: the process stands still")
	}
}

// begin runs a call that Close waits for. It returns false if it is too late for that.
func (r *remote) begin(call func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return false
	}
	r.calls.Go(call)
	return true
}

// Submit passes an operation on. If the process ends first, the outcome is unknown.
func (r *remote) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	begun := r.begin(func() {
		var out Answered
		if err := r.client.Call("Replica.Propose", Asked{View: view, Operation: operation}, &out); err != nil {
			done(replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, err)})
			return
		}
		out.Result.Err = out.Err.err()
		done(out.Result)
	})
	if !begun {
		done(replication.Result{Err: replication.ErrClosed})
	}
}

// ReadBarrier passes the request on.
func (r *remote) ReadBarrier(view replication.ViewNumber, done func(error)) {
	begun := r.begin(func() {
		var out Answered
		err := r.client.Call("Replica.Barrier", Asked{View: view}, &out)
		done(errors.Join(err, out.Err.err()))
	})
	if !begun {
		done(replication.ErrClosed)
	}
}

// Events never reports anything.
func (r *remote) Events() <-chan replication.Event { return r.events }

// Status asks the process, and reports complaints of its state machine.
func (r *remote) Status() replication.Status {
	report, err := r.report()
	if err != nil {
		return replication.Status{Replica: r.id, Protocol: "silent"}
	}
	return report.Status
}

func (r *remote) report() (report *Reported, err error) {
	report = &Reported{}
	if err := r.call("Report", report); err != nil {
		return nil, err
	}
	if report.Failure != "" {
		report.Complaints = append(report.Complaints, report.Failure)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; r.heard < len(report.Complaints); r.heard++ {
		r.complain("replica %d: %s", r.id, report.Complaints[r.heard])
	}
	return report, nil
}

// Checkpoint makes the process write a checkpoint.
func (r *remote) Checkpoint(context.Context) error {
	var out Answered
	return errors.Join(r.client.Call("Replica.Checkpoint", Asked{}, &out), out.Err.err())
}

func (r *remote) state() (applied, hash uint64) {
	report, err := r.report()
	if err != nil {
		return 0, 0
	}
	return report.Applied, report.Hash
}

func (r *remote) all() []string {
	operations := new([]string)
	if err := r.call("Operations", operations); err != nil {
		return nil
	}
	return *operations
}

func (r *remote) times(operation []byte) (n int) {
	for _, each := range r.all() {
		if each == string(operation) {
			n++
		}
	}
	return n
}

// halt pauses the process (SIGSTOP), at whatever point it is.
func (r *remote) halt() error {
	r.mu.Lock()
	close(r.halted)
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return r.process.Suspend(ctx)
}

// goOn lets it continue (SIGCONT).
func (r *remote) goOn() error {
	r.mu.Lock()
	r.halted = make(chan struct{})
	r.mu.Unlock()
	return r.process.Resume()
}

// crash kills the process (SIGKILL), even while it is paused.
func (r *remote) crash() {
	r.mu.Lock()
	r.killed = true
	r.mu.Unlock()
	_ = r.process.Signal(syscall.SIGKILL) // it may have ended by itself, which Close reports
}

// isHalted reports whether the process is to be paused.
func (r *remote) isHalted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.halted:
		return true
	default:
		return false
	}
}

// Close ends the process, cleanly unless it was killed, and waits for it.
func (r *remote) Close() error {
	r.mu.Lock()
	killed, ended := r.killed, r.ended
	r.ended = true
	r.mu.Unlock()
	if ended {
		return nil
	}
	var closed error
	if !killed && !r.isHalted() {
		closed = r.closeInOrder()
	} else {
		r.crash()
	}
	_ = r.client.Close() // the process may have ended, and closed the pipe
	r.calls.Wait()
	failure := errors.Join(r.process.Wait(), r.process.Close())
	close(r.events)
	if killed {
		return nil
	}
	if err := errors.Join(closed, failure); err != nil {
		return fmt.Errorf("replicationtest: the process of replica %d: %w: %s", r.id, err, r.process.LogTail(logTail))
	}
	return nil
}

// closeInOrder makes the process close its replica, and kills it if that takes too long.
func (r *remote) closeInOrder() error {
	var out Answered
	call := r.client.Go("Replica.Close", Asked{}, &out, make(chan *rpc.Call, 1))
	select {
	case <-call.Done:
		return errors.Join(call.Error, out.Err.err())
	case <-time.After(patience):
		_ = r.process.Signal(syscall.SIGKILL)
		return errors.New("its replica does not close")
	}
}
