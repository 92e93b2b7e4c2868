package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/replication/internal/boltfile"
)

const (
	databaseName = "replica.db"

	bucketState = "state"
	bucketLog   = "log"

	keyFormat    = "format"
	keyHardState = "hard-state"
	keyExtent    = "extent"
	keyMarker    = "mark"
	keySegments  = "segments"
	// keyJournal exists from a Load with a Journal until Close.
	keyJournal = "journal"
	// keyMembership exists once the replica knows a membership.
	keyMembership = "membership"
)

// database is replica.db.
type database struct {
	*bbolt.DB
	path  string
	syncs *atomic.Uint64
}

func openDatabase(path string, options Options, syncs *atomic.Uint64) (*database, error) {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		if err := rejectRaftDirectory(filepath.Dir(path), ErrNotFormatted); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: %s; for a new replica, call storage.Create; otherwise, %s", ErrNotFormatted, path, remedyLost)
	} else if err != nil {
		return nil, openError(err)
	}
	if err := checkStructure(path, options); err != nil {
		return nil, err
	}
	if err := boltfile.CheckGeneration(path); errors.Is(err, boltfile.ErrOldCopy) {
		damage := damaged(path, 0, "the file was overwritten")
		damage.Err = err
		return nil, damage
	} else if err != nil {
		return nil, openError(err)
	}
	bolt, err := bbolt.Open(path, 0o600, boltOptions(options))
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s", ErrInUse, path)
	} else if err != nil {
		return nil, openError(err)
	}
	if err := boltfile.Persist(path); err != nil {
		return nil, errors.Join(openError(err), bolt.Close())
	}
	return &database{DB: bolt, path: path, syncs: syncs}, nil
}

// update runs a write transaction. It avoids bbolt's Update, which reacts to a bad page by walking all pages on another
// goroutine, where a panic cannot be recovered. A commit whose write fails does the same, so the process crashes if the
// file is both damaged and unwritable.
func (d *database) update(change func(tx *bbolt.Tx) error) error {
	return d.recoverDamage(func() error {
		tx, err := d.Begin(true)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // does nothing after Commit
		if err := change(tx); err != nil {
			return err
		}
		d.syncs.Add(2)
		return fsutil.AsIOError(tx.Commit())
	})
}

// recordGeneration makes Open reject any older copy of the file. No transaction may be in progress.
func (d *database) recordGeneration() { boltfile.RecordGeneration(d.path) }

// view runs a read-only transaction.
func (d *database) view(read func(tx *bbolt.Tx) error) error {
	return d.recoverDamage(func() error { return d.View(read) })
}

// recoverDamage calls run, and converts two kinds of panic to a *DamageError: bbolt's on a bad page, and the memory
// fault on a mapped file that was truncated. Any other memory fault is a failed read.
func (d *database) recoverDamage(run func() error) (err error) {
	before := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(before)
	defer func() {
		cause := recover()
		if failed := boltfile.FailedRead(cause); failed != nil && !boltfile.IsBroken(d.path) {
			err = failed
		} else if cause != nil {
			damage := damaged(d.path, 0, "corrupt bbolt structure")
			damage.Err, err = fmt.Errorf("%v", cause), damage
		}
	}()
	return run()
}

// checkStructure verifies the file before bbolt opens it.
func checkStructure(path string, options Options) error {
	broken, err := boltfile.CheckFile(path, options.LockTimeout)
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s", ErrInUse, path)
	case broken != nil:
		damage := damaged(path, 0, "corrupt bbolt structure")
		damage.Err = broken
		return damage
	case err != nil:
		return openError(err)
	}
	return nil
}

// openError adds a remedy to the error for a file that exists but cannot be opened.
func openError(err error) error {
	switch {
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("storage: %w: the directory and its files must be owned by the user that runs this replica", err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("storage: %w: a replica needs write access; mount the file system read-write", err)
	default:
		return fmt.Errorf("storage: %w", err)
	}
}

func boltOptions(options Options) *bbolt.Options {
	timeout := options.LockTimeout
	if timeout == 0 {
		timeout = 1 // bbolt treats 0 as no timeout
	}
	return &bbolt.Options{Timeout: timeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
}
