package replicationtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/viewline/viewline/replication"
)

// replicaService exposes a child process's replica to the parent by RPC. Its methods are called concurrently.
type replicaService struct {
	replica replication.Replicator
	journal *journal
	end     func() error

	mu         sync.Mutex // guards complaints
	complaints []string
}

// The RPC types between the suite and its child processes. They are exported only because net/rpc requires it.
type (
	// RPCRequest is the argument of all calls.
	RPCRequest struct {
		View      replication.ViewNumber
		Operation []byte
		To        replication.ReplicaID
	}
	// RPCResponse is the outcome of a call.
	RPCResponse struct {
		Result replication.Result // without its Err
		Err    wireError
	}
	// RPCReport describes a replica and its state machine.
	RPCReport struct {
		Status     replication.Status // without its Failure
		Failure    string
		Complaints []string
		Applied    uint64
		Hash       uint64
	}
)

func (s *replicaService) errorf(format string, arguments ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.complaints = append(s.complaints, fmt.Sprintf(format, arguments...))
}

// Propose proposes an operation and waits for its outcome.
func (s *replicaService) Propose(in RPCRequest, out *RPCResponse) error {
	result := replication.Propose(context.Background(), s.replica, in.View, in.Operation)
	out.Err = toWireError(result.Err)
	result.Err = nil
	out.Result = result
	return nil
}

// Barrier waits for a read barrier.
func (s *replicaService) Barrier(in RPCRequest, out *RPCResponse) error {
	out.Err = toWireError(replication.AwaitReadBarrier(context.Background(), s.replica, in.View))
	return nil
}

// Checkpoint writes a checkpoint.
func (s *replicaService) Checkpoint(_ RPCRequest, out *RPCResponse) error {
	out.Err = toWireError(s.replica.Checkpoint(context.Background()))
	return nil
}

// Report describes the replica and its state machine.
func (s *replicaService) Report(_ RPCRequest, out *RPCReport) error {
	out.Status = s.replica.Status()
	if failure := out.Status.Failure; failure != nil {
		out.Failure, out.Status.Failure = failure.Error(), nil
	}
	out.Applied, out.Hash = s.journal.state()
	s.mu.Lock()
	defer s.mu.Unlock()
	out.Complaints = slices.Clone(s.complaints)
	return nil
}

// Operations returns all applied operations in order.
func (s *replicaService) Operations(_ RPCRequest, out *[]string) error {
	*out = s.journal.all()
	return nil
}

// Close closes the replica.
func (s *replicaService) Close(_ RPCRequest, out *RPCResponse) error {
	out.Err = toWireError(s.end())
	return nil
}

// wireError is a serializable error: its text, and the contract errors that it matches. An empty text means no error.
type wireError struct {
	Text string
	Is   []int
}

// contractErrors returns the errors that a wireError preserves.
func contractErrors() []error {
	return []error{
		replication.ErrOutcomeUnknown, replication.ErrOverloaded, replication.ErrClosed, replication.ErrTooLarge, replication.ErrNotPrimary,
	}
}

func toWireError(err error) (r wireError) {
	if err == nil {
		return r
	}
	r.Text = err.Error()
	for i, each := range contractErrors() {
		if errors.Is(err, each) {
			r.Is = append(r.Is, i)
		}
	}
	return r
}

func (r wireError) err() error {
	if r.Text == "" {
		return nil
	}
	return &remoteError{r}
}

// remoteError is an error from a child process.
type remoteError struct{ wireError }

// Error returns its text.
func (e *remoteError) Error() string { return strings.TrimSpace("child process: " + e.Text) }

// Unwrap returns the contract errors that the original error matched.
func (e *remoteError) Unwrap() (is []error) {
	for _, i := range e.Is {
		is = append(is, contractErrors()[i])
	}
	return is
}
