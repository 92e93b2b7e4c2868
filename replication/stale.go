package replication

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrTooStale matches every TooStaleError (errors.Is).
var ErrTooStale = errors.New("replication: state is too old")

// TooStaleError means that the replica's state is older than the read allows.
type TooStaleError struct {
	// Age is the age of the state when the read failed, or 0 if the replica has had no contact since it started.
	Age time.Duration
	// Primary is the replica with the newest state, as far as this replica knows; 0: not known.
	Primary ReplicaID
}

// Error gives the age and names the primary.
func (e *TooStaleError) Error() string {
	age := "not known"
	if e.Age > 0 {
		age = e.Age.String()
	}
	return fmt.Sprintf("%v (age %s, primary %d)", ErrTooStale, age, e.Primary)
}

// Is makes every TooStaleError match ErrTooStale.
func (e *TooStaleError) Is(target error) bool { return target == ErrTooStale }

// Staleness is an upper bound on the age of a replica's state.
type Staleness struct {
	// Age: everything that was acknowledged to any client longer ago than this, counted from the start of the read,
	// is applied. It holds for the clock of every replica; 0 or more.
	Age time.Duration
}

// StaleReader is a Replicator that allows reads of its state at every replica, with a bound on the age of that state.
// Its method is safe for concurrent use.
type StaleReader interface {
	// ReadStale waits until the state of this replica is no older than atMost: everything that was acknowledged to
	// any client, or read through ReadStale at any replica, more than Staleness.Age before the call is applied here,
	// and Age is at most atMost. What the caller then reads from the state machine is at least as new. With an atMost
	// of 0 or less, the read is linearizable.
	//
	// It returns immediately if the state is known to be recent enough. Otherwise it asks the primary, which takes a
	// round trip, and waits until ctx ends; the error is then a TooStaleError that also wraps the context's error. It
	// never waits if ctx has already ended. Other errors are ErrOverloaded and ErrClosed.
	ReadStale(ctx context.Context, atMost time.Duration) (Staleness, error)
}
