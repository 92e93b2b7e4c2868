package storage

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/pathtest"
	"github.com/viewline/viewline/replication/vr/core"
)

func TestDiskStaysInItsDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			path := pathtest.New(t)
			require.NoError(t, Create(path.Name))
			disk := pinnedDisk(t, path.Name)
			moved := path.Divert(change)
			entries := chain(0, 1, 20, 1, 100)
			writeInParts(t, disk, entries)
			writeCheckpoint(t, disk, core.CheckpointMeta{Op: 20, View: 1, Hash: entries[19].Hash}, []byte("state"))
			require.NoError(t, disk.Close())
			found := loaded(t, notLoaded(t, moved))
			require.Len(t, found.Entries, 20)
			require.EqualValues(t, 20, found.Checkpoint.Op)
		})
	}
}

func TestErrorsHaveThePathOfOpen(t *testing.T) {
	path := pathtest.New(t)
	require.NoError(t, Create(path.Name))
	disk := pinnedDisk(t, path.Name)
	_, err := Open(path.Name, Options{})
	require.ErrorContains(t, err, " link/data/replica.db")
	require.NoError(t, os.RemoveAll(path.Name))
	_, err = disk.CreateCheckpoint(core.CheckpointMeta{Op: 1})
	require.ErrorContains(t, err, " link/data/checkpoint-")
}

// The second storage gets the descriptor of the first, and the same name for its temporary file.
func TestAbortAfterCloseLeavesOtherStoragesAlone(t *testing.T) {
	first := pinnedDisk(t, created(t, LogWAL))
	stale, err := first.CreateCheckpoint(core.CheckpointMeta{Op: 1})
	require.NoError(t, err)
	require.NoError(t, first.Close())
	writer, err := pinnedDisk(t, created(t, LogWAL)).CreateCheckpoint(core.CheckpointMeta{Op: 1})
	require.NoError(t, err)
	require.NoError(t, stale.Abort())
	require.NoError(t, writer.Commit())
}

func pinnedDisk(t *testing.T, directory string) *Disk {
	storage, err := Open(directory, Options{segments: smallSegments()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, storage.Close()) })
	loaded(t, storage)
	return storage.(*Disk)
}
