package storage

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Errors of this package. Match them with errors.Is.
var (
	// ErrNotFormatted means that the directory has no log. A replica that has an identity but no log has lost its
	// promises, and must not start.
	ErrNotFormatted = errors.New("storage: the directory has no log")
	// ErrFormatted means that Create found a log, or files left from one, and changed nothing.
	ErrFormatted = errors.New("storage: the directory is already initialized")
	// ErrInUse means that another process, or another Disk in this process, has locked the files.
	ErrInUse = errors.New("storage: the directory is in use")
	// ErrDurability matches every DurabilityError.
	ErrDurability = errors.New("storage: the log may have lost acknowledged operations")
	// ErrLog matches every LogError.
	ErrLog = errors.New("storage: the directory has a different kind of log")
	// ErrDamaged matches every DamageError.
	ErrDamaged = vr.ErrDamaged
	// ErrFailed means that an earlier write failed. Its effect is unknown, so all writes fail until the storage is
	// reopened.
	ErrFailed = errors.New("storage: an earlier write failed")
	// ErrGap means that a batch or checkpoint is not contiguous with the stored data, which is a bug in the caller.
	// Nothing was written.
	ErrGap = wal.ErrGap
	// ErrClosed means that the storage is closed.
	ErrClosed = errors.New("storage: closed")
)

// remedyRepair is for damage that other replicas can repair.
const remedyRepair = "the damaged data is kept until it is replaced"

// remedyJoin explains how a replica that has lost its promises rejoins its group.
const remedyJoin = "it can rejoin with the same id from a new directory: " + core.RejoinHint

// remedy is for all other damage, after which the replica's promises are unknown.
const remedy = "keep the directory for inspection and do not restart this replica from it; the group continues " +
	"without the replica, and " + remedyJoin

// remedyLost is for a missing log.
const remedyLost = "a replica that has lost its log has also lost its votes, and must not restart with an empty log; " + remedyJoin

// DamageError reports a corrupt or missing part of a file. The damaged data was not used.
type DamageError struct {
	// File is the path of the damaged file.
	File string
	// Op and Last are the first and the last affected operation; 0 if the damage does not concern operations.
	Op, Last core.OpNumber
	// What describes the damage.
	What string
	// Remedy is advice for the operator.
	Remedy string
	// Err is the underlying error, if there is one.
	Err error
}

// Error names the file, the operations, the damage and the remedy.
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

// DurabilityError means that DurabilitySync was requested for a log that may have lost entries in a crash. Nothing was
// changed.
type DurabilityError struct {
	File        string
	Found, Want Durability
}

// Error names both modes and the remedy.
func (e *DurabilityError) Error() string {
	return fmt.Sprintf("%v: %s was written with durability %v and not shut down cleanly, so it cannot be opened with %v: start the replica with %v, "+
		"let it recover, stop it cleanly, and then change the durability", ErrDurability, e.File, e.Found, e.Want, e.Found)
}

// Is makes every DurabilityError match ErrDurability.
func (e *DurabilityError) Is(target error) bool { return target == ErrDurability }

// LogError means that the directory's kind of log differs from Options.Log. Nothing was changed.
type LogError struct {
	File        string
	Found, Want Log
}

// Error names both kinds and the remedy.
func (e *LogError) Error() string {
	return fmt.Sprintf("%v: %s was created with log %v and cannot be opened with log %v: use %v, or replace the replica "+
		"with a new member in a new directory", ErrLog, e.File, e.Found, e.Want, e.Found)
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
	return fmt.Sprintf("storage: %s has format %d, but this program reads up to format %d", e.File, e.Found, e.Want)
}

// wrapNoSpace wraps ENOSPC and EDQUOT in vr.ErrNoSpace, and returns other errors unchanged.
func wrapNoSpace(err error) error {
	if diskspace.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", vr.ErrNoSpace, err)
	}
	return err
}
