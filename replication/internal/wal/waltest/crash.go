// Package waltest has a file system that models power losses, for the tests of the owners of a wal.Log.
package waltest

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/internal/wal"
)

// CrashFS wraps file files, and models what a power loss would leave of them. An unsynced sector has its old bytes, its
// new bytes or garbage. A file's length is anywhere between the old and the new one. An unsynced creation or removal
// may or may not have happened. After a failed Sync, the data never becomes durable, but stays readable until the power
// loss.
type CrashFS struct {
	t       *testing.T
	random  *rand.Rand
	Disk    map[string][]byte // durable contents, by name
	created map[string]bool   // files created since the last directory sync
	removed map[string][]byte // files removed since then, with their contents
	Dirty   map[string]bool
	lost    map[string]bool // files whose Sync has failed
	FailIn  int             // the FailIn-th call from now fails; 0: none
	Err     error           // the error of that call
	After   func()          // is called after each call
	// Rewrites allows a file whose Sync has failed to be reopened for one write. Only that write becomes durable.
	Rewrites bool
}

// NewCrashFS returns a file system without durable files.
func NewCrashFS(t *testing.T, random *rand.Rand) *CrashFS {
	return &CrashFS{
		t: t, random: random, Disk: map[string][]byte{}, created: map[string]bool{}, removed: map[string][]byte{},
		Dirty: map[string]bool{}, lost: map[string]bool{}, After: func() {},
	}
}

// call counts a call, and returns its injected error, if any.
func (f *CrashFS) call() error {
	f.FailIn--
	if f.FailIn == 0 {
		return f.Err
	}
	return nil
}

// Create implements wal.FileSystem.
func (f *CrashFS) Create(path string) (wal.File, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	name := filepath.Base(path)
	f.created[name], f.Disk[name] = true, nil
	delete(f.lost, name) // another file
	defer f.After()
	file, err := wal.OS{}.Create(path)
	return f.wrap(path, file, err)
}

// Open implements wal.FileSystem.
func (f *CrashFS) Open(path string) (wal.File, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	file, err := wal.OS{}.Open(path)
	return f.wrap(path, file, err)
}

func (f *CrashFS) wrap(path string, file wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return &crashFile{File: file, path: path, all: f, name: filepath.Base(path), written: map[int64][]byte{}}, nil
}

// Link implements wal.FileSystem.
func (f *CrashFS) Link(open wal.File, source, path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.After()
	f.created[filepath.Base(path)] = true
	return wal.OS{}.Link(open, source, path)
}

// Remove implements wal.FileSystem.
func (f *CrashFS) Remove(path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.After()
	name := filepath.Base(path)
	f.removed[name] = f.Disk[name]
	delete(f.Disk, name)
	delete(f.created, name)
	return wal.OS{}.Remove(path)
}

// Truncate implements wal.FileSystem.
func (f *CrashFS) Truncate(path string, size int64) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.After()
	f.Dirty[filepath.Base(path)] = true
	return wal.OS{}.Truncate(path, size)
}

// SyncDirectory implements wal.FileSystem.
func (f *CrashFS) SyncDirectory(path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.After()
	f.created, f.removed = map[string]bool{}, map[string][]byte{}
	return wal.OS{}.SyncDirectory(path)
}

type crashFile struct {
	wal.File
	path string
	all  *CrashFS
	name string
	// written has the writes through this handle, by position, unless one of its calls of Sync has failed.
	written map[int64][]byte
}

func (f *crashFile) WriteAt(data []byte, at int64) (int, error) {
	if err := f.all.call(); err != nil {
		n := f.all.random.IntN(len(data))
		_, _ = f.File.WriteAt(data[:n], at)
		f.all.Dirty[f.name] = true
		return n, err
	}
	defer f.all.After()
	f.all.Dirty[f.name] = true
	if f.written != nil {
		f.written[at] = slices.Clone(data)
	}
	return f.File.WriteAt(data, at)
}

func (f *crashFile) Sync() error {
	if err := f.all.call(); err != nil {
		f.all.lost[f.name], f.written = true, nil
		return err
	}
	defer f.all.After()
	if f.all.lost[f.name] && f.all.Rewrites && len(f.written) == 1 {
		for at, data := range f.written {
			durable := slices.Clone(f.all.Disk[f.name])
			durable = append(durable, make([]byte, max(int(at)+len(data)-len(durable), 0))...)
			copy(durable[at:], data)
			f.all.Disk[f.name] = durable
		}
		return nil
	}
	require.False(f.all.t, f.all.lost[f.name], "data never becomes durable after a failed sync")
	if f.all.Dirty[f.name] {
		data, err := os.ReadFile(f.path)
		require.NoError(f.all.t, err)
		f.all.Disk[f.name] = data
		delete(f.all.Dirty, f.name)
	}
	return nil
}

// PowerCut copies a directory into the empty directory cut, as a power loss would leave it now.
func (f *CrashFS) PowerCut(directory, cut string) {
	files, err := os.ReadDir(directory)
	require.NoError(f.t, err)
	for _, file := range files {
		name := file.Name()
		data, err := os.ReadFile(filepath.Join(directory, name))
		require.NoError(f.t, err)
		if _, is := wal.SegmentID(name); is || wal.IsJournalName(name) {
			if f.created[name] && f.random.IntN(3) == 0 {
				continue
			}
			data = f.torn(f.Disk[name], data)
		}
		require.NoError(f.t, os.WriteFile(filepath.Join(cut, name), data, 0o600))
	}
	for _, name := range slices.Sorted(maps.Keys(f.removed)) {
		if f.random.IntN(2) == 0 {
			require.NoError(f.t, os.WriteFile(filepath.Join(cut, name), f.removed[name], 0o600))
		}
	}
}

// torn returns a random intermediate state of a file between old and next.
func (f *CrashFS) torn(old, next []byte) []byte {
	if slices.Equal(old, next) {
		return next
	}
	length := len(old) + f.random.IntN(max(len(next)-len(old), 0)+1)
	if len(next) < len(old) {
		length = []int{len(old), len(next)}[f.random.IntN(2)]
	}
	left, pattern := make([]byte, length), f.random.IntN(4)
	copy(left, old)
	for at := 0; at < length; at += wal.SectorBytes {
		end := min(at+wal.SectorBytes, length)
		is, was := next[min(at, len(next)):min(end, len(next))], old[min(at, len(old)):min(end, len(old))]
		if slices.Equal(is, was) {
			continue
		}
		switch pick := f.random.IntN(3); {
		case pattern == 0 || pattern == 1 && pick < 2:
			copy(left[at:end], is)
		case pattern == 2 && pick == 0:
			for i := at; i < end; i++ {
				left[i] = byte(f.random.Uint32())
			}
		}
	}
	return left
}
