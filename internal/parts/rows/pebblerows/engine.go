package pebblerows

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
)

// Options configure an Engine. Directory and Caches are required.
type Options struct {
	// Directory holds the working copies, and nothing else. Its parent is the directory of the checkpoints.
	Directory string
	Caches    *Caches
	// Pin, if set, names that parent in errors.
	Pin *dirpin.Dir
	// Descriptors, if set, limit the open files.
	Descriptors *Descriptors
	// DiskSpace, if set, measures the free space in place of the file system.
	DiskSpace diskspace.Meter
	// Damaged, if set, is called when a store becomes unusable, also while it is opened. It must not block.
	Damaged func(error)
	// Unverified, if set, is called when the daily pass cannot read a table, or finds a filelink.ErrDamaged. The store
	// stays usable. It must not block.
	Unverified func(error)
	// NoLinks, if set, is called when the first store opens on a file system without hard links.
	NoLinks func(error)

	// Tests may change these.
	disk       vfs.FS
	tableBytes int64
}

// WithTableBytes replaces the size of tables, for the tests of other packages. 0 is the default.
func (o Options) WithTableBytes(bytes int64) Options {
	o.tableBytes = bytes
	return o
}

// Engine implements rowfiles.Engine. It is safe for concurrent use.
type Engine struct {
	options Options
	space   diskspace.Gauge
	probe   sync.Once

	mu      sync.Mutex // guards the fields below
	created int
	stores  map[*store]bool // nil once closed
}

// New returns an engine, and removes the working copies that a crash has left behind.
func New(options Options) (*Engine, error) {
	_, total, known := diskspace.Of(filepath.Dir(options.Directory), options.DiskSpace)
	options.disk = cmp.Or(options.disk, vfs.Default)
	options.tableBytes = cmp.Or(options.tableBytes, tableBytesFor(total, known))
	e := &Engine{options: options, stores: map[*store]bool{}}
	e.space.Directory, e.space.Meter = filepath.Dir(options.Directory), options.DiskSpace
	e.space.Pin = options.Pin
	if err := e.sweep(); err != nil {
		return nil, fmt.Errorf("rows: %w", err)
	}
	return e, nil
}

func (e *Engine) sweep() error {
	return os.RemoveAll(e.options.Directory) // rule: Sweep
}

// Create implements rowfiles.Engine.
func (e *Engine) Create() (rowfiles.Store, error) { return e.open(&index{}, nil) }

// Open implements rowfiles.Engine.
func (e *Engine) Open(id replication.FileID, files replication.FileReader) (rowfiles.Store, error) {
	saved, err := readIndex(id, files)
	if err != nil {
		return nil, fmt.Errorf("rows: index %v: %w", id, err)
	}
	return e.open(saved, files)
}

func (e *Engine) open(saved *index, files replication.FileReader) (_ rowfiles.Store, err error) {
	defer e.options.Pin.ExplainResult(&err)
	directory, err := e.newDirectory()
	if err != nil {
		return nil, fmt.Errorf("rows: %w", err)
	}
	e.probe.Do(func() { e.probeLinks(directory) })
	s := newStore(e, directory)
	if err = s.open(saved, files); err == nil {
		err = e.register(s)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (e *Engine) newDirectory() (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stores == nil {
		return "", rows.ErrClosed
	}
	// MkdirAll would put an empty directory in the place of a replica's that is missing.
	if _, err := os.Stat(filepath.Dir(e.options.Directory)); err != nil {
		return "", err
	}
	e.created++
	directory := filepath.Join(e.options.Directory, strconv.Itoa(e.created))
	return directory, e.options.disk.MkdirAll(directory, 0o700)
}

// probeLinks tries to link a file in an empty directory.
func (e *Engine) probeLinks(directory string) {
	disk, from, to := e.options.disk, filepath.Join(directory, "probe"), filepath.Join(directory, "link")
	file, err := disk.Create(from, batchCategory)
	if err != nil {
		return // the first table will meet the same error
	}
	err = disk.Link(from, to)
	_, _, _ = file.Close(), disk.Remove(from), disk.Remove(to) // otherwise they are removed with the directory
	if err != nil && !diskspace.IsNoSpace(err) && e.options.NoLinks != nil {
		e.options.NoLinks(err)
	}
}

func (e *Engine) register(s *store) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stores == nil {
		return rows.ErrClosed
	}
	e.stores[s] = true
	return nil
}

func (e *Engine) unregister(s *store) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.stores, s)
}

// NeedsCheckpoint reports whether a checkpoint would free much space: the last one still links the tables that
// compactions have replaced since.
func (e *Engine) NeedsCheckpoint() bool {
	return e.anyStore((*store).needsCheckpoint)
}

// Starved reports whether a compaction has just failed for lack of disk space.
func (e *Engine) Starved() bool {
	return e.anyStore(func(s *store) bool { return s.fs.starved.Load() })
}

func (e *Engine) anyStore(matches func(*store) bool) bool {
	e.mu.Lock()
	stores := slices.Collect(maps.Keys(e.stores))
	e.mu.Unlock()
	return slices.ContainsFunc(stores, matches)
}

// Close closes the stores that are still open, and removes the directory.
func (e *Engine) Close() (err error) {
	e.mu.Lock()
	stores := e.stores
	e.stores = nil
	e.mu.Unlock()
	for s := range stores {
		err = errors.Join(err, s.Close())
	}
	return errors.Join(err, e.sweep())
}
