package pebblerows

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication"
)

const (
	tableSuffix = ".sst"
	// batchCategory marks the tables that Ingest writes. Compactions write all others.
	batchCategory vfs.DiskWriteCategory = "batch"
	// noSpaceBackoff delays a compaction after one has found the disk full. Pebble would retry at once.
	noSpaceBackoff = 5 * time.Second
)

// table is a table on disk.
type table struct {
	path string
	// id and size are valid once complete is set.
	complete atomic.Bool
	id       replication.FileID
	size     int64
	saved    atomic.Bool // a checkpoint has it
	names    int         // guarded by tableFS.mu
}

// tableFS is the file system of one Pebble database. It is in memory, except for the content of tables. Linking a table
// therefore needs no I/O, and works on any disk.
type tableFS struct {
	vfs.FS    // has an empty file for each name of a table
	ctx       context.Context
	disk      vfs.FS
	directory string
	space     *diskspace.Gauge
	turn      *compactionTurn
	// starved is set from a compaction's failure on a full disk until the next attempt.
	starved atomic.Bool
	// pinnedBytes is the size of the saved tables that were removed since the last Save.
	pinnedBytes atomic.Int64
	created     atomic.Int64
	descriptors *Descriptors // may be nil

	mu     sync.Mutex
	tables map[string]*table // by name; guarded by mu
}

// newTable returns a table with an unused path.
func (f *tableFS) newTable() *table {
	return &table{path: filepath.Join(f.directory, fmt.Sprintf("%06d%s", f.created.Add(1), tableSuffix))}
}

// lookup returns the table with a name, or nil.
func (f *tableFS) lookup(name string) *table {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tables[name]
}

// addName gives a table an unused name.
func (f *tableFS) addName(name string, t *table) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tables[name] = t
	t.names++
	return f.writeFile(name, nil)
}

// writeFile writes a file in memory.
func (f *tableFS) writeFile(name string, content []byte) error {
	file, err := f.FS.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = file.Write(bytes.Clone(content)) // under the race detector, it overwrites its argument
	return errors.Join(err, file.Close())
}

// Create implements vfs.FS.
func (f *tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !strings.HasSuffix(name, tableSuffix) {
		return f.FS.Create(name, category)
	}
	admit := f.space.AdmitCheckpoint
	if category != batchCategory {
		admit = f.space.AdmitCompaction
		if f.starved.Load() {
			env.Pause(f.ctx, noSpaceBackoff)
			f.starved.Store(false)
		}
		if f.space.Low() {
			f.turn.take(f.ctx, f)
		}
	}
	t := f.newTable()
	file, err := f.disk.Create(t.path, category)
	if err != nil {
		return nil, err
	}
	if err := f.addName(name, t); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &tableFile{File: file, ctx: f.ctx, table: t, hash: sha256.New(), admit: admit}, nil
}

// Open implements vfs.FS.
func (f *tableFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	t := f.lookup(name)
	if t == nil {
		return f.FS.Open(name, options...)
	}
	return f.descriptors.open(f.ctx, func() (vfs.File, error) {
		file, err := f.disk.Open(t.path, options...)
		if err != nil {
			return nil, err
		}
		return tableReader{file, diskwatch.Of(f.space.Meter)}, nil
	})
}

// Stat implements vfs.FS.
func (f *tableFS) Stat(name string) (vfs.FileInfo, error) {
	if t := f.lookup(name); t != nil {
		return f.disk.Stat(t.path)
	}
	return f.FS.Stat(name)
}

// GetDiskUsage implements vfs.FS. Pebble expands no compaction beyond half of the free space.
func (f *tableFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free, total, known := diskspace.Of(f.space.Directory, f.space.Meter)
	if !known {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: total, UsedBytes: total - free}, nil
}

// Link implements vfs.FS.
func (f *tableFS) Link(from, to string) error {
	if t := f.lookup(from); t != nil {
		return f.addName(to, t)
	}
	return f.FS.Link(from, to)
}

// Remove implements vfs.FS. A table leaves the disk with its last name.
func (f *tableFS) Remove(name string) error {
	if t := f.removeName(name); t != nil {
		if t.saved.Load() {
			f.pinnedBytes.Add(t.size)
		}
		_ = f.disk.Remove(t.path) // otherwise it is removed with its directory
	}
	return f.FS.Remove(name)
}

// removeName returns the table whose last name it has removed, or nil.
func (f *tableFS) removeName(name string) *table {
	f.mu.Lock()
	defer f.mu.Unlock()
	if t := f.tables[name]; t != nil {
		delete(f.tables, name)
		t.names--
		if t.names == 0 {
			return t
		}
	}
	return nil
}

// RemoveAll implements vfs.FS, for a directory that contains only files.
func (f *tableFS) RemoveAll(directory string) error {
	names, err := f.List(directory)
	for _, name := range names {
		err = errors.Join(err, f.Remove(f.PathJoin(directory, name)))
	}
	return errors.Join(err, f.FS.RemoveAll(directory))
}
