package storage

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Errors of Create and Open; use errors.Is.
var (
	// ErrNotFormatted: the directory has no log. A replica that has an identity but no log has lost what it promised,
	// and must not start.
	ErrNotFormatted = errors.New("storage: the directory has no log")
	// ErrFormatted: Create found a log, or a remainder of one, and changed nothing.
	ErrFormatted = errors.New("storage: the directory is not new")
	// ErrInUse: the files are open in another process, or in another Disk of this one.
	ErrInUse = errors.New("storage: the files are open elsewhere")
	// ErrDurability matches every DurabilityError.
	ErrDurability = errors.New("storage: the log may lack what was acknowledged")
	// ErrLog matches every LogError.
	ErrLog = errors.New("storage: the directory keeps its log otherwise")
	// ErrDamaged matches every DamageError.
	ErrDamaged = vr.ErrDamaged
	// ErrFailed: an earlier write failed. Its effect on the disk is not known, so nothing is written after it: close
	// the storage and open it again.
	ErrFailed = errors.New("storage: an earlier write failed")
	// ErrGap: a batch or a checkpoint does not connect to what is stored. That is a mistake of the caller; nothing
	// was written.
	ErrGap = errors.New("storage: does not join what is stored")
	// ErrClosed: the storage is closed.
	ErrClosed = errors.New("storage: closed")
)

// remedyRepair is for damage that other replicas can repair.
const remedyRepair = "a replica that starts with it recovers from the other members of its group, unless it is told to refuse; " +
	"nothing is changed before what replaces it is here"

// remedyJoin tells how a replica that has lost its promises can come back.
const remedyJoin = "it comes back under its own id from a new directory: " + core.RejoinHint

// remedy is for all other damage: what was promised according to these files can no longer be known.
const remedy = "keep the directory for inspection and do not start this replica from it again; the group goes on " +
	"with its other members, and " + remedyJoin

// remedyLost is for a log that is gone.
const remedyLost = "a replica whose log is gone has forgotten what it promised, and is not to begin with an empty one by itself; " + remedyJoin

// DamageError means that a file does not contain what was written to it. Nothing of it was used.
type DamageError struct {
	// File is the path of the damaged file.
	File string
	// Op and Last are the first and the last affected operation; 0 if the damage does not concern operations.
	Op, Last core.OpNumber
	// What describes the finding.
	What string
	// Remedy tells what an operator can do.
	Remedy string
	// Err is the underlying error, if there is one.
	Err error
}

// Error names file, operation, finding and remedy.
func (e *DamageError) Error() string {
	where := e.File
	switch {
	case e.Last > e.Op:
		where = fmt.Sprintf("%s, operations %d to %d", e.File, e.Op, e.Last)
	case e.Op != 0:
		where = fmt.Sprintf("%s, operation %d", e.File, e.Op)
	}
	if e.Err != nil {
		return fmt.Sprintf("%v: %s: %s: %v; %s", ErrDamaged, where, e.What, e.Err, e.Remedy)
	}
	return fmt.Sprintf("%v: %s: %s; %s", ErrDamaged, where, e.What, e.Remedy)
}

// Is makes every DamageError match ErrDamaged.
func (e *DamageError) Is(target error) bool { return target == ErrDamaged }

// Unwrap returns the underlying error.
func (e *DamageError) Unwrap() error { return e.Err }

// damaged makes a DamageError.
func damaged(file string, op core.OpNumber, format string, arguments ...any) *DamageError {
	return &DamageError{File: file, Op: op, What: fmt.Sprintf(format, arguments...), Remedy: remedy}
}

// DurabilityError means that a log that a crash may have shortened was to be opened with DurabilitySync. Nothing was changed.
type DurabilityError struct {
	File        string
	Found, Want Durability
}

// Error names both durabilities and the remedy.
func (e *DurabilityError) Error() string {
	return fmt.Sprintf("%v: %s was written in %v and did not stop cleanly, it cannot be opened in %v: start the replica in %v, "+
		"let it recover from the others, stop it cleanly, and change the durability then", ErrDurability, e.File, e.Found, e.Want, e.Found)
}

// Is makes every DurabilityError match ErrDurability.
func (e *DurabilityError) Is(target error) bool { return target == ErrDurability }

// LogError means that the directory has another kind of log than the options ask for. Nothing was changed.
type LogError struct {
	File        string
	Found, Want Log
}

// Error names both kinds and the remedy.
func (e *LogError) Error() string {
	return fmt.Sprintf("%v: %s was made with log %v, it cannot be opened with log %v: ask for %v, or give the replica's place "+
		"to a new member with a new directory", ErrLog, e.File, e.Found, e.Want, e.Found)
}

// Is makes every LogError match ErrLog.
func (e *LogError) Is(target error) bool { return target == ErrLog }

// FormatError means that a file has a format version that this program does not read.
type FormatError struct {
	File        string
	Found, Want uint32 // Want is the newest readable version
}

// Error names both versions.
func (e *FormatError) Error() string {
	return fmt.Sprintf("storage: %s has format %d, this program reads up to format %d", e.File, e.Found, e.Want)
}

// noSpace turns the error of a full disk, or of an exhausted quota, into a vr.ErrNoSpace.
func noSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", vr.ErrNoSpace, err)
	}
	return err
}
