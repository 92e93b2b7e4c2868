package raft

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/filestore"
)

func TestFailedReadOfASnapshotIsNoDamage(t *testing.T) {
	fs := filestore.NewMemory()
	require.NoError(t, mustOpenRig(t, fs).write(5, "a", "b"))
	for at, reached := 1, true; reached; at++ {
		count := 0
		_, err := openRig(filestore.Faulty{FS: fs, Before: func(op, _ string) error {
			if count++; count >= at && (op == "read" || op == "open") {
				return syscall.EIO
			}
			return nil
		}}, "")
		require.NotErrorIs(t, err, ErrDamaged, "operation %d", at)
		require.True(t, err == nil || fsutil.IsIOError(err), "operation %d: %v", at, err)
		reached = count >= at
	}
}

// A truncated file causes the same memory fault as a failed read, and the next start tells them apart.
func TestMemoryFaultOfTheDatabaseIsAnIOError(t *testing.T) {
	directory := newWALDirectory(t)
	storage := startedWAL(t, directory, nil, nil)
	require.NoError(t, os.Truncate(filepath.Join(directory, databaseName), int64(2*os.Getpagesize())))
	err := catchPanic(func() error {
		_, err := storage.stable.Get([]byte(keySegments))
		return err
	})
	require.True(t, fsutil.IsIOError(err), "%v", err)
	storage.wal.database.Fail(err)
	require.NoError(t, storage.Close())
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)
}

// unwritableStable fails every write of a number.
type unwritableStable struct{ hraft.StableStore }

func (unwritableStable) SetUint64([]byte, uint64) error { return syscall.EIO }

func TestNothingIsWrittenAfterAFailedTransaction(t *testing.T) {
	storage := startedWAL(t, newWALDirectory(t), nil, nil)
	storage.wal.database.StableStore = unwritableStable{storage.bolt}
	require.Error(t, storage.stable.SetUint64([]byte(keyCurrentTerm), 2))
	require.ErrorIs(t, storage.stable.Set([]byte(keyLastCandidate), nil), syscall.EIO)
	require.ErrorIs(t, storage.logs.StoreLogs(commands(1, 1, 1, 1)), syscall.EIO)
	require.NoError(t, storage.Close())
}

// repairScenarios return an error if a replica goes wrong.
func repairScenarios() map[omit.Rule]func(*testing.T, omit.Set) error {
	return map[omit.Rule]func(*testing.T, omit.Set) error{
		"raft.RuleSnapshotTerm": func(t *testing.T, omitted omit.Set) error {
			storage := left(t, 2)
			omitted.Apply(storage)
			w := &snapshotWriter{backend: storage.snapshots.backend, meta: hraft.SnapshotMeta{
				ID: snapshotID(9, 7), Index: 9, Term: 7, Configuration: bootstrap(three()), ConfigurationIndex: 1,
			}}
			_, err := w.Write(stateOf("a"))
			require.NoError(t, errors.Join(err, w.commit(), storage.snapshots.load()))
			if replica, _, _ := follower(t, storage); replica.Status().View < 7 {
				return errors.New("it would follow a leader that lacks the snapshot's entries")
			}
			return nil
		},
		"raft.RuleLearnMatching": func(t *testing.T, omitted omit.Set) error {
			storage := left(t, 2, 2, 2)
			omitted.Apply(storage)
			replica, _, _ := follower(t, storage)
			replica.learnCommit(3, 3)
			time.Sleep(time.Millisecond)
			if replica.Status().Commit > 0 {
				return errors.New("it has committed another term's entry")
			}
			replica.learnCommit(3, 2)
			time.Sleep(time.Millisecond)
			require.EqualValues(t, 3, replica.Status().Commit)
			replica.learnCommit(9, 2)
			time.Sleep(time.Millisecond)
			require.EqualValues(t, 4, replica.Status().Commit, "its log ends within the term")
			return nil
		},
	}
}

func TestRepairKeepsTheRulesOfRaft(t *testing.T) {
	for rule, scenario := range repairScenarios() {
		synctest.Test(t, func(t *testing.T) { require.NoError(t, scenario(t, ""), "rule %s", rule) })
	}
}

func TestEachRuleOfARepairIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for rule, scenario := range repairScenarios() {
		synctest.Test(t, func(t *testing.T) { require.Error(t, scenario(t, omit.Of(rule)), "rule %s", rule) })
	}
}

func TestFilesOfAMissingSnapshotAreKept(t *testing.T) {
	directory := newWALDirectory(t)
	storage := startedWAL(t, directory, nil, nil)
	require.NoError(t, errors.Join(storage.logs.StoreLogs(commands(5, 6, 1, 1)), storage.setState(stateRunning)))
	require.NoError(t, storage.Close())
	table := filepath.Join(directory, filestore.FileName([32]byte{1}))
	require.NoError(t, os.WriteFile(table, nil, 0o600))
	storage, err := OpenStorage(directory, DurabilitySync)
	require.NoError(t, err)
	require.NoError(t, storage.Close())
	require.FileExists(t, table)
}

func TestTermEndsOfBothLogs(t *testing.T) {
	for _, create := range []func(string) error{CreateWAL, func(d string) error { return Create(d, DurabilitySync) }} {
		directory := t.TempDir()
		require.NoError(t, create(directory))
		storage, err := OpenStorage(directory, DurabilitySync)
		require.NoError(t, err)
		if storage.wal != nil {
			require.NoError(t, storage.wal.start(nil))
		}
		for i, term := range []uint64{1, 2, 2, 2, 4, 5, 5} {
			entry := &hraft.Log{Index: uint64(i + 1), Term: term, Type: hraft.LogNoop}
			if storage.checksummed {
				entry = addChecksum(entry)
			}
			require.NoError(t, storage.logs.StoreLog(entry))
		}
		require.NoError(t, storage.Close())
		storage, err = OpenStorage(directory, DurabilitySync)
		require.NoError(t, err)
		require.Equal(t, []repair.Position{{Op: 4, Term: 2}, {Op: 5, Term: 4}, {Op: 7, Term: 5}}, storage.termEnds(1, 7))
		require.NoError(t, storage.Close())
	}
}
