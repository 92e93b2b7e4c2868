package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

const temporaryName = ".tmp"

var _ vr.Storage = (*Disk)(nil)

// Options are the options of Open. The zero value is useful.
type Options struct {
	// Durability says what a crash may destroy. It may differ from the previous one; Open only refuses, with a
	// DurabilityError, to open a log with DurabilitySync that a crash may have shortened.
	Durability Durability
	// Log is the kind of log; zero: whatever kind the directory has. Open refuses a directory with another kind with
	// a LogError.
	Log Log
	// LockTimeout is how long Open waits if the files are in use elsewhere; 0: it does not wait.
	LockTimeout time.Duration
	// InitialMapBytes is how much of replica.db is mapped into memory at first. A log that stays below it is never
	// mapped again. 0: the size of the file.
	InitialMapBytes int

	segments segmentOptions // tests may change the defaults
}

// Validate returns an error for options with unknown values.
func (o Options) Validate() error {
	if o.LockTimeout < 0 || o.InitialMapBytes < 0 {
		return errors.New("storage: options may not be negative")
	}
	if o.Durability >= durabilities {
		return fmt.Errorf("storage: there is no %v", o.Durability)
	}
	if o.Log >= logs {
		return fmt.Errorf("storage: there is no %v", o.Log)
	}
	return nil
}

// Disk is a replica's storage in one directory. The package comment says which methods may be called concurrently.
type Disk struct {
	directory  string
	durability Durability
	database   *database
	log        entryLog
	syncs      atomic.Uint64

	// Used by Load and Write.
	written   bool   // since Open; a directory that was only read stays unchanged
	version   uint32 // of the files on disk
	mark      mark   // as stored in the file
	hardState core.HardState
	waiting   waiting
	spoiled   *DamageError // damage of the newest checkpoint, whose file stays until the log is replaced; nil: none

	// publishing is held while a checkpoint replaces another. It is separate from mu because the log's Write needs
	// mu, and must not wait for the fsync of the directory and the removal of a large file.
	publishing sync.Mutex

	space space

	// closing stops the goroutines that truncate removed files; cutting waits for them.
	closing chan struct{}
	cutting sync.WaitGroup

	mu         sync.Mutex // guards what follows; lock publishing first
	checkpoint core.CheckpointMeta
	partial    partial              // a partly received checkpoint of another replica; the zero value: none
	files      map[string]*readFile // checkpoint files that are being read, by path
	failure    error
	closed     bool
}

// waiting holds the hints that were given to Write without Sync and are not written yet. Losing them costs work, not
// safety. They are written with the next batch, or by Close.
type waiting struct {
	hardState     *core.HardState
	truncateBelow core.OpNumber
}

// Open opens a directory in which Create has made a log, with the durability that options ask for. It returns
// ErrNotFormatted if there is no log, ErrInUse if the files are open elsewhere, and a *DamageError, *FormatError,
// *LogError or *DurabilityError if the directory cannot be used.
func Open(directory string, options Options) (vr.Storage, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	disk, err := openDisk(directory, options)
	if err != nil {
		return nil, err
	}
	switch options.Durability {
	case DurabilityAsync:
		return newDelayed(disk), nil
	case DurabilityMemory:
		return newVolatile(disk), nil
	default:
		return disk, nil
	}
}

// openDisk opens a directory without regard to the durability.
func openDisk(directory string, options Options) (*Disk, error) {
	d := &Disk{directory: directory, durability: options.Durability, closing: make(chan struct{}), files: map[string]*readFile{}}
	var err error
	if d.database, err = openDatabase(filepath.Join(directory, databaseName), options, &d.syncs); err != nil {
		return nil, err
	}
	if err = d.readState(options); err == nil && options.Durability == DurabilitySync && !d.mark.whole() {
		err = &DurabilityError{File: d.database.path, Found: d.mark.durability, Want: options.Durability}
	}
	if err != nil {
		return nil, errors.Join(err, d.database.Close())
	}
	if d.checkpoint, err = newestCheckpoint(directory); err == nil || errors.As(err, &d.spoiled) {
		err = d.findPartial()
	}
	if err != nil {
		return nil, errors.Join(err, d.database.Close())
	}
	return d, nil
}

// Syncs counts fsyncs: two for each transaction of bbolt (one for the pages, one for the page that makes them valid),
// two for each checkpoint (file and directory) and one more for each MiB of it, and three for Load (a transaction and
// the directory). With LogBolt each batch is a transaction. With LogWAL a batch is one fsync; a new view, cutting the
// log, and every 8 MiB of log cost a transaction and two fsyncs for the new segment.
func (d *Disk) Syncs() uint64 { return d.syncs.Load() }

// Durability returns the durability that it was opened with.
func (d *Disk) Durability() Durability { return d.durability }

// Log returns the name of the directory's kind of log.
func (d *Disk) Log() string { return d.log.kind().String() }

// fail records the first failure, which is final, and returns it.
func (d *Disk) fail(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure == nil {
		d.failure = err
	}
	return err
}

// usable returns why nothing more may be written, or nil.
func (d *Disk) usable() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.closed:
		return ErrClosed
	case d.failure != nil:
		return fmt.Errorf("%w: %w", ErrFailed, d.failure)
	}
	return nil
}

// Close writes waiting hints, unless a write has failed, and closes the files.
func (d *Disk) Close() error {
	var err error
	whole := d.usable() == nil
	if whole {
		err = d.flush()
		whole = err == nil
	}
	d.publishing.Lock()
	defer d.publishing.Unlock()
	d.mu.Lock()
	closed := d.closed
	d.closed = true
	d.mu.Unlock()
	if closed {
		return nil
	}
	close(d.closing)
	d.cutting.Wait()
	if closing := errors.Join(d.log.close(whole), d.database.Close()); closing != nil {
		err = errors.Join(err, fmt.Errorf("storage: close: %w", closing))
	} else if whole && d.written {
		d.database.recordGeneration()
	}
	return err
}

func syncDirectory(directory string) error {
	if err := fsutil.SyncDir(directory); err != nil {
		return fmt.Errorf("storage: directory: %w", err)
	}
	return nil
}
