package register

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register/internal/core"
)

// Calls also fail with the context's error, and with replication.ErrClosed, ErrTooLarge and ErrOutcomeUnknown.
var (
	// ErrNotFound means that the key has no value.
	ErrNotFound = errors.New("register: key not found")
	// ErrInvalid means that an argument or option is invalid.
	ErrInvalid = errors.New("register: invalid argument")
	// ErrNoState means that Open found no database in the directory.
	ErrNoState = core.ErrNoState
	// ErrIdentity means that the directory was created with another Self or other Members.
	ErrIdentity = core.ErrIdentity
	// ErrInUse means that the directory is already open.
	ErrInUse = errors.New("register: the directory is in use")
	// ErrCorrupt means that a database or an encoded Write is damaged, or has an unknown format.
	ErrCorrupt = errors.New("register: corrupt data")
)

// UnknownOutcomeError means that a write may have taken effect, or may do so later. It matches
// replication.ErrOutcomeUnknown and its cause.
type UnknownOutcomeError struct {
	// Write is the argument for Store that completes the write.
	Write Write
	Cause error
}

// Error names the key, the cause and the remedy.
func (e *UnknownOutcomeError) Error() string {
	return fmt.Sprintf("register: the outcome of the write of %q is unknown (retry it with Store): %v", e.Write.Key(), e.Cause)
}

// Unwrap returns replication.ErrOutcomeUnknown and the cause.
func (e *UnknownOutcomeError) Unwrap() []error {
	return []error{replication.ErrOutcomeUnknown, e.Cause}
}
