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

	"github.com/viewline/viewline/internal/boltfile"
)

const (
	databaseName = "replica.db"

	bucketState = "state"
	bucketLog   = "log"

	keyFormat    = "format"
	keyHardState = "hard-state"
	keyExtent    = "extent"
	keyMark      = "mark"
	keySegments  = "segments"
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
		if there, err := exists(filepath.Dir(path)); err == nil && !there {
			return nil, fmt.Errorf("%w: there is no directory %s: is its disk mounted? (A new replica's first start needs a directory and storage.Create.)",
				ErrNotFormatted, filepath.Dir(path))
		}
		if err := refuseOther(filepath.Dir(path), ErrNotFormatted); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%w: %s; for the first start of a new replica storage.Create makes one; if it had one: %s", ErrNotFormatted, path, remedyLost)
	} else if err != nil {
		return nil, cannotOpen(err)
	}
	if err := examine(path, options); err != nil {
		return nil, err
	}
	if err := boltfile.CheckGeneration(path); errors.Is(err, boltfile.ErrOldCopy) {
		damage := damaged(path, 0, "it was overwritten")
		damage.Err = err
		return nil, damage
	} else if err != nil {
		return nil, cannotOpen(err)
	}
	bolt, err := bbolt.Open(path, 0o600, boltOptions(options))
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s", ErrInUse, path)
	} else if err != nil {
		return nil, cannotOpen(err)
	}
	return &database{DB: bolt, path: path, syncs: syncs}, nil
}

// update runs a transaction. It does not use bbolt's Update: when that finds a bad page, it walks all pages again on
// another goroutine, where a panic cannot be recovered. (A commit whose write fails does that too. So if a file is
// damaged and cannot be written either, the process ends.)
func (d *database) update(change func(tx *bbolt.Tx) error) error {
	return d.guarded(func() error {
		tx, err := d.Begin(true)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // does nothing after Commit
		if err := change(tx); err != nil {
			return err
		}
		d.syncs.Add(2)
		return tx.Commit()
	})
}

// recordGeneration makes Open refuse every earlier state of the file. No transaction may be in progress.
func (d *database) recordGeneration() { boltfile.RecordGeneration(d.path) }

// view runs a read-only transaction.
func (d *database) view(read func(tx *bbolt.Tx) error) error {
	return d.guarded(func() error { return d.View(read) })
}

// guarded turns two kinds of failure into damage errors: a panic of bbolt because of a bad page, and the signal when
// a mapped file has been truncated.
func (d *database) guarded(run func() error) (err error) {
	before := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(before)
	defer func() {
		if met := recover(); met != nil {
			damage := damaged(d.path, 0, "its structure is broken")
			damage.Err, err = fmt.Errorf("%v", met), damage
		}
	}()
	return run()
}

// examine verifies the file before bbolt opens it.
func examine(path string, options Options) error {
	broken, err := boltfile.CheckFile(path, options.LockTimeout)
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%w: %s", ErrInUse, path)
	case broken != nil:
		damage := damaged(path, 0, "its structure is broken")
		damage.Err = broken
		return damage
	case err != nil:
		return cannotOpen(err)
	}
	return nil
}

// cannotOpen explains what to change when a file exists but cannot be used.
func cannotOpen(err error) error {
	switch {
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("storage: %w: the directory and all that is in it have to belong to the user that runs this replica", err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("storage: %w: a replica writes from its start on; mount it for writing", err)
	default:
		return fmt.Errorf("storage: %w", err)
	}
}

func boltOptions(options Options) *bbolt.Options {
	timeout := options.LockTimeout
	if timeout == 0 {
		timeout = 1 // for bbolt, 0 means to wait for ever
	}
	return &bbolt.Options{
		Timeout: timeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, InitialMmapSize: options.InitialMapBytes,
	}
}
