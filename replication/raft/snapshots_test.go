package raft

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ends returns follower logs with 4 committed entries and some uncommitted entries of term 2. Those at or below the
// snapshot's last index conflict with the snapshot.
func ends() map[string]struct {
	terms       []uint64
	index, term uint64
	wrong       bool
} {
	return map[string]struct {
		terms       []uint64
		index, term uint64
		wrong       bool
	}{
		"the entry is there":                         {[]uint64{1, 1, 1}, 4, 1, false},
		"the entry is there, and an end of its own":  {[]uint64{1, 1, 1, 2, 2, 2}, 4, 1, false},
		"another is there, and an end of its own":    {[]uint64{1, 1, 1, 2, 2, 2}, 5, 3, true},
		"another is there, and is the last":          {[]uint64{1, 1, 1, 2, 2, 2}, 7, 3, true},
		"none is there, and below are others":        {[]uint64{1, 1, 1, 2, 2, 2}, 9, 3, true},
		"none is there, and below are the leader's ": {[]uint64{1, 1, 1}, 9, 3, false},
	}
}

// TestDivergentFollowerContinuesAfterSnapshot checks that the follower accepts the next entries, both immediately and
// after a restart, and neither applies nor keeps its conflicting entries.
func TestDivergentFollowerContinuesAfterSnapshot(t *testing.T) {
	for name, end := range ends() {
		for _, restarts := range []bool{false, true} {
			testutil.RunVirtual(t, name, func(t *testing.T) {
				storage := left(t, end.terms...)
				replica, p, machine := follower(t, storage)
				require.True(t, p.install(end.index, end.term, "a", "b").GetAgree())
				if restarts {
					require.NoError(t, replica.Close())
					replica, p, machine = follower(t, storage)
				}
				require.True(t, p.extend(end.index, end.term, end.index+1).GetAgree(), "the previous entry is the snapshot's last")
				requireAligned(t, replica, end.index, end.wrong)
				require.True(t, p.extend(end.index, end.term, end.index+2, "c", "d").GetAgree())
				requireNotes(t, machine, "a", "b", "c", "d")
				require.True(t, p.extend(end.index+2, 3, end.index+3, "e").GetAgree())
				requireNotes(t, machine, "a", "b", "c", "d", "e")
				require.NoError(t, replica.Close())
				_, p, machine = follower(t, storage)
				require.True(t, p.extend(end.index+3, 3, end.index+4, "f").GetAgree())
				requireNotes(t, machine, "a", "b", "c", "d", "e", "f")
			})
		}
	}
}

func requireNotes(t *testing.T, machine *recordingMachine, want ...string) {
	t.Helper()
	testutil.Within(t, func() bool { return len(machine.all()) >= len(want) }, waitTimeout, waitTimeout/30000)
	require.Equal(t, want, machine.all())
}

// requireAligned checks that no entry up to the snapshot's last index conflicts with the leader's log.
func requireAligned(t *testing.T, r *Replica, index uint64, wrong bool) {
	t.Helper()
	for i := uint64(1); i <= index && wrong; i++ {
		require.ErrorIs(t, r.guard.GetLog(i, &hraft.Log{}), hraft.ErrLogNotFound, "entry %d", i)
	}
}

// TestOpenAlignsLogWithSnapshot checks that Open completes the work of a replica that crashed between installing a
// snapshot and aligning its log.
func TestOpenAlignsLogWithSnapshot(t *testing.T) {
	for name, end := range ends() {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			storage := left(t, end.terms...)
			storage.snapshots.newest = &hraft.SnapshotMeta{
				ID: snapshotID(end.index, end.term), Index: end.index, Term: end.term, Configuration: bootstrap(three()), ConfigurationIndex: 1,
				Version: hraft.SnapshotVersionMax,
			}
			w := &snapshotWriter{backend: storage.snapshots.backend, meta: *storage.snapshots.newest}
			w.Write(stateOf("a"))
			require.NoError(t, w.commit())
			replica, p, machine := follower(t, storage)
			requireAligned(t, replica, end.index, end.wrong)
			require.True(t, p.extend(end.index, end.term, end.index+1, "b").GetAgree())
			requireNotes(t, machine, "a", "b")
		})
	}
}

// TestAppendSkipsEntriesCoveredBySnapshot checks that such entries are skipped, and that a message that conflicts with
// the snapshot's last entry stops the replica.
func TestAppendSkipsEntriesCoveredBySnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, p, machine := follower(t, left(t, 1, 1, 2, 2))
		require.True(t, p.install(8, 3, "a").GetAgree())
		require.True(t, p.extend(5, 1, 6, "old").GetAgree())
		require.True(t, p.extend(0, 0, 6, "old", "old").GetAgree())
		require.True(t, p.extend(5, 1, 9, "old", "old", "old", "b").GetAgree())
		requireNotes(t, machine, "a", "b")
		p.ask(appendAfter(position{8, 2}, 3, "b"))
		synctest.Wait()
		require.ErrorIs(t, replica.Status().Failure, ErrReplaced)
	})
}

// TestExistingSnapshotIsNotFetched checks that the follower reports success without fetching the snapshot again.
func TestExistingSnapshotIsNotFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica, p, machine := follower(t, left(t, 1, 2))
		require.True(t, p.install(8, 3, "a").GetAgree())
		require.True(t, p.extend(8, 3, 9, "b").GetAgree())
		require.True(t, p.install(8, 3, "a").GetAgree())
		require.True(t, p.install(7, 3, "older").GetAgree())
		require.True(t, p.extend(9, 3, 10, "c").GetAgree())
		requireNotes(t, machine, "a", "b", "c")
		require.EqualValues(t, 1, replica.Status().Counters["checkpoint_fetches"])
		late := p.call(&pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_INSTALL_SNAPSHOT, Term: 1, Index: 7, Configuration: hraft.EncodeConfiguration(bootstrap(three()))})
		require.False(t, late.GetAgree(), "the sender's term is stale")
		require.EqualValues(t, 3, late.GetTerm())
	})
}

// TestAnOlderSnapshotIsNotRestored checks that the state never moves back. A leader that has missed a follower's
// responses may send a snapshot that is older than the follower's state. After restoring it, ReadStale would miss
// acknowledged operations.
func TestAnOlderSnapshotIsNotRestored(t *testing.T) {
	synctest.Test(t, testAnOlderSnapshotIsNotRestored)
}

func testAnOlderSnapshotIsNotRestored(t *testing.T) {
	replica, p, machine := follower(t, left(t))
	require.True(t, p.extend(1, 1, 4, "a", "b", "c").GetAgree())
	requireNotes(t, machine, "a", "b", "c")
	for index := uint64(3); index <= 4; index++ {
		require.True(t, p.install(index, 3, "older").GetAgree())
	}
	require.True(t, p.extend(4, 3, 5, "d").GetAgree())
	requireNotes(t, machine, "a", "b", "c", "d")
	require.Zero(t, replica.Status().Counters["checkpoint_fetches"])
}

// TestLocalSnapshotDoesNotReplaceLaterOne checks that a snapshot that is written while a later one is installed is
// discarded without an error.
func TestLocalSnapshotDoesNotReplaceLaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory, storage := created(t, DurabilitySync)
		g, err := newGuard(storage, 1000, &lostLog{}, &counters{}, func(err error) { t.Error(err) })
		require.NoError(t, err)
		s := storage.snapshots
		s.lostLog, s.fail, s.halted, s.align, s.markJoined = g.lostLog, g.fail, &g.halted,
			g.alignLog, storage.markJoined
		create := func(index, term uint64) hraft.SnapshotSink {
			made, err := s.Create(hraft.SnapshotVersionMax, index, term, bootstrap(three()), 1, nil)
			require.NoError(t, err)
			_, err = made.Write([]byte("state"))
			require.NoError(t, err)
			return made
		}
		slow, same, fast := create(5, 1), create(9, 2), create(9, 2)
		require.NoError(t, fast.Close())
		require.ErrorIs(t, slow.Close(), errSuperseded)
		require.ErrorIs(t, same.Close(), errSuperseded)
		files, err := filepath.Glob(filepath.Join(directory, snapshotPrefix+"*"))
		require.NoError(t, err)
		require.Equal(t, []string{filepath.Join(directory, snapshotPrefix+snapshotID(9, 2))}, files)
		require.EqualValues(t, 9, s.newestIndex())
		create(12, 2) // an incomplete snapshot is removed at the next Open
		require.NoError(t, storage.Close())
		storage = reopened(t, directory, DurabilitySync)
		require.EqualValues(t, 9, storage.snapshots.newestIndex())
		files, err = filepath.Glob(filepath.Join(directory, snapshotPrefix+"*"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		require.NoError(t, storage.Close())
	})
}

// TestLogIsKeptBackToPreviousSnapshot checks that this holds however much the log grows during a snapshot, and that
// another leader cannot truncate committed entries.
func TestLogIsKeptBackToPreviousSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := NewMemoryStorage()
		var failure error
		g, err := newGuard(storage, 1000, &lostLog{}, &counters{}, func(err error) { failure = err })
		require.NoError(t, err)
		require.NoError(t, g.StoreLogs(entries(1, 100, 1)))
		bounds := func() [2]uint64 { first, last := g.bounds(); return [2]uint64{first, last} }
		s := storage.snapshots
		s.newest = &hraft.SnapshotMeta{Index: 50, Term: 1}
		require.NoError(t, g.DeleteRange(1, 50))
		require.Equal(t, [2]uint64{1, 100}, bounds(), "it is the first snapshot")
		s.newest, s.previous = &hraft.SnapshotMeta{Index: 80, Term: 1}, 50
		require.NoError(t, g.DeleteRange(1, 80))
		require.Equal(t, [2]uint64{51, 100}, bounds())
		require.NoError(t, g.DeleteRange(1, 80), "again")
		require.NoError(t, g.DeleteRange(91, 100))
		require.Equal(t, [2]uint64{51, 90}, bounds())
		require.NoError(t, failure)
		require.ErrorIs(t, g.DeleteRange(80, 90), ErrReplaced)
		require.ErrorIs(t, failure, ErrReplaced)
		require.Equal(t, [2]uint64{51, 90}, bounds())
	})
}

// TestCommitIndexIsLimitedToMessage checks that a follower does not commit entries beyond the message, which may
// conflict with the leader's.
func TestCommitIndexIsLimitedToMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p, machine := follower(t, left(t, 1, 1, 2, 2))
		require.True(t, p.extend(3, 1, 5).GetAgree())
		require.True(t, p.extend(3, 1, 5, "a").GetAgree())
		requireNotes(t, machine, "its own", "its own", "a")
		made, err := command(peer{id: 1}, &pb.RaftMessage{Kind: pb.RaftKind_RAFT_KIND_APPEND_ENTRIES, Term: 3, Index: 7, IndexTerm: 2, Commit: 9, Entries: []*pb.RaftEntry{{Term: 3}}})
		require.NoError(t, err)
		require.EqualValues(t, 8, made.(*hraft.AppendEntriesRequest).LeaderCommitIndex)
	})
}
