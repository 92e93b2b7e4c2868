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
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/replication"
)

// logTail is how many bytes of a process's log an error shows.
const logTail = 16 << 10

// remote is the parent's proxy for a replica in a child process, and for its state machine. A paused process does not
// respond, and is reported as not leading.
type remote struct {
	id      replication.ReplicaID
	errorf  func(format string, arguments ...any)
	process *proc.Process
	client  *rpc.Client
	calls   sync.WaitGroup
	events  chan replication.Event

	mu       sync.Mutex
	paused   chan struct{} // closed while the process is to be paused; guarded by mu
	killed   bool          // guarded by mu
	reported int           // child errors reported so far; guarded by mu
	ended    bool          // guarded by mu
}

// launchProcess runs the test binary as a replica with the given listener.
func launchProcess(o childConfig, listener *net.TCPListener, log string, errorf func(format string, arguments ...any)) (*remote, error) {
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
	r := &remote{id: o.Options.Self, errorf: errorf, events: make(chan replication.Event), paused: make(chan struct{})}
	command := exec.Command(binary, "-test.run=^$") // a TestMain that does not call Main then runs no test
	command.Env, command.ExtraFiles = append(os.Environ(), childConfigVariable+"="+string(text)), []*os.File{file}
	if r.process, err = proc.Start(command, proc.Options{Log: log, Pipes: true}); err != nil {
		return nil, fmt.Errorf("replicationtest: %w", err)
	}
	r.client = rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{r.process.Stdout, r.process.Stdin})
	var report RPCReport
	if err := r.client.Call("Replica.Report", RPCRequest{}, &report); err != nil {
		r.crash()
		return nil, errors.Join(fmt.Errorf("replicationtest: replica %d did not start: %w: %s", r.id, err, r.process.LogTail(logTail)), r.Close())
	}
	return r, nil
}

// call makes an RPC, and abandons it if the process is paused. A late response is dropped.
func (r *remote) call(method string, out any) error {
	r.mu.Lock()
	halted := r.paused
	r.mu.Unlock()
	call := r.client.Go("Replica."+method, RPCRequest{}, out, make(chan *rpc.Call, 1))
	select {
	case <-call.Done:
		return call.Error
	case <-halted:
		return errors.New("replicationtest: the process is paused")
	}
}

// begin runs a call that Close waits for. It returns false if Close has already been called.
func (r *remote) begin(call func()) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return false
	}
	r.calls.Go(call)
	return true
}

// Submit forwards an operation. If the process exits first, the outcome is unknown.
func (r *remote) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	begun := r.begin(func() {
		var out RPCResponse
		if err := r.client.Call("Replica.Propose", RPCRequest{View: view, Operation: operation}, &out); err != nil {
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

// ReadBarrier forwards the request.
func (r *remote) ReadBarrier(view replication.ViewNumber, done func(error)) {
	begun := r.begin(func() {
		var out RPCResponse
		err := r.client.Call("Replica.Barrier", RPCRequest{View: view}, &out)
		done(errors.Join(err, out.Err.err()))
	})
	if !begun {
		done(replication.ErrClosed)
	}
}

// Events never reports anything.
func (r *remote) Events() <-chan replication.Event { return r.events }

// Status returns the child's status, and reports any errors of its state machine.
func (r *remote) Status() replication.Status {
	report, err := r.report()
	if err != nil {
		return replication.Status{Replica: r.id, Protocol: "silent"}
	}
	return report.Status
}

func (r *remote) report() (report *RPCReport, err error) {
	report = &RPCReport{}
	if err := r.call("Report", report); err != nil {
		return nil, err
	}
	if report.Failure != "" {
		report.Complaints = append(report.Complaints, report.Failure)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; r.reported < len(report.Complaints); r.reported++ {
		r.errorf("replica %d: %s", r.id, report.Complaints[r.reported])
	}
	return report, nil
}

// Checkpoint makes the process write a checkpoint.
func (r *remote) Checkpoint(context.Context) error {
	var out RPCResponse
	return errors.Join(r.client.Call("Replica.Checkpoint", RPCRequest{}, &out), out.Err.err())
}

func (r *remote) State() (applied, hash uint64) {
	report, err := r.report()
	if err != nil {
		return 0, 0
	}
	return report.Applied, report.Hash
}

func (r *remote) All() []string {
	operations := new([]string)
	if err := r.call("Operations", operations); err != nil {
		return nil
	}
	return *operations
}

func (r *remote) Times(operation []byte) (n int) {
	for _, each := range r.All() {
		if each == string(operation) {
			n++
		}
	}
	return n
}

// pause pauses the process (SIGSTOP).
func (r *remote) pause() error {
	r.mu.Lock()
	close(r.paused)
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), progressTimeout)
	defer cancel()
	return r.process.Suspend(ctx)
}

// resume resumes the process (SIGCONT).
func (r *remote) resume() error {
	r.mu.Lock()
	r.paused = make(chan struct{})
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

// isPaused reports whether the process is paused, or about to be.
func (r *remote) isPaused() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.paused:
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
	if !killed && !r.isPaused() {
		closed = r.closeGracefully()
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

// closeGracefully asks the process to close its replica, and kills it after a timeout.
func (r *remote) closeGracefully() error {
	var out RPCResponse
	call := r.client.Go("Replica.Close", RPCRequest{}, &out, make(chan *rpc.Call, 1))
	select {
	case <-call.Done:
		return errors.Join(call.Error, out.Err.err())
	case <-time.After(progressTimeout):
		_ = r.process.Signal(syscall.SIGKILL)
		return errors.New("timed out closing the replica")
	}
}

// newProcesses makes and starts a group whose replicas are separate processes, connected over loopback.
func newProcesses(t T, b Backend, n int, options Options) *group {
	t.Helper()
	g := makeGroup(t, b, n, options)
	listeners, addresses := make([]*net.TCPListener, n), map[uint32]string{}
	for i := range n {
		// The listener belongs to this process for the whole test, and is passed to each process of the replica, so
		// that no other program can take the port in between.
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, listener.Close()) })
		listeners[i], addresses[uint32(g.id(i))] = listener, listener.Addr().String()
	}
	logs := t.TempDir()
	g.launch = func(i int, o Options) (instance, error) {
		log := filepath.Join(logs, strconv.Itoa(i))
		process, err := launchProcess(childConfig{b.Name, g.directories[i], o, addresses}, listeners[i], log, t.Errorf)
		if err != nil {
			return instance{}, err
		}
		return instance{replica: process, machine: process, crash: process.crash}, nil
	}
	g.startAll()
	return g
}

// pause pauses the replicas' processes.
func (g *group) pause(replicas ...int) {
	g.t.Helper()
	for _, i := range replicas {
		require.NoError(g.t, g.replicas[i].(*remote).pause())
	}
}

// resume resumes the replicas' processes.
func (g *group) resume(replicas ...int) {
	g.t.Helper()
	for _, i := range replicas {
		require.NoError(g.t, g.replicas[i].(*remote).resume())
	}
}
