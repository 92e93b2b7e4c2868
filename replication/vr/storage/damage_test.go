package storage

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// spoiledDirectory has a log that begins above operation 20 and ends at 50, and a checkpoint at 40; one of the two is
// damaged, or both.
func spoiledDirectory(t *testing.T, log Log, durability Durability, entry, checkpoint bool) (string, []core.Entry) {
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
		spoilSegment(t, directory, value)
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

// spoilSegment flips a bit of what is written somewhere in a segment.
func spoilSegment(t *testing.T, directory string, written []byte) {
	t.Helper()
	names, err := segmentNames(directory)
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
func TestDamageStaysUntilItIsReplaced(t *testing.T) { eachLog(t, testDamageStaysUntilItIsReplaced) }

func testDamageStaysUntilItIsReplaced(t *testing.T, log Log) {
	for _, durability := range allDurabilities {
		for name, which := range map[string][2]bool{"entry": {true, false}, "checkpoint": {false, true}, "both": {true, true}} {
			t.Run(durability.String()+" "+name, func(t *testing.T) {
				directory, entries := spoiledDirectory(t, log, durability, which[0], which[1])
				found := readFiles(t, directory)
				count := 1
				if which[0] && which[1] {
					count = 2
				}
				for range 2 {
					disk := openedIn(t, directory, durability)
					got := loaded(t, disk)
					require.Len(t, got.Damage, count)
					require.True(t, got.Clean, "the mark is still there")
					require.Equal(t, core.HardState{View: 3, LastNormalView: 2, Commit: 45}, got.HardState)
					if which[1] {
						require.Zero(t, got.Checkpoint)
						require.Empty(t, got.Entries)
					} else {
						// In segments more are kept below, and a batch is damaged as a whole: in memory all of it is one.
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
					fetched = core.CheckpointMeta{Op: 30, View: 1, Hash: entries[29].Hash} // that of a peer, which is older
				}
				writeCheckpoint(t, disk, fetched, []byte("fetched"))
				require.Len(t, loaded(t, openedIn(t, image(t, directory), durability)).Damage, count, "a crash now begins again")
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

// TestReplaceNeedsItsCheckpoint: a log does not begin above what no checkpoint has.
func TestReplaceNeedsItsCheckpoint(t *testing.T) {
	for _, storage := range []vr.Storage{opened(t, created(t, LogBolt)), opened(t, created(t, LogWAL)), NewMemory()} {
		loaded(t, storage)
		require.ErrorIs(t, storage.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 3}, Sync: true}), ErrGap)
		require.NoError(t, storage.Write(vr.Batch{Replace: &core.CheckpointMeta{}, Sync: true}))
	}
}

// replica.db goes bad while it is open: pages say that they are others, or the file is cut short, so that reading it is a
// signal. The write that meets it fails as damage, which stops the replica; the process and its other replicas go on.
func TestADatabaseThatGoesBadWhileItIsOpen(t *testing.T) {
	eachLog(t, func(t *testing.T, log Log) {
		for name, spoil := range map[string]func(t *testing.T, path string){"pages": spoilPages, "cut short": cutShort} {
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

// spoilPages changes one bit of the number that each page of a tree has for its own.
func spoilPages(t *testing.T, path string) {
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

func cutShort(t *testing.T, path string) {
	require.NoError(t, os.Truncate(path, int64(2*os.Getpagesize())))
}

// A replica whose log is gone or damaged comes back under its own id. The advice names the command, and no other way.
func TestAdviceForAReplicaThatLostItsLog(t *testing.T) {
	_, gone := Open(t.TempDir(), Options{})
	require.ErrorIs(t, gone, ErrNotFormatted)
	require.ErrorContains(t, gone, "for the first start of a new replica storage.Create makes one")
	directory := t.TempDir()
	require.NoError(t, Create(directory))
	cutShort(t, filepath.Join(directory, databaseName))
	_, bad := Open(directory, Options{})
	require.ErrorIs(t, bad, ErrDamaged)
	for _, err := range []error{gone, bad} {
		require.ErrorContains(t, err, "under its own id from a new directory: viewline init --join GROUP --replica ID")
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
