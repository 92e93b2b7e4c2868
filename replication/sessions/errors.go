package sessions

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// Errors of options and checkpoints.
var (
	// ErrOptions: a field of Options or ClientOptions is out of range.
	ErrOptions = table.ErrOptions
	// ErrCheckpoint: the data given to Restore is not a checkpoint of a client-table, or is damaged.
	ErrCheckpoint = table.ErrCheckpoint
	// ErrOtherOptions: the checkpoint given to Restore was written with other bounds.
	ErrOtherOptions = table.ErrOtherOptions
)

// Reasons why the table rejected a request. Returned directly, they mean that the request was certainly not executed.
// Wrapped in an UnknownError, an earlier attempt may have been executed.
var (
	// ErrSessionDropped: the session was evicted. No further attempt of any of its requests will be executed.
	ErrSessionDropped = errors.New("sessions: session dropped")
	// ErrBelowWindow: the client has acknowledged this number, and the table no longer knows whether the request was
	// executed. No further attempt will be executed.
	ErrBelowWindow = errors.New("sessions: request number below the window")
	// ErrAboveWindow: the request number is beyond the end of the window.
	ErrAboveWindow = errors.New("sessions: request number above the window")
	// ErrMalformed: the group cannot decode the request; the client may have another version.
	ErrMalformed = errors.New("sessions: malformed request")
)

// Other errors of a Client.
var (
	// ErrNotSent: the context was done before the request was first proposed. It was not executed.
	ErrNotSent = errors.New("sessions: request was not sent")
	// ErrNoTable: the response is not from a client-table, so the group's state machine is not a Machine.
	ErrNoTable = errors.New("sessions: response is not from a client-table")
)

// UnknownError means that a request may have been executed or may be executed later, but at most once. It matches
// replication.ErrOutcomeUnknown. Client.Ask resolves the outcome, unless Err is ErrSessionDropped or ErrBelowWindow:
// then the outcome can no longer be determined, and no further attempt will be executed.
type UnknownError struct {
	// Session and Request identify the request.
	Session, Request uint64
	// Operation is the request as it was proposed. It is always safe to propose the same bytes again.
	Operation []byte
	// Err is the last error.
	Err error

	session *clientSession // the request's session; nil: unknown
}

// Error names the request.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("%v: request %d of session %d: %v", replication.ErrOutcomeUnknown, e.Request, e.Session, e.Err)
}

// Unwrap makes it match replication.ErrOutcomeUnknown and the last error.
func (e *UnknownError) Unwrap() []error { return []error{replication.ErrOutcomeUnknown, e.Err} }
