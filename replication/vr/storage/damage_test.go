package storage

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// damagedDirectory returns a directory with a log of operations 21 to 50 and a checkpoint at 40, of which one or both
// are damaged.
func damagedDirectory(t *testing.T, log Log, durability Durability, entry, checkpoint bool) (string, []core.Entry) {
	t.Helper()
	directory := created(t, log)
	disk := openedIn(t, directory, durability)
	loaded(t, disk)
	entries := chain(0, 1, 50, 1, 3000)
	state := core.HardState{View: 3, LastNormalView: 2, Commit: 45}
	if log == LogBolt {
		require.NoError(t, disk.Write(vr.Batch{Entries: entries, HardState: &state, Sync: true}))
	} else {
		require.NoError(t, disk.Write(vr.Batch{HardState: &state, Sync: true}))
		writeInParts(t, disk, entries)
	}
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 40, View: 1, Hash: entries[39].Hash}, []byte("forty"))
	require.NoError(t, disk.Write(vr.Batch{TruncateBelow: 21, Sync: true}))
	require.NoError(t, disk.MarkClean())
	require.NoError(t, disk.Close())
	if value := appendEntry(nil, &entries[44]); entry && log == LogWAL {
		corruptSegment(t, directory, value)
	} else if entry {
		value[60] ^= 1
		rewrite(t, directory, bucketLog, string(runKey(45)), value)
	}
	if checkpoint {
		path := filepath.Join(directory, checkpointName(40))
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		data[50] ^= 1
		require.NoError(t, os.WriteFile(path, data, 0o600))
	}
	return directory, entries
}

// corruptSegment finds the given bytes in a segment, and flips one of their bits.
func corruptSegment(t *testing.T, directory string, written []byte) {
	t.Helper()
	names, err := wal.SegmentNames(directory)
	require.NoError(t, err)
	spoiled := 0
	for _, name := range names {
		changeFile(t, filepath.Join(directory, name), func(data []byte) []byte {
			if at := bytes.Index(data, written); at >= 0 {
				data[at+60] ^= 1
				spoiled++
			}
			return data
		})
	}
	require.Equal(t, 1, spoiled)
}

// TestDamageStaysUntilItIsReplaced: a start that fails changes nothing, a fetched checkpoint is kept in addition to
// the damaged data, and replacing the log removes the damage; with every durability.
func TestDamageStaysUntilItIsReplaced(t *testing.T) { forEachLog(t, testDamageStaysUntilItIsReplaced) }

func testDamageStaysUntilItIsReplaced(t *testing.T, log Log) {
	for _, durability := range allDurabilities {
		for name, which := range map[string][2]bool{"entry": {true, false}, "checkpoint": {false, true}, "both": {true, true}} {
			t.Run(durability.String()+" "+name, func(t *testing.T) {
				directory, entries := damagedDirectory(t, log, durability, which[0], which[1])
				found := readFiles(t, directory)
				count := 1
				if which[0] && which[1] {
					count = 2
				}
				for range 2 {
					disk := openedIn(t, directory, durability)
					got := loaded(t, disk)
					require.Len(t, got.Damage, count)
					require.True(t, got.Clean, "the shutdown marker is unchanged")
					require.Equal(t, core.HardState{View: 3, LastNormalView: 2, Commit: 45}, got.HardState)
					if which[1] {
						require.Zero(t, got.Checkpoint)
						require.Empty(t, got.Entries)
					} else {
						// Segments retain more old entries, and damage affects a whole batch. DurabilityMemory writes
						// the log as one batch.
						if log == LogBolt || durability != DurabilityMemory {
							require.GreaterOrEqual(t, len(got.Entries), 24)
						}
						require.Equal(t, entries[44-len(got.Entries):44], append([]core.Entry{}, got.Entries...))
					}
					require.NoError(t, disk.Close())
					require.Equal(t, found, readFiles(t, directory))
				}
				disk := openedIn(t, directory, durability)
				loaded(t, disk)
				fetched := core.CheckpointMeta{Op: 42, View: 1, Hash: entries[41].Hash}
				if which[1] {
					fetched = core.CheckpointMeta{Op: 30, View: 1, Hash: entries[29].Hash} // a peer's older checkpoint
				}
				writeCheckpoint(t, disk, fetched, []byte("fetched"))
				require.Len(t, loaded(t, openedIn(t, crashImage(t, directory), durability)).Damage, count, "a crash now restarts the repair")
				require.NoError(t, disk.Write(vr.Batch{
					Replace: &fetched, Entries: entries[fetched.Op:], HardState: &core.HardState{View: 4, LastNormalView: 4}, Sync: true,
				}))
				require.NoError(t, disk.MarkClean())
				require.NoError(t, disk.Close())
				disk = openedIn(t, directory, durability)
				got := loaded(t, disk)
				require.Empty(t, got.Damage)
				require.Equal(t, fetched, got.Checkpoint)
				require.Equal(t, entries[fetched.Op:], got.Entries)
				names, err := checkpointNames(directory)
				require.NoError(t, err)
				require.Equal(t, []string{checkpointName(fetched.Op)}, names)
				_, state := readCheckpoint(t, disk)
				require.Equal(t, "fetched", string(state))
			})
		}
	}
}

// A replacement log must not start after the newest checkpoint.
func TestReplaceNeedsItsCheckpoint(t *testing.T) {
	for _, storage := range []vr.Storage{opened(t, created(t, LogBolt)), opened(t, created(t, LogWAL)), NewMemory()} {
		loaded(t, storage)
		require.ErrorIs(t, storage.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 3}, Sync: true}), ErrGap)
		require.NoError(t, storage.Write(vr.Batch{Replace: &core.CheckpointMeta{}, Sync: true}))
	}
}

// replica.db is damaged while it is open: pages get wrong ids, or the file is truncated, so that reading it faults. The
// next write fails with ErrDamaged, which stops the replica but not the process.
func TestDamageWhileOpen(t *testing.T) {
	forEachLog(t, func(t *testing.T, log Log) {
		for name, spoil := range map[string]func(t *testing.T, path string){"pages": corruptPageIDs, "cut short": truncateDatabase} {
			t.Run(name, func(t *testing.T) {
				directory := t.TempDir()
				require.NoError(t, CreateLog(directory, log))
				disk, err := openDisk(directory, Options{})
				require.NoError(t, err)
				loaded(t, disk)
				require.NoError(t, disk.Write(vr.Batch{Entries: chain(0, 1, 12, 1, 2700), Sync: true}))
				spoil(t, filepath.Join(directory, databaseName))
				err = disk.Write(vr.Batch{HardState: &core.HardState{View: 2}, Truncate: true, TruncateAbove: 3, Sync: true})
				require.ErrorIs(t, err, vr.ErrDamaged)
				require.ErrorIs(t, disk.Write(vr.Batch{Sync: true}), ErrFailed)
				require.NoError(t, disk.Close())
				_, err = openDisk(directory, Options{})
				require.ErrorIs(t, err, vr.ErrDamaged)
			})
		}
	})
}

// corruptPageIDs flips one bit in the id of each page of the tree.
func corruptPageIDs(t *testing.T, path string) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	page := os.Getpagesize()
	for n := 2; n < len(data)/page; n++ {
		if binary.NativeEndian.Uint64(data[n*page:]) == uint64(n) {
			_, err = file.WriteAt([]byte{data[n*page] ^ 0x40}, int64(n*page))
			require.NoError(t, err)
		}
	}
	require.NoError(t, file.Close())
}

func truncateDatabase(t *testing.T, path string) {
	require.NoError(t, os.Truncate(path, int64(2*os.Getpagesize())))
}

// A replica whose log is missing or damaged rejoins with the same id. The error names that command and no alternative.
func TestAdviceForAReplicaThatLostItsLog(t *testing.T) {
	_, gone := Open(t.TempDir(), Options{})
	require.ErrorIs(t, gone, ErrNotFormatted)
	require.ErrorContains(t, gone, "for a new replica, call storage.Create")
	directory := t.TempDir()
	require.NoError(t, Create(directory))
	truncateDatabase(t, filepath.Join(directory, databaseName))
	_, bad := Open(directory, Options{})
	require.ErrorIs(t, bad, ErrDamaged)
	for _, err := range []error{gone, bad} {
		require.ErrorContains(t, err, "with the same id from a new directory: viewline init --join GROUP --replica ID")
		require.NotContains(t, err.Error(), "new id")
	}
}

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
	forEachLog(t, func(t *testing.T, log Log) {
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
