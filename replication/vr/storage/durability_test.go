package storage

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var allDurabilities = []Durability{DurabilitySync, DurabilityAsync, DurabilityMemory}

func openedIn(t *testing.T, directory string, durability Durability) vr.Storage {
	t.Helper()
	storage, err := Open(directory, Options{Durability: durability, segments: smallSegments()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, storage.Close()) })
	return storage
}

// loadAfterCrash loads a copy of the directory, as kill -9 would leave it now.
func loadAfterCrash(t *testing.T, directory string, durability Durability) vr.Loaded {
	t.Helper()
	return loaded(t, openedIn(t, crashImage(t, directory), durability))
}

// The test takes a log through each status, and checks after each step what a crash would leave.
func TestShutdownMarker(t *testing.T) { forEachLog(t, testShutdownMarker) }

func testShutdownMarker(t *testing.T, log Log) {
	for _, durability := range allDurabilities {
		t.Run(durability.String(), func(t *testing.T) {
			directory := created(t, log)
			check := func(when string, fresh, clean bool) {
				t.Helper()
				got := loadAfterCrash(t, directory, durability)
				require.Equal(t, fresh, got.Fresh, when)
				require.Equal(t, clean, got.Clean, when)
			}
			sync := durability == DurabilitySync
			check("created", true, true)
			storage := openedIn(t, directory, durability)
			first := loaded(t, storage)
			require.True(t, first.Fresh && first.Clean)
			check("loaded, nothing written", true, true)
			require.NoError(t, storage.MarkClean())
			check("nothing written, clean end", true, true)

			state := core.HardState{View: 1, LastNormalView: 1}
			require.NoError(t, storage.Write(vr.Batch{HardState: &state}))
			check("a promise", false, sync)
			entries := chain(0, 1, 9, 1, 100)
			require.NoError(t, storage.Write(vr.Batch{Entries: entries[:5]}))
			check("entries", false, sync)
			require.NoError(t, storage.MarkClean())
			check("marked", false, true)
			require.Len(t, loadAfterCrash(t, directory, durability).Entries, 5)

			require.NoError(t, storage.Write(vr.Batch{Entries: entries[5:]}))
			check("written after the mark", false, sync)
			require.NoError(t, storage.MarkClean())
			require.NoError(t, storage.Close())
			check("clean end", false, true)

			storage = openedIn(t, directory, durability)
			got := loaded(t, storage)
			require.True(t, got.Clean)
			require.Equal(t, entries, got.Entries)
			check("loaded: the shutdown marker is cleared", false, sync)
			require.NoError(t, storage.Close())
			check("an end without the mark", false, sync)
		})
	}
}

// The view-number and last-normal view are on disk when Write returns.
func TestPromisesAreDurableInEveryDurability(t *testing.T) {
	forEachLog(t, testPromisesAreDurableInEveryDurability)
}

func testPromisesAreDurableInEveryDurability(t *testing.T, log Log) {
	for _, durability := range allDurabilities {
		t.Run(durability.String(), func(t *testing.T) {
			directory := created(t, log)
			storage := openedIn(t, directory, durability)
			loaded(t, storage)
			var hash core.Hash
			for view := core.ViewNumber(1); view < 9; view++ {
				entries := chain(hash, core.OpNumber(view), core.OpNumber(view), view, 100)
				hash = entries[0].Hash
				require.NoError(t, storage.Write(vr.Batch{Entries: entries, HardState: &core.HardState{View: view, LastNormalView: view - 1, Commit: core.OpNumber(view)}}))
				require.Equal(t, view, loadAfterCrash(t, directory, durability).HardState.View)
				require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: view, LastNormalView: view, Commit: core.OpNumber(view)}}))
				got := loadAfterCrash(t, directory, durability)
				require.Equal(t, view, got.HardState.LastNormalView)
				if durability != DurabilityMemory {
					require.Len(t, got.Entries, int(view), "writes before a promise are durable with it")
				}
			}
		})
	}
}

// A clean shutdown writes everything, including a checkpoint and a log that starts after an older checkpoint. A crash
// leaves the state of the last clean shutdown, with the newest promises.
func TestMemoryModeIsWrittenAtShutdown(t *testing.T) {
	forEachLog(t, testMemoryModeIsWrittenAtShutdown)
}

func testMemoryModeIsWrittenAtShutdown(t *testing.T, log Log) {
	directory := created(t, log)
	storage := openedIn(t, directory, DurabilityMemory)
	require.ErrorIs(t, storage.Write(vr.Batch{Sync: true}), errNotLoaded)
	loaded(t, storage)
	entries := chain(0, 1, 60, 1, 700)
	require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 1, LastNormalView: 1, Commit: 40}, Entries: entries[:50], Sync: true}))
	meta := core.CheckpointMeta{Op: 40, View: 1, Hash: entries[39].Hash}
	writeCheckpoint(t, storage, meta, randomBytes(3*chunkBytesMax))
	require.NoError(t, storage.Write(vr.Batch{TruncateBelow: 31}))
	lost := loadAfterCrash(t, directory, DurabilityMemory)
	require.Equal(t, vr.Loaded{HardState: core.HardState{View: 1, LastNormalView: 1}, Entries: []core.Entry{}}, withoutFlags(lost))
	require.NoError(t, storage.MarkClean())
	require.NoError(t, storage.Close())

	for _, durability := range allDurabilities {
		directory := crashImage(t, directory)
		storage := openedIn(t, directory, durability)
		got := loaded(t, storage)
		require.Equal(t, vr.Loaded{
			HardState: core.HardState{View: 1, LastNormalView: 1, Commit: 40}, Checkpoint: meta, Entries: entries[30:50], Clean: true,
		}, got)
		_, state := readCheckpoint(t, storage)
		require.Equal(t, randomBytes(3*chunkBytesMax), state)
		require.NoError(t, storage.Write(vr.Batch{Entries: entries[50:], HardState: &core.HardState{View: 2, LastNormalView: 1, Commit: 55}, Sync: true}))
		later := core.CheckpointMeta{Op: 55, View: 1, Hash: entries[54].Hash}
		writeCheckpoint(t, storage, later, []byte("later"))
		got = loadAfterCrash(t, directory, durability)
		require.Equal(t, core.ViewNumber(2), got.HardState.View)
		if durability == DurabilityMemory {
			require.Equal(t, meta, got.Checkpoint)
			require.Equal(t, entries[30:50], got.Entries)
			require.Equal(t, core.OpNumber(40), got.HardState.Commit, "the commit-number belongs to the stored log")
		} else {
			require.Equal(t, later, got.Checkpoint)
			require.Equal(t, entries[30:], got.Entries)
		}
	}
}

// The test changes from each mode to each other, after a clean shutdown and after a crash. A log that may have lost
// entries is never reported as complete.
func TestChangeOfDurability(t *testing.T) { forEachLog(t, testChangeOfDurability) }

func testChangeOfDurability(t *testing.T, log Log) {
	refused := 0
	for _, from := range allDurabilities {
		for _, to := range allDurabilities {
			for _, clean := range []bool{true, false} {
				directory := created(t, log)
				storage := openedIn(t, directory, from)
				loaded(t, storage)
				require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 3}, Entries: chain(0, 1, 4, 1, 10), Sync: true}))
				if clean {
					require.NoError(t, storage.MarkClean())
				}
				require.NoError(t, storage.Close())
				before := crashImage(t, directory)
				if to == DurabilitySync && from != DurabilitySync && !clean {
					_, err := Open(directory, Options{})
					var refusal *DurabilityError
					require.ErrorAs(t, err, &refusal)
					require.ErrorIs(t, err, ErrDurability)
					require.Equal(t, &DurabilityError{File: filepath.Join(directory, databaseName), Found: from, Want: to}, refusal)
					require.ErrorContains(t, err, "start the replica with "+from.String())
					requireSameFiles(t, before, directory)
					refused++
					continue
				}
				storage = openedIn(t, directory, to)
				got := loaded(t, storage)
				require.Equal(t, clean || from == DurabilitySync, got.Clean, "%v to %v", from, to)
				require.Equal(t, core.ViewNumber(3), got.HardState.View)
				if clean || from != DurabilityMemory {
					require.Len(t, got.Entries, 4)
				}
				require.Equal(t, to == DurabilitySync, loadAfterCrash(t, directory, to).Clean, "Load records the new mode")
			}
		}
	}
	require.Equal(t, 2, refused)
	_, err := Open(created(t, log), Options{Durability: durabilityCount})
	require.ErrorContains(t, err, "durability 3")
}

func requireSameFiles(t *testing.T, want, got string) {
	t.Helper()
	require.Equal(t, readFiles(t, want), readFiles(t, got))
}

func TestInvalidShutdownMarkerIsDamage(t *testing.T) {
	forEachLog(t, testInvalidShutdownMarkerIsDamage)
}

func testInvalidShutdownMarkerIsDamage(t *testing.T, log Log) {
	for name, test := range map[string]struct {
		key   string
		value []byte
	}{
		"fresh, with a log":  {keyMarker, encodeMarker(shutdownMarker{})},
		"unknown durability": {keyMarker, encodeMarker(shutdownMarker{durability: durabilityCount, status: statusRunning})},
		"unknown status":     {keyMarker, encodeMarker(shutdownMarker{status: statusCount})},
		"torn":               {keyMarker, encodeMarker(shutdownMarker{status: statusRunning})[:7]},
		"gone":               {keyMarker, nil},
	} {
		t.Run(name, func(t *testing.T) {
			directory := created(t, log)
			storage := opened(t, directory)
			require.NoError(t, storage.Write(vr.Batch{Entries: chain(0, 1, 4, 1, 10), Sync: true}))
			require.NoError(t, storage.Close())
			rewrite(t, directory, bucketState, test.key, test.value)
			_, err := Open(directory, Options{})
			require.ErrorIs(t, err, ErrDamaged)
		})
	}
}
