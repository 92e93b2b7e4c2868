package failcall

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// settleTime is how long requests that are in flight at the end of an operation get to arrive.
const settleTime = 10 * time.Millisecond

// Injector counts the calls of one run, and injects its fault. It is safe for concurrent use.
type Injector struct {
	timeout time.Duration
	target  target // zero in the run without faults

	mu      sync.Mutex
	cancel  context.CancelFunc   // of the operation's context; nil outside of Do
	calls   map[string][][]fault // by kind, the faults that each call can have
	first   request              // the call at which the fault was injected
	firedAt time.Time            // zero until then
}

// Clerk connects a clerk whose requests can fail.
func (in *Injector) Clerk(t *testing.T, c *cluster.Cluster) *clerk.Clerk {
	t.Helper()
	return clustertest.ClerkWith(t, c, clerk.Options{DialOptions: []grpc.DialOption{in.DialOption()}})
}

// DialOption makes the requests of a clerk with other options fail. Add it to clerk.Options.DialOptions.
func (in *Injector) DialOption() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(in.intercept)
}

// Do runs the operation under test, and returns its error. The operation must end when its context does. In the run
// without faults, an error fails the test.
func (in *Injector) Do(t *testing.T, operation func(ctx context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), in.timeout)
	defer cancel()
	in.setCancel(cancel)
	err := operation(ctx)
	in.setCancel(nil)
	if err != nil && !in.Fired() {
		t.Fatalf("failcall: the operation failed without a fault: %v", err)
	}
	t.Logf("failcall: the operation returned: %v", err)
	time.Sleep(settleTime)
	return err
}

func (in *Injector) setCancel(cancel context.CancelFunc) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.cancel = cancel
}

// Fault returns the name of this run's fault, or "" in the run without faults.
func (in *Injector) Fault() string { return in.target.fault.name }

// Fired reports whether the fault has been injected.
func (in *Injector) Fired() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return !in.firedAt.IsZero()
}

// Call makes a call that is not a request of a clerk, such as a write to a file store. It may return ErrInjected before
// or after it calls do, cancel the operation's context, or return one of the documented errors instead of calling do.
// kind names the call, and must differ from the kinds of requests.
func (in *Injector) Call(kind string, do func() error, documented ...error) error {
	f := in.faultOf(request{kind: kind}, callFaults(documented))
	if f == nil || f.err == nil {
		return do()
	}
	if f.executes {
		_ = do() // the injected error replaces its result
	}
	return f.err
}

// Writer returns a writer whose writes are calls.
func (in *Injector) Writer(w io.Writer) io.Writer { return transfer{in, "output", w.Write} }

// Reader returns a reader whose reads are calls.
func (in *Injector) Reader(r io.Reader) io.Reader { return transfer{in, "input", r.Read} }

// transfer is a reader or a writer.
type transfer struct {
	injector *Injector
	kind     string
	do       func([]byte) (int, error)
}

func (t transfer) Read(p []byte) (int, error) { return t.Write(p) }

func (t transfer) Write(p []byte) (n int, err error) {
	err = t.injector.Call(t.kind, func() (err error) {
		n, err = t.do(p)
		return err
	})
	return n, err
}

// faultOf counts a call that can have the given faults, and returns the one that it gets, or nil.
func (in *Injector) faultOf(r request, possible []fault) *fault {
	in.mu.Lock()
	defer in.mu.Unlock()
	f := &in.target.fault
	switch {
	case in.cancel == nil:
		return nil
	case !in.firedAt.IsZero() && in.persists(r):
		return f
	case !in.firedAt.IsZero() || r.kind == "":
		return nil
	}
	in.calls[r.kind] = append(in.calls[r.kind], possible)
	// Concurrent calls may be in another order than in the first run, so the nth may not be able to have this fault.
	fits := slices.ContainsFunc(possible, func(other fault) bool { return other.name == f.name })
	if r.kind != in.target.kind || len(in.calls[r.kind]) < in.target.nth || !fits {
		return nil
	}
	in.first, in.firedAt = r, time.Now()
	if f.cancels {
		in.cancel()
	}
	return f
}

// persists reports whether the injected fault also applies to a later call. The caller holds the lock.
func (in *Injector) persists(r request) bool {
	sameGroup := r.group == in.first.group
	switch in.target.fault.scope {
	case temporaryOutage:
		return sameGroup && time.Since(in.firedAt) < in.timeout/2
	case lastingOutage:
		return sameGroup
	case sameKind:
		return r.kind == in.first.kind
	case sameSnapshot:
		return sameGroup && r.snapshot != 0 && r.snapshot <= in.first.snapshot
	case sameTransaction:
		return sameGroup && r.txn == in.first.txn
	default:
		return false
	}
}
