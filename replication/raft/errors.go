package raft

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication"
)

// Errors of this package; use errors.Is.
var (
	// ErrOptions: Options are invalid; the message names the field.
	ErrOptions = errors.New("raft: bad options")
	// ErrDamaged: stored data is corrupt or missing. The replica stops, or cannot be opened.
	ErrDamaged = errors.New("raft: damaged storage")
	// ErrLogLost: the only member of a group crashed with DurabilityMemory, so acknowledged operations are lost.
	ErrLogLost = errors.New("raft: acknowledged log entries are lost")
	// ErrReplaced: the leader's log contradicts entries that are committed here, so some members have lost what they
	// acknowledged. The replica stops, and keeps its log.
	ErrReplaced = errors.New("raft: the other replicas have lost committed operations")
	// ErrNoStorage: the directory does not contain the storage of a Raft replica.
	ErrNoStorage = errors.New("raft: no storage")
	// ErrExists: the directory given to Create is not empty.
	ErrExists = errors.New("raft: directory in use")
	// ErrLocked: the storage is open in another process.
	ErrLocked = errors.New("raft: storage is in use by another process")
	// ErrOwner: the storage belongs to another replica.
	ErrOwner = errors.New("raft: storage of another replica")
)

var (
	errStateMachine = errors.New("raft: state machine violated its contract")
	errTimeout      = errors.New("raft: request timed out")
	errDisconnected = errors.New("raft: replica is stopping")
	errIncarnation  = errors.New("raft: message for another incarnation of this replica")
	errMalformed    = errors.New("raft: malformed message")
	// errSuperseded: a later snapshot was installed while this one was being written.
	errSuperseded = errors.New("raft: a later snapshot was installed")
	// errHalted is returned by the guard: nothing was written.
	errHalted = errors.New("raft: replica is stopping")
)

// damageUnlessIO returns an error that was met while stored data was decoded: an ErrDamaged, unless a read has failed.
func damageUnlessIO(err error) error {
	if fsutil.IsIOError(err) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// withRecoveryHint adds recovery instructions to an ErrDamaged.
func withRecoveryHint(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w; keep the directory for inspection and do not start this replica from it again: it can rejoin from "+
		"an empty directory with a larger incarnation, or as a new replica, once its group has committed that change", err)
}

// newClosedError returns the error for calls to a stopped replica. cause is nil after Close.
func newClosedError(cause error) error {
	if cause == nil {
		return replication.ErrClosed
	}
	return fmt.Errorf("%w: %w", replication.ErrClosed, cause)
}
