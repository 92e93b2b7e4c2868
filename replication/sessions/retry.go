package sessions

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// Reply is the result of an executed request.
type Reply struct {
	// Op is the op-number at which it was executed.
	Op replication.OpNumber
	// Value is the result of the state machine.
	Value []byte
	// Dropped means that this is the response to a retry, and the reply of the one execution is no longer cached. Value
	// is nil.
	Dropped bool
}

// retryState decides whether to retry a request, given the results of its attempts. It does no I/O.
type retryState struct {
	// unknown means that an earlier attempt may be in the log, or may still get there. From then on, the rejection of a
	// retry does not prove that the request was not executed.
	unknown bool
}

// verdict is what an attempt means for its request.
type verdict uint8

const (
	verdictExecuted verdict = iota
	// verdictRetry: another attempt may determine the outcome.
	verdictRetry
	// verdictNotExecuted: the request was not and will not be executed.
	verdictNotExecuted
	// verdictUnknown: the outcome is unknown, and retrying now would not help.
	verdictUnknown
)

// classify evaluates the result of one attempt. success is the status that a successful first attempt has. The error
// says why the request was not executed, or why its outcome is unknown.
func (s *retryState) classify(success table.Status, result replication.Result) (verdict, table.Result, error) {
	if result.Err != nil {
		return s.classifyError(result.Err), table.Result{}, result.Err
	}
	response, ok := table.ReadResult(result.Value)
	happened := response.Status == success || success == table.StatusExecuted && response.Status == table.StatusReplyDropped
	if ok && happened {
		return verdictExecuted, response, nil
	}
	reason := refusal(response)
	if !ok || reason == nil {
		s.unknown = true // the replica may have executed the bytes as another operation
		return verdictUnknown, response, ErrNoTable
	}
	return s.finalVerdict(), response, reason
}

// classifyError evaluates an attempt that the replicator did not execute, or may not have executed.
func (s *retryState) classifyError(err error) verdict {
	switch {
	case !replication.DidNotHappen(err), isTransportError(err):
		s.unknown = true
		return verdictRetry
	case errors.Is(err, replication.ErrNotPrimary), s.unknown && errors.Is(err, replication.ErrOverloaded):
		return verdictRetry
	case s.unknown:
		return verdictUnknown
	}
	return verdictNotExecuted
}

// isTransportError reports whether an error comes from the network or the context, and not from a replica's rejection.
// The operation may then have arrived.
func isTransportError(err error) bool {
	for _, refusal := range []error{replication.ErrNotPrimary, replication.ErrOverloaded, replication.ErrClosed, replication.ErrTooLarge} {
		if errors.Is(err, refusal) {
			return false // a rejection may wrap a network error as its cause
		}
	}
	var network interface{ Timeout() bool } // net.Error, and what net/http and the system return
	return errors.As(err, &network) || errors.Is(err, context.Canceled) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// finalVerdict returns the verdict if the last attempt had no effect and there will be no other.
func (s *retryState) finalVerdict() verdict {
	if s.unknown {
		return verdictUnknown
	}
	return verdictNotExecuted
}

// refusal returns the error for a request that the table rejected, and otherwise nil.
func refusal(response table.Result) error {
	switch response.Status {
	case table.StatusSessionDropped:
		return ErrSessionDropped
	case table.StatusBelowWindow:
		return fmt.Errorf("%w, which begins at %d", ErrBelowWindow, response.Lowest)
	case table.StatusAboveWindow:
		return fmt.Errorf("%w, which begins at %d", ErrAboveWindow, response.Lowest)
	case table.StatusMalformed:
		return ErrMalformed
	default:
		return nil
	}
}
