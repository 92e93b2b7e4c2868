package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

const temporarySuffix = ".tmp"

var _ vr.Storage = (*Disk)(nil)

// Options are the options of Open. The zero value is useful.
type Options struct {
	// Durability is the durability mode. It may change between runs, except that DurabilitySync fails with a
	// *DurabilityError if the log may have lost entries in a crash.
	Durability Durability
	// Log is the expected kind of log; zero accepts either. If the directory has the other kind, Open returns a
	// *LogError.
	Log Log
	// LockTimeout is how long Open waits for the file lock. With 0 it does not wait.
	LockTimeout time.Duration
	// Journal, if set, shares the fsyncs of this log with those of other replicas. It may change between runs.
	Journal *Journal
	// DiskSpace, if set, measures the free space in place of the file system.
	DiskSpace replication.DiskMeter
	// AlwaysArchive keeps an archive however small the checkpoint is. The log that another replica is about to need
	// then waits on disk instead of in memory. It takes LogWAL; see Disk.Archives.
	AlwaysArchive bool

	pin      *dirpin.Dir  // set by openPinned
	segments wal.Tuning   // tests may change the defaults
	fs       filestore.FS // tests may intercept the file operations of checkpoints
}

// Validate returns an error if an option is out of range.
func (o Options) Validate() error {
	if o.LockTimeout < 0 {
		return errors.New("storage: LockTimeout must not be negative")
	}
	if o.Durability >= durabilityCount {
		return fmt.Errorf("storage: unknown %v", o.Durability)
	}
	if o.Log >= logKindCount {
		return fmt.Errorf("storage: unknown %v", o.Log)
	}
	return nil
}

// Disk is a replica's storage in one directory. The package comment says which methods may be called concurrently.
type Disk struct {
	directory  string
	pin        *dirpin.Dir // of directory; exported methods explain their errors with it
	durability Durability
	database   *database
	log        entryLog
	syncs      atomic.Uint64

	// fs is the directory, for writing and removing checkpoints. temporaries numbers their temporary files.
	fs          filestore.FS
	temporaries atomic.Uint64
	// store has the immutable files of checkpoints. filesVerified is set once Load has found out which are in use.
	store         *filestore.Store
	filesVerified atomic.Bool

	// Used by Load and Write.
	written          bool           // since Open; a directory that was only read stays unchanged
	marker           shutdownMarker // as stored in the file
	hardState        core.HardState
	hints            pendingHints
	checkpointDamage *DamageError // set if the newest checkpoint is damaged; its file stays until the log is replaced

	// publishMu is held while a checkpoint replaces another. It is separate from mu, because Write needs mu and must
	// not wait for a directory fsync or the removal of a large file.
	publishMu   sync.Mutex
	newestFiles *filestore.Checkpoint // of the newest checkpoint, or nil; guarded by publishMu
	// repair is set by Load if only the checkpoint is damaged. Afterwards it is guarded by publishMu.
	repair *repair.Error

	space           diskspace.Gauge
	checkpointBytes atomic.Int64 // of the newest checkpoint, with its files

	// closing stops the goroutines that truncate removed files, and truncators waits for them.
	closing    chan struct{}
	truncators sync.WaitGroup

	mu         sync.Mutex // guards the fields below; lock publishMu first, and do not call the store while holding it
	checkpoint core.CheckpointMeta
	partial    partialCheckpoint    // the zero value if there is none
	files      map[string]*fileRefs // checkpoint files that are being read, by path
	failure    error
	closed     bool
}

// pendingHints holds the hints of batches without Sync, until the next batch or Close writes them. Losing them does not
// affect safety.
type pendingHints struct {
	hardState     *core.HardState
	truncateBelow core.OpNumber
}

// Open opens a directory that Create has initialized. It returns ErrNotFormatted if there is no log, ErrInUse if the
// files are locked, and a *DamageError, *FormatError, *LogError or *DurabilityError if the directory cannot be used.
//
// The storage stays in that directory until Close, even if the path leads elsewhere later.
func Open(directory string, options Options) (vr.Storage, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	disk, err := openPinned(directory, options)
	if err != nil {
		return nil, err
	}
	switch options.Durability {
	case DurabilityAsync:
		return newAsyncDisk(disk), nil
	case DurabilityMemory:
		return newVolatile(disk), nil
	default:
		return disk, nil
	}
}

// openDisk opens a directory, without the wrapper for a weaker durability mode.
func openDisk(directory string, options Options) (*Disk, error) {
	d := &Disk{directory: directory, durability: options.Durability, closing: make(chan struct{}), files: map[string]*fileRefs{}}
	d.space.Directory, d.space.Meter = directory, options.DiskSpace
	d.pin = options.pin
	d.space.Pin = options.pin
	if d.fs = options.fs; d.fs == nil {
		d.fs = pinnedFS{filestore.Dir(directory), d.pin}
	}
	d.store = filestore.New(filestore.Limited{FS: gradualFS{d.fs, d}, Admit: d.checkCheckpointSpace})
	var err error
	if d.database, err = openDatabase(filepath.Join(directory, databaseName), options, &d.syncs); err != nil {
		return nil, err
	}
	if err = d.readState(options); err == nil && options.Durability == DurabilitySync && !d.marker.complete() {
		err = &DurabilityError{File: d.database.path, Found: d.marker.durability, Want: options.Durability}
	}
	if err != nil {
		return nil, errors.Join(err, d.database.Close())
	}
	if d.checkpoint, err = newestCheckpoint(directory); err == nil || errors.As(err, &d.checkpointDamage) {
		err = d.findPartial()
	}
	if err != nil {
		return nil, errors.Join(err, d.database.Close())
	}
	d.measureCheckpoint()
	return d, nil
}

// Syncs returns the number of fsyncs. A bbolt transaction takes two (data pages and meta page). A checkpoint takes two
// (file and directory), plus one per MiB; with files, also one for its head, each new file and their names.
// Load takes three (a transaction and the directory). With LogBolt each batch
// is a transaction. With LogWAL a batch is one fsync, while a new view, a truncation and every 8 MiB of log take a
// transaction plus two fsyncs for the new segment. An fsync of a Journal counts for one of its logs.
func (d *Disk) Syncs() uint64 { return d.syncs.Load() + d.store.Syncs() }

// Durability returns the mode that was passed to Open.
func (d *Disk) Durability() Durability { return d.durability }

// Log returns the name of the directory's kind of log.
func (d *Disk) Log() string { return d.log.kind().String() }

// fail makes the storage fail permanently, and returns err. Only the first failure is recorded.
func (d *Disk) fail(err error) error {
	err = d.pin.Explain(err)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure == nil {
		d.failure = err
	}
	return err
}

// checkWritable returns an error if the storage is closed or has failed.
func (d *Disk) checkWritable() error {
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

// Close writes pending hints, unless a write has failed, and closes the files.
func (d *Disk) Close() error {
	var err error
	healthy := d.checkWritable() == nil
	if healthy {
		err = d.flush()
		healthy = err == nil
	}
	d.publishMu.Lock()
	defer d.publishMu.Unlock()
	d.mu.Lock()
	closed := d.closed
	d.closed = true
	d.mu.Unlock()
	if closed {
		return nil
	}
	defer d.pin.Close()
	_ = d.swapPaused(pausedUnpacking{}).abort() // the next start removes what is left
	d.store.Close()
	close(d.closing)
	d.truncators.Wait()
	if closing := errors.Join(d.log.close(healthy), d.database.Close()); closing != nil {
		err = errors.Join(err, fmt.Errorf("storage: close: %w", closing))
	} else if healthy && d.written {
		d.database.recordGeneration()
	}
	return d.pin.Explain(err)
}

func syncDirectory(directory string) error {
	if err := fsutil.SyncDir(directory); err != nil {
		return fmt.Errorf("storage: directory: %w", err)
	}
	return nil
}
