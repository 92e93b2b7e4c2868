package raft

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func openedUnsynced(t *testing.T, directory string) *Storage {
	storage, err := OpenUnsynced(directory, DurabilitySync)
	require.NoError(t, err)
	return storage
}

// startedLearner returns the guard of a learner that has just started in a directory.
func startedLearner(t *testing.T, directory string) *guard {
	storage := openedUnsynced(t, directory)
	t.Cleanup(func() { _ = storage.Close() })
	_, err := storage.begin(Options{Joining: true})
	require.NoError(t, err)
	g, err := newGuard(storage, 0, &lostLog{}, &counters{}, func(error) {})
	require.NoError(t, err)
	s := storage.snapshots
	s.lostLog, s.fail, s.halted, s.align, s.markJoined = g.lostLog, g.fail, &g.halted, g.alignLog, storage.markJoined
	return g
}

func TestLearnerRestartsAfterItsFirstWrite(t *testing.T) {
	storeEntry := func(_ *testing.T, g *guard) error { return g.StoreLogs(entries(1, 1, 1)) }
	storeSnapshot := func(t *testing.T, g *guard) error {
		made, err := g.stores.snapshots.Create(hraft.SnapshotVersionMax, 5, 2, bootstrap(three()), 1, nil)
		require.NoError(t, err)
		_, err = made.Write([]byte("state"))
		require.NoError(t, err)
		return made.Close()
	}
	for name, test := range map[string]struct {
		store   func(*testing.T, *guard) error
		blocked string // the file that cannot be written; empty: the log
		want    storageState
	}{
		"entry fails":                 {storeEntry, "", stateJoining},
		"snapshot fails":              {storeSnapshot, snapshotPrefix + snapshotID(5, 2), stateJoining},
		"marker fails after entry":    {storeEntry, markerName + temporarySuffix, stateRunning},
		"marker fails after snapshot": {storeSnapshot, markerName + temporarySuffix, stateRunning},
	} {
		t.Run(name, func(t *testing.T) {
			directory := newWALDirectory(t)
			g := startedLearner(t, directory)
			if test.blocked == "" {
				stallable(g.stores).set(syscall.ENOSPC, nil)
				require.Error(t, test.store(t, g))
			} else {
				require.NoError(t, os.MkdirAll(filepath.Join(directory, test.blocked, "obstacle"), 0o700))
				require.Error(t, test.store(t, g))
				require.NoError(t, os.RemoveAll(filepath.Join(directory, test.blocked)))
			}
			require.Equal(t, test.want, startedLearner(t, copyOf(t, directory)).stores.marker.state)
		})
	}
}

// A follower applies committed entries that it has only queued, so its snapshot can be ahead of its durable log.
func TestRestartWithSnapshotAheadOfLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory := newWALDirectory(t)
		storage := openedUnsynced(t, directory)
		logs := stallable(storage)
		replica, leader, _ := follower(t, storage)
		defer logs.stall()()
		request := appendOf(1, 1)
		request.Commit = 2
		leader.ask(request)
		synctest.Wait()
		assert.NoError(t, replica.Checkpoint(t.Context()))

		storage = openedUnsynced(t, copyOf(t, directory))
		require.Greater(t, storage.snapshots.newestIndex(), storage.wal.last.Load())
		_, leader, machine := follower(t, storage)
		require.True(t, leader.extend(1, 1, 3, "a", "b").GetAgree())
		requireNotes(t, machine, "a", "b")
	})
}
