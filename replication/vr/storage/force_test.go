package storage

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/force"
)

// After any crash or damage, Force leaves an intact and clean log in an unused view, whose last-normal view is that of
// its remaining entries. The storage records the forced start.
func TestForceStartsFromRemainingData(t *testing.T) { forEachLog(t, testForceStartsFromRemainingData) }

func testForceStartsFromRemainingData(t *testing.T, log Log) {
	at := time.Date(2026, 11, 25, 20, 0, 0, 0, time.UTC)
	for _, durability := range allDurabilities {
		for name, which := range map[string][2]bool{"crash": {}, "entry": {true, false}, "checkpoint": {false, true}} {
			t.Run(durability.String()+" "+name, func(t *testing.T) {
				directory, entries := damagedDirectory(t, log, durability, which[0], which[1])
				if name == "crash" {
					loaded(t, openedIn(t, directory, durability))
					directory = crashImage(t, directory) // no shutdown marker
				}
				before := readFiles(t, directory)
				e, err := Examine(directory)
				require.NoError(t, err)
				require.Equal(t, before, readFiles(t, directory), "it was only read")
				require.Equal(t, durability, e.Durability)
				remains := e.Remains
				require.Equal(t, name == "crash" && durability == DurabilitySync, remains.Whole)
				require.EqualValues(t, 50, remains.Known)
				require.Error(t, Force(directory, startPlan(t, directory, 3), at, "x"), "it has promised view 3")
				for view := remains.HardState.View + 1; view <= remains.HardState.View+2; view++ {
					mark := startPlan(t, directory, view)
					require.NoError(t, Force(directory, mark, at, "because"))
					require.Error(t, Force(directory, mark, at, "again"), "once is enough")
				}
				got := loaded(t, openedIn(t, directory, durability))
				require.True(t, got.Clean)
				require.Empty(t, got.Damage)
				require.Len(t, got.Forced, 2)
				require.Contains(t, got.Forced[0], "2026-11-25T20:00:00Z into view 4")
				require.Equal(t, core.ViewNumber(5), got.HardState.View)
				switch {
				case which[1]:
					require.Equal(t, core.HardState{View: 5}, got.HardState, "nothing is left, and it was never normal")
					require.Empty(t, got.Entries)
				case which[0]:
					end := remains.Op
					if log == LogBolt || durability != DurabilityMemory {
						require.EqualValues(t, 44, end)
					}
					require.Equal(t, core.HardState{View: 5, LastNormalView: 1, Commit: end}, got.HardState)
					require.Equal(t, entries[int(end)-len(got.Entries):end], append([]core.Entry{}, got.Entries...))
				case durability == DurabilitySync:
					require.Equal(t, core.HardState{View: 5, LastNormalView: 2, Commit: 45}, got.HardState)
					require.Equal(t, entries[50-len(got.Entries):], got.Entries)
				}
			})
		}
	}
}

// startPlan returns the plan that starts a directory with its current data in the given view.
func startPlan(t *testing.T, directory string, view core.ViewNumber) force.Mark {
	t.Helper()
	e, err := Examine(directory)
	require.NoError(t, err)
	r := e.Remains
	return force.Mark{Starts: true, HardState: core.HardState{View: view, LastNormalView: r.LogView(), Commit: min(r.HardState.Commit, r.Op)}}
}

// Forcing a witness to start empty discards its log and its positions in the log, and leaves it clean.
func TestForcedWitnessStartsEmpty(t *testing.T) { forEachLog(t, testForcedWitnessStartsEmpty) }

func testForcedWitnessStartsEmpty(t *testing.T, log Log) {
	for _, which := range [][2]bool{{}, {true, false}, {false, true}} {
		directory, _ := damagedDirectory(t, log, DurabilityAsync, which[0], which[1])
		mark := force.Mark{Starts: true, Nothing: true, HardState: core.HardState{View: 7}}
		require.NoError(t, Force(directory, mark, time.Now(), "because"))
		got := loaded(t, openedIn(t, directory, DurabilityAsync))
		require.True(t, got.Clean)
		require.Equal(t, core.HardState{View: 7}, got.HardState)
		require.Empty(t, got.Entries)
		require.Zero(t, got.Checkpoint)
		require.Empty(t, got.Damage)
		require.Contains(t, got.Forced[0], "with operation 0 of view 0")
	}
}

// A replica that will recover keeps its log and its damage, until the recovered log replaces them.
func TestForcedRecoveryLowersOnlyCommitNumber(t *testing.T) {
	forEachLog(t, testForcedRecoveryLowersOnlyCommitNumber)
}

func testForcedRecoveryLowersOnlyCommitNumber(t *testing.T, log Log) {
	directory, _ := damagedDirectory(t, log, DurabilitySync, true, false)
	e, err := Examine(directory)
	require.NoError(t, err)
	e.Remains.HardState.Commit = 43
	require.NoError(t, Force(directory, force.Mark{HardState: e.Remains.HardState}, time.Now(), "x"))
	got := loaded(t, opened(t, directory))
	require.Equal(t, core.HardState{View: 3, LastNormalView: 2, Commit: 43}, got.HardState)
	require.Len(t, got.Damage, 1)
	require.NoFileExists(t, filepath.Join(directory, forcedName))
}

// The attempt is recorded even if the log cannot be written.
func TestForceIsRecordedFirst(t *testing.T) {
	directory := created(t, LogDefault)
	disk := opened(t, directory)
	require.NoError(t, disk.Write(vr.Batch{HardState: &core.HardState{View: 1}, Sync: true}))
	mark := force.Mark{Starts: true, HardState: core.HardState{View: 9}}
	require.ErrorIs(t, Force(directory, mark, time.Now(), "x"), ErrInUse)
	require.NoError(t, disk.Close())
	require.NoError(t, os.Mkdir(filepath.Join(directory, forcedName+temporarySuffix), 0o700))
	require.Error(t, Force(directory, mark, time.Now(), "x"))
	require.Equal(t, core.ViewNumber(1), loaded(t, opened(t, directory)).HardState.View, "nothing changes without the record")
}

// After a crash, the last batch of a segment may be only in the page cache, and has its own commit-number. Force makes
// the examined entries durable, and a lowered commit-number stays lowered.
func TestForceMakesTheLogDurable(t *testing.T) {
	directory, path, entries, starts := halfRecordedLog(t)
	require.NoError(t, Force(directory, startPlan(t, directory, 1), time.Now(), "because"))
	changeFile(t, path, func(data []byte) []byte { return data[:min(starts[9], len(data))] }) // a power cut
	got := loaded(t, opened(t, directory))
	require.Empty(t, got.Damage)
	require.Equal(t, entries, got.Entries)

	directory, _, entries, _ = halfRecordedLog(t)
	require.NoError(t, Force(directory, force.Mark{HardState: core.HardState{Commit: 7}}, time.Now(), "x"))
	got = loaded(t, opened(t, directory))
	require.Equal(t, core.OpNumber(7), got.HardState.Commit)
	require.Equal(t, entries, got.Entries)
}
