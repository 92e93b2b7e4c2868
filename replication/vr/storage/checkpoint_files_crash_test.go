package storage

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// mirroredFS repeats the operations on a directory in a filestore.Memory, which knows what is synced.
type mirroredFS struct {
	filestore.Dir
	mirror *filestore.Memory
}

type mirroredFile struct{ file, mirror filestore.WritableFile }

func (m mirroredFS) Create(name string) (filestore.WritableFile, error) {
	mirror, _ := m.mirror.Create(name)
	file, err := m.Dir.Create(name)
	return mirroredFile{file, mirror}, err
}

func (m mirroredFS) Rename(from, to string) error {
	return errors.Join(m.mirror.Rename(from, to), m.Dir.Rename(from, to))
}

func (m mirroredFS) Remove(name string) error {
	_ = m.mirror.Remove(name) // it has no partial checkpoints
	return m.Dir.Remove(name)
}

func (m mirroredFS) Sync() error { return m.mirror.Sync() }

func (f mirroredFile) Write(data []byte) (int, error) {
	return io.MultiWriter(f.file, f.mirror).Write(data)
}
func (f mirroredFile) Sync() error  { return f.mirror.Sync() }
func (f mirroredFile) Close() error { return f.file.Close() }

// powerCut removes from the directory what is not synced, except the names for which keep is true. A partial
// checkpoint loses its second half.
func (m mirroredFS) powerCut(t *testing.T, keep func() bool) {
	m.mirror.Crash(keep)
	for name, data := range readFiles(t, string(m.Dir)) {
		if strings.HasSuffix(name, partialSuffix) {
			require.NoError(t, os.Truncate(filepath.Join(string(m.Dir), name), int64(len(data)/2)))
		} else if strings.HasPrefix(name, "file-") || strings.HasPrefix(name, checkpointPrefix) {
			require.NoError(t, m.Dir.Remove(name))
		}
	}
	names, _ := m.mirror.List()
	for _, name := range names {
		file, _ := m.mirror.Open(name)
		data, _ := io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
		require.NoError(t, os.WriteFile(filepath.Join(string(m.Dir), name), data, 0o600))
	}
}

// fileFault is a failure at one file operation.
type fileFault struct {
	name  string
	err   error
	once  bool // later operations succeed
	power bool // unsynced data is lost afterwards
	keep  int  // so many unsynced names survive, starting with those of manifests
}

func fileFaults() []fileFault {
	return []fileFault{
		{name: "power cut", err: syscall.EIO, power: true},
		{name: "power cut that keeps the manifest's name", err: syscall.EIO, power: true, keep: 1},
		{name: "kill", err: syscall.EIO},
		{name: "I/O error", err: syscall.EIO, once: true},
		{name: "full disk", err: syscall.ENOSPC, once: true},
	}
}

// failAt replaces a checkpoint of files with a newer one, fails the nth file operation, and restarts. It returns an
// error unless the directory then has one of the two checkpoints and nothing else.
func failAt(t *testing.T, fault fileFault, nth int, omitted omit.Set, replace func(*Disk) error) (reached bool, _ error) {
	directory := fastDirectory(t)
	require.NoError(t, CreateLog(directory, LogBolt))
	fs, count, armed := mirroredFS{filestore.Dir(directory), filestore.NewMemory()}, 0, false
	disk, err := openDisk(directory, Options{fs: filestore.Faulty{FS: fs, Before: func(op, _ string) error {
		if !armed || op == "open" || op == "read" {
			return nil
		}
		if count++; count == nth || count > nth && !fault.once {
			return fault.err
		}
		return nil
	}}})
	require.NoError(t, err)
	omitted.Apply(disk)
	loaded(t, disk)
	writeFiles(t, disk, 10, "old", "shared")
	armed = true
	failure := replace(disk)
	if armed = false; fault.once && count >= nth {
		require.ErrorIs(t, failure, fault.err)
		require.NotEqual(t, errors.Is(failure, vr.ErrNoSpace), disk.checkWritable() != nil, "only a full disk leaves the storage usable: %v", failure)
	}
	if errors.Is(failure, vr.ErrNoSpace) {
		requireOnly(t, directory, "old", "shared")
		require.NoError(t, replace(disk))
	}
	require.NoError(t, disk.Close())
	if fault.power {
		fs.powerCut(t, func() bool { fault.keep--; return fault.keep >= 0 })
	}

	disk = notLoaded(t, directory)
	defer disk.Close()
	if damage := loaded(t, disk).Damage; len(damage) > 0 {
		return true, damage[0].Err
	}
	op, contents, err := restoredFiles(disk)
	if err != nil || !slices.Equal(contents, map[core.OpNumber][]string{10: {"old", "shared"}, 20: {"shared", "new"}}[op]) || failure == nil && op != 20 {
		return true, fmt.Errorf("found %q at operation %d (%w) after %w", contents, op, err, failure)
	}
	requireOnly(t, directory, contents...)
	require.NoError(t, replace(disk))
	requireOnly(t, directory, "shared", "new")
	return count >= nth, nil
}

// failEverywhere calls failAt for every file operation, and returns the first violation.
func failEverywhere(t *testing.T, fault fileFault, omitted omit.Set, replace func(*Disk) error) (err error) {
	nth := 0
	for reached := true; reached; {
		nth++
		if reached, err = failAt(t, fault, nth, omitted, replace); err != nil {
			return fmt.Errorf("%s at file operation %d: %w", fault.name, nth, err)
		}
	}
	require.Greater(t, nth, 20)
	return nil
}

func writeNewer(disk *Disk) error {
	_, err := tryFiles(disk, 20, "shared", "new")
	return err
}

func TestFailureAtEveryFileOperation(t *testing.T) {
	testutil.SkipUnlessFull(t)
	identity, chunks := served(t, 20, "shared", "new")
	for _, fault := range fileFaults() {
		t.Run(fault.name, func(t *testing.T) {
			require.NoError(t, failEverywhere(t, fault, "", writeNewer), "checkpoint")
			require.NoError(t, failEverywhere(t, fault, "", func(disk *Disk) error { return receiveAll(disk, identity, chunks) }), "transfer")
		})
	}
}

// replaceBeforeLoad replaces the log of a directory whose checkpoint has not been read, and returns the damage.
func replaceBeforeLoad(t *testing.T, omitted omit.Set) []vr.Damage {
	directory := created(t, LogBolt)
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 10, "a")
	require.NoError(t, disk.Close())
	disk = notLoaded(t, directory)
	omitted.Apply(disk)
	require.ErrorIs(t, writeNewer(disk), errNotLoaded)
	require.NoError(t, disk.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 10}, Sync: true}))
	return loaded(t, disk).Damage
}

func TestFilesStayUntilTheyAreLoaded(t *testing.T) { require.Empty(t, replaceBeforeLoad(t, "")) }

func TestRulesOfFileRemoval(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	require.Error(t, failEverywhere(t, fileFault{err: syscall.EIO, power: true}, omit.Of("storage.RuleSyncBeforeRemoval"), writeNewer))
	require.ErrorIs(t, failEverywhere(t, fileFault{err: syscall.EIO, once: true}, omit.Of("storage.RuleKeepBoth"), writeNewer), ErrDamaged)
	require.NotEmpty(t, replaceBeforeLoad(t, omit.Of("storage.RuleLoadBeforeSweep")))
}
