package server

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
)

// failureClass selects what a node does about the failure of a replica. Every error has exactly one.
type failureClass uint8

const (
	noFailure failureClass = iota
	// diskFailure is an I/O error, or a missing directory. The node reopens the replica once the disk works, and the
	// planner replaces it after --dead-after.
	diskFailure
	// checkpointFailure is the damage, or the persistent I/O error, of a checkpoint whose log is intact. The node
	// fetches another; see repairCheckpoint.
	checkpointFailure
	// damageFailure is any other damage. The replica stays closed, and the planner rebuilds it at once.
	damageFailure
	// persistentFailure is any other I/O error that recurs although the disk works. The planner rebuilds the replica at
	// once. Until then the node keeps reopening it, because the error may still pass.
	persistentFailure
	// contradictionFailure is a contradiction between a replica and its group. The replica stays closed, and the planner
	// replaces it after --dead-after, but its directory is kept.
	contradictionFailure
	// otherFailure is all the rest. A running replica has then stopped for safety, and only a restart of its node opens
	// it again. A closed one was refused, as with the directory of another replica, and the node keeps trying. The
	// planner replaces either after --dead-after.
	otherFailure
)

// A strike is an I/O error that a file can have caused, followed by a successful probe of the disk.
const (
	// strikesToVerify make a start read all files, which finds the one that is unreadable.
	strikesToVerify = 2
	// strikesMax make an error persistent.
	strikesMax = 5
	// strikeExpiryChecks is the number of checks that a running replica must pass to lose its strikes. They take longer
	// than the daily pass needs to return to a table.
	strikeExpiryChecks = 120
)

// failureFacts are what classify needs besides the error.
type failureFacts struct {
	// running is set for the failure of an open replica, and absent if the data directory is missing.
	running, absent bool
	mayRepair       bool
	strikes         int
}

// classify returns the class of a replica's failure, which may be nil.
func classify(failure error, facts failureFacts) failureClass {
	persistent := facts.strikes >= strikesMax && fsutil.IsFileFault(failure)
	switch {
	case failure == nil:
		return noFailure
	case contradictionOf(failure) != nil:
		return contradictionFailure
	case facts.absent:
		return diskFailure
	case facts.running && errors.Is(failure, fs.ErrNotExist): // its next start tells whether a file is lost
		return diskFailure
	case facts.mayRepair && repair.Of(failure) != nil && (persistent || isDamaged(failure)):
		return checkpointFailure
	case isDamaged(failure):
		return damageFailure
	case persistent:
		return persistentFailure
	case fsutil.IsIOError(failure):
		return diskFailure
	default:
		return otherFailure
	}
}

// isDamaged reports whether a replica has failed because its files lack data that they once had.
func isDamaged(err error) bool { return backend.IsDamaged(err) || errors.Is(err, datadir.ErrDamaged) }

// withoutDamage returns the cause of a diskFailure. A storage takes the files of a missing directory for lost.
func withoutDamage(failure error, data string) error {
	if isDamaged(failure) || !fsutil.IsIOError(failure) {
		return missingError(data)
	}
	return failure
}

func missingError(directory string) error {
	return &fs.PathError{Op: "open the files in", Path: directory, Err: syscall.ENOENT}
}
