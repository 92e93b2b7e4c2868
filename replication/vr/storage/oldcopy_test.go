package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// commitBatches opens a directory, appends one committed entry in each of several batches, and closes it.
func commitBatches(t *testing.T, directory string, batches int) {
	t.Helper()
	disk, err := Open(directory, Options{})
	require.NoError(t, err)
	var last core.Entry
	if entries := loaded(t, disk).Entries; len(entries) > 0 {
		last = entries[len(entries)-1]
	}
	for _, entry := range chain(last.Hash, last.Op+1, last.Op+core.OpNumber(batches), 1, 10) {
		state := core.HardState{View: 1, LastNormalView: 1, Commit: entry.Op}
		require.NoError(t, disk.Write(vr.Batch{Entries: []core.Entry{entry}, HardState: &state, Sync: true}))
	}
	require.NoError(t, disk.Close())
}

// overwrite copies files into a directory as cp -r does: it removes none.
func overwrite(t *testing.T, directory string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o600))
	}
}

// removeGenerations makes a directory look like one of a release that records none.
func removeGenerations(t *testing.T, directory string) {
	t.Helper()
	generations, err := filepath.Glob(filepath.Join(directory, "GENERATION-*"))
	require.NoError(t, err)
	for _, path := range generations {
		require.NoError(t, os.Remove(path))
	}
}

// requireRefusedAndKept checks that a directory cannot be loaded, and that trying changes no file.
func requireRefusedAndKept(t *testing.T, directory string) {
	t.Helper()
	before := readFiles(t, directory)
	disk, err := Open(directory, Options{})
	if err == nil {
		_, err = disk.Load()
		require.NoError(t, disk.Close())
	}
	require.ErrorIs(t, err, ErrDamaged)
	require.Equal(t, before, readFiles(t, directory))
}

func TestOlderFilesCopiedOverADirectoryAreRefused(t *testing.T) {
	eachLog(t, func(t *testing.T, log Log) {
		for _, earlier := range []int{0, 2} {
			for _, later := range []int{1, 3} {
				directory := created(t, log)
				if earlier > 0 {
					commitBatches(t, directory, earlier)
				}
				old := readFiles(t, directory)
				commitBatches(t, directory, later)
				overwrite(t, directory, old)
				requireRefusedAndKept(t, directory)
			}
		}
	})
}

// TestACopyFromTheLastRunIsRefused: the replica has promised a view or logged an entry since the copy, and then stopped.
func TestACopyFromTheLastRunIsRefused(t *testing.T) {
	for log, batch := range map[Log]vr.Batch{
		LogWAL:  {HardState: &core.HardState{View: 2, LastNormalView: 2}, Sync: true},
		LogBolt: {Entries: chain(0, 1, 1, 1, 10), Sync: true},
	} {
		directory := created(t, log)
		disk, err := Open(directory, Options{})
		require.NoError(t, err)
		loaded(t, disk)
		require.NoError(t, disk.Write(vr.Batch{HardState: &core.HardState{View: 1, LastNormalView: 1}, Sync: true}))
		old := readFiles(t, directory)
		require.NoError(t, disk.Write(batch))
		require.NoError(t, disk.Close())
		overwrite(t, directory, old)
		requireRefusedAndKept(t, directory)
	}
}

// Releases up to 9fa2822 record no generation, so only the segment shows that replica.db is older.
func TestAnUnlistedSegmentThatWasAppendedToIsKept(t *testing.T) {
	directory := created(t, LogWAL)
	old := readFiles(t, directory)
	commitBatches(t, directory, 2)
	removeGenerations(t, directory)
	overwrite(t, directory, old)
	requireRefusedAndKept(t, directory)
}
