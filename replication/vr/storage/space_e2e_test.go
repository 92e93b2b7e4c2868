//go:build e2e && linux

package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/loopdisk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// smallDisk mounts a file system of the given size.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	directory := t.TempDir()
	if err := syscall.Mount("viewline", directory, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("a small tmpfs cannot be mounted (%v; it needs root): only TestAppendToFullDiskIsAtomic shows what a full disk does", err)
	}
	t.Cleanup(func() { loopdisk.Unmount(t, directory) })
	return directory
}

// fill uses up the free space, and returns a function that releases it.
func fill(t *testing.T, directory string) (free func()) {
	t.Helper()
	path := filepath.Join(directory, "ballast")
	file, err := os.Create(path)
	require.NoError(t, err)
	for _, size := range []int{64 << 10, 4 << 10, 1} {
		for err = nil; err == nil; {
			_, err = file.Write(make([]byte, size))
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
	}
	require.NoError(t, file.Close())
	return func() { require.NoError(t, os.Remove(path)) }
}

// On a real full file system, a batch that does not fit fails the storage and leaves no trace. Acknowledged entries
// survive a restart with free space. While the disk is full, a restart either fails or returns them.
func TestAFullDisk(t *testing.T) {
	testutil.SkipUnlessFull(t)
	forEachLog(t, testAFullDisk)
}

func testAFullDisk(t *testing.T, log Log) {
	for _, durability := range allDurabilities[:2] {
		for _, size := range []int{100, 5000, 70_000} { // entry sizes, to fail at different points of a transaction
			directory := smallDisk(t, "3m")
			require.NoError(t, CreateLog(directory, log))
			storage, err := Open(directory, Options{Durability: durability})
			require.NoError(t, err)
			loaded(t, storage)
			var log []core.Entry
			var hash core.Hash
			write := func(more core.OpNumber) error {
				next := core.OpNumber(len(log) + 1)
				batch := chain(hash, next, next+more, 1, size)
				err := storage.Write(vr.Batch{HardState: &core.HardState{View: 1, Commit: next - 1}, Entries: batch, Sync: true})
				if err == nil {
					log, hash = append(log, batch...), batch[len(batch)-1].Hash
				}
				return err
			}
			require.NoError(t, write(0))
			for err = nil; err == nil && len(log)*size < 8<<20; {
				err = write(5)
			}
			require.ErrorIs(t, err, syscall.ENOSPC)
			require.NotErrorIs(t, err, vr.ErrNoSpace, "a full disk fails the log permanently")
			require.ErrorIs(t, storage.Write(vr.Batch{Sync: true}), ErrFailed)
			require.Error(t, storage.MarkClean())
			require.NoError(t, storage.Close())
			t.Logf("%v, entries of %d bytes: %d were acknowledged", durability, size, len(log))
			require.Greater(t, len(log), 12)

			free := fill(t, directory)
			if storage, err = Open(directory, Options{Durability: durability}); err == nil {
				var got vr.Loaded
				if got, err = storage.Load(); err == nil {
					require.Equal(t, log, got.Entries)
				}
				err = errors.Join(err, storage.Close())
			}
			if err != nil {
				require.ErrorIs(t, err, syscall.ENOSPC)
			}
			free()
			require.NoError(t, syscall.Mount("viewline", directory, "tmpfs", syscall.MS_REMOUNT, "size=12m"))
			storage = openedIn(t, directory, durability)
			got := loaded(t, storage)
			require.Equal(t, log, got.Entries)
			require.Equal(t, core.ViewNumber(1), got.HardState.View)
			require.NoError(t, write(5), "the storage stays usable")
			require.NoError(t, storage.Close())
			require.Equal(t, log, loadAfterCrash(t, directory, durability).Entries)
		}
	}
}

// The log stays writable, the checkpoint's file is removed, and the checkpoint can be retried.
func TestFullDiskFailsOnlyTheCheckpoint(t *testing.T) {
	forEachLog(t, testFullDiskFailsOnlyTheCheckpoint)
}

func testFullDiskFailsOnlyTheCheckpoint(t *testing.T, log Log) {
	directory := smallDisk(t, "6m")
	require.NoError(t, CreateLog(directory, log))
	storage := openedIn(t, directory, DurabilitySync)
	loaded(t, storage)
	entries := chain(0, 1, 200, 1, 500)
	require.NoError(t, storage.Write(vr.Batch{Entries: entries[:100], Sync: true}))
	old := core.CheckpointMeta{Op: 50, View: 1, Hash: entries[49].Hash}
	writeCheckpoint(t, storage, old, []byte("old"))
	before := readFiles(t, directory)
	meta := core.CheckpointMeta{Op: 90, View: 1, Hash: entries[89].Hash}
	for _, length := range []int{20 << 20, 6 << 20} {
		err := tryCheckpoint(storage, meta, make([]byte, length))
		require.ErrorIs(t, err, vr.ErrNoSpace)
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.Equal(t, before, readFiles(t, directory), "nothing is left of it")
	}
	free := fill(t, directory)
	_, err := storage.CreateCheckpoint(meta)
	if err == nil {
		err = tryCheckpoint(storage, meta, []byte("new"))
	}
	require.ErrorIs(t, err, vr.ErrNoSpace)
	free()
	for i := 100; i < 200; i += 10 {
		require.NoError(t, storage.Write(vr.Batch{Entries: entries[i : i+10], Sync: true}), "the log stays writable")
	}
	found, state := readCheckpoint(t, storage)
	require.Equal(t, old, found)
	require.Equal(t, "old", string(state))
	writeCheckpoint(t, storage, meta, []byte("new"))
	require.NoError(t, storage.Close())
	got := loadAfterCrash(t, directory, DurabilitySync)
	require.Equal(t, meta, got.Checkpoint)
	require.Equal(t, entries, got.Entries)
}

// As a real disk fills up, Room rejects operations while other writes still succeed. A replica that checks Room never
// gets ENOSPC, and resumes when space is freed.
func TestOperationsDoNotUseReservedSpace(t *testing.T) {
	forEachLog(t, func(t *testing.T, log Log) {
		directory := smallDisk(t, "12m")
		require.NoError(t, CreateLog(directory, log))
		disk, err := openDisk(directory, Options{})
		require.NoError(t, err)
		loaded(t, disk)
		hash, next := core.Hash(0), core.OpNumber(1)
		for disk.Room(70_000) == nil {
			batch := chain(hash, next, next, 1, 70_000)
			require.NoError(t, disk.Write(vr.Batch{Entries: batch, Sync: true}))
			hash, next = batch[0].Hash, next+1
		}
		require.ErrorIs(t, disk.Room(70_000), vr.ErrDiskFull)
		require.Greater(t, next, core.OpNumber(50), "most of the disk is for operations")
		for view := core.ViewNumber(2); view < 40; view++ {
			require.NoError(t, disk.Write(vr.Batch{HardState: &core.HardState{View: view, LastNormalView: view}, Sync: true}))
		}
		writeCheckpoint(t, disk, core.CheckpointMeta{Op: next - 1, View: 1, Hash: hash}, make([]byte, 100_000))
		require.ErrorIs(t, tryCheckpoint(disk, core.CheckpointMeta{Op: next - 1, View: 1, Hash: hash}, make([]byte, 4<<20)), vr.ErrNoSpace)
		require.NoError(t, disk.Write(vr.Batch{TruncateBelow: next, Sync: true}), "there is space to truncate the log")
		require.NoError(t, disk.Room(70_000), "truncation frees space for operations")
		require.NoError(t, syscall.Mount("viewline", directory, "tmpfs", syscall.MS_REMOUNT, "size=32m"))
		require.NoError(t, disk.Room(70_000))
		require.NoError(t, disk.Close())
	})
}

// On a real file system, files that do not fit fail only their checkpoint, leave the log its space, and are removed.
func TestFilesOnAFullDisk(t *testing.T) {
	directory := smallDisk(t, "3m")
	require.NoError(t, CreateLog(directory, LogBolt))
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 10, "old")
	large := string(make([]byte, 2<<20))
	_, err := tryFiles(disk, 20, "old", large, large+"more")
	require.ErrorIs(t, err, vr.ErrNoSpace)
	require.ErrorIs(t, err, vr.ErrDiskFull, "the reserve was not used")
	identity, chunks := served(t, 20, large)
	require.ErrorIs(t, receiveAll(disk, identity, chunks), vr.ErrNoSpace, "the download fits, but not its files too")
	requireOnly(t, directory, "old")
	require.NoError(t, disk.Write(vr.Batch{Entries: chain(0, 1, 20, 1, 100), Sync: true}))
	require.Equal(t, 1, writeFiles(t, disk, 20, "old", large))
}
