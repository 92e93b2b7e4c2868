package raft

import (
	"errors"
	"sync"
	"testing"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestVoteIsWrittenAtomically checks that a vote's term and candidate are stored in one write.
func TestVoteIsWrittenAtomically(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	open := func() *guard {
		g, err := newGuard(storage, 1000, &lostLog{}, &counters{}, func(error) {})
		require.NoError(t, err)
		return g
	}
	voted := func(term uint64, candidate string) {
		t.Helper()
		g := open()
		of, err := g.GetUint64([]byte(keyLastVoteTerm))
		require.NoError(t, err)
		whom, err := g.Get([]byte(keyLastCandidate))
		require.NoError(t, err)
		require.Equal(t, term, of)
		require.Equal(t, candidate, string(whom))
	}
	g := open()
	_, err := g.GetUint64([]byte(keyLastVoteTerm))
	require.EqualError(t, err, "not found", "the library matches this text")
	_, err = g.Get([]byte(keyLastCandidate))
	require.EqualError(t, err, "not found")
	before := storage.Syncs()
	require.NoError(t, g.SetUint64([]byte(keyLastVoteTerm), 5))
	require.NoError(t, g.Set([]byte(keyLastCandidate), []byte("3.1")))
	require.Equal(t, before+2, storage.Syncs(), "one transaction of bbolt")
	require.NoError(t, g.SetUint64([]byte(keyCurrentTerm), 6))
	require.NoError(t, g.SetUint64([]byte(keyLastVoteTerm), 6)) // crash before the candidate is stored
	require.NoError(t, storage.Close())
	storage = reopened(t, directory, DurabilitySync)
	voted(5, "3.1")
	broken := errors.New("the disk is gone")
	stable := storage.stable
	storage.stable = &failingStable{StableStore: stable, fail: broken}
	g = open()
	require.NoError(t, g.SetUint64([]byte(keyLastVoteTerm), 6))
	require.ErrorIs(t, g.Set([]byte(keyLastCandidate), []byte("1")), broken, "the library gives no vote")
	storage.stable = stable
	voted(5, "3.1")
	require.NoError(t, stable.Set([]byte(keyLastCandidate), []byte("1")))
	_, err = open().Get([]byte(keyLastCandidate))
	require.ErrorIs(t, err, ErrDamaged)
	require.NoError(t, storage.Close())
}

// deletionLog records the ranges that are deleted.
type deletionLog struct {
	hraft.LogStore
	ranges [][2]uint64
}

func (d *deletionLog) DeleteRange(from, to uint64) error {
	d.ranges = append(d.ranges, [2]uint64{from, to})
	return d.LogStore.DeleteRange(from, to)
}

// TestPrefixIsTruncatedInSteps checks that appends need not wait for a long truncation. A suffix is removed atomically.
func TestPrefixIsTruncatedInSteps(t *testing.T) {
	const step = truncateEntriesMax
	storage := NewMemoryStorage()
	logs := &deletionLog{LogStore: storage.logs}
	storage.logs = logs
	storage.snapshots.newest, storage.snapshots.previous = &hraft.SnapshotMeta{Index: 2*step + 9}, 2*step+1
	g, err := newGuard(storage, 0, &lostLog{}, &counters{}, func(error) {})
	require.NoError(t, err)
	require.NoError(t, g.StoreLogs(entries(1, 4*step, 0)))
	require.NoError(t, g.DeleteRange(1, 2*step+9))
	require.NoError(t, g.DeleteRange(2*step+10, 4*step))
	require.Equal(t, [][2]uint64{{1, step}, {step + 1, 2 * step}, {2*step + 1, 2*step + 1}, {2*step + 10, 4 * step}}, logs.ranges)
}

// interruptedLogs calls a function before each read.
type interruptedLogs struct {
	hraft.LogStore
	beforeRead func()
}

func (l interruptedLogs) GetLog(index uint64, log *hraft.Log) error {
	l.beforeRead()
	return l.LogStore.GetLog(index, log)
}

// A deposed leader may still be reading an entry for a follower while the next leader replaces it.
func TestEntryReplacedDuringReadIsNotDamage(t *testing.T) {
	storage := left(t, 2)
	g, err := newGuard(storage, 0, &lostLog{}, &counters{}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	defer g.writer.close()
	g.hasOtherVoters = func() bool { return true }
	storage.logs = interruptedLogs{storage.logs, sync.OnceFunc(func() {
		require.NoError(t, errors.Join(g.DeleteRange(2, 2), g.StoreLogs(commands(2, 1, 3, 1))))
	})}
	var entry hraft.Log
	require.NoError(t, g.GetLog(2, &entry))
	require.EqualValues(t, 3, entry.Term)
}
