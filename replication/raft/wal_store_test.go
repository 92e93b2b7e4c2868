package raft

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/internal/wal/waltest"
)

// walRun makes random changes to a wal, and simulates a power loss after every file operation.
type walRun struct {
	t         *testing.T
	random    *rand.Rand
	journaled bool
	files     *waltest.CrashFS
	storage   *Storage
	// acknowledged is the log before the change in flight, and next the log after it.
	acknowledged, next []*hraft.Log
	cuts               int
}

func newWALDirectory(t *testing.T) string {
	directory := t.TempDir()
	require.NoError(t, CreateWAL(directory))
	return directory
}

// startedWAL opens a wal with small segments, whose end is recorded only on request.
func startedWAL(t *testing.T, directory string, files wal.FileSystem, journal *Journal) *Storage {
	tuning := wal.Tuning{Files: files, Bytes: 4 << 10, Grow: 8 << 10, Delay: time.Hour, JournalBytes: 6 << 10}
	storage, err := openStorage(directory, DurabilitySync, storageTuning{unsynced: true, segments: tuning})
	require.NoError(t, err)
	require.NoError(t, storage.wal.start(journal))
	return storage
}

func readLog(t *testing.T, logs hraft.LogStore) []*hraft.Log {
	first, last, err := bounds(logs)
	require.NoError(t, err)
	all := []*hraft.Log{}
	for index := max(first, 1); index <= last; index++ {
		all = append(all, new(hraft.Log))
		require.NoError(t, logs.GetLog(index, all[len(all)-1]))
	}
	for _, index := range []uint64{first - 1, last + 1} {
		require.ErrorIs(t, logs.GetLog(index, new(hraft.Log)), hraft.ErrLogNotFound)
	}
	return all
}

func commands(first, count, term uint64, size int) (logs []*hraft.Log) {
	for index := first; index < first+count; index++ {
		data := bytes.Repeat([]byte{byte(index)}, size)
		logs = append(logs, &hraft.Log{Index: index, Term: term, Data: data, Extensions: extension(1)})
	}
	return logs
}

func copyOf(t *testing.T, directory string) string {
	image := t.TempDir()
	require.NoError(t, os.CopyFS(image, os.DirFS(directory)))
	return image
}

// open starts in a directory as a killed process has left it.
func (r *walRun) open(directory string) {
	var journal *Journal
	if r.journaled {
		journal = &Journal{}
	}
	r.files.After = func() { r.cut(directory) }
	r.storage = startedWAL(r.t, directory, r.files, journal)
	r.acknowledged = r.check(r.storage)
	r.next = r.acknowledged
}

// check requires the log before or after the change in flight, and returns it.
func (r *walRun) check(storage *Storage) []*hraft.Log {
	got := readLog(r.t, storage.logs)
	if !assert.ObjectsAreEqual(r.acknowledged, got) {
		require.Equal(r.t, r.next, got)
	}
	return got
}

func (r *walRun) cut(directory string) {
	image := r.t.TempDir()
	r.files.PowerCut(directory, image)
	storage := startedWAL(r.t, image, waltest.Unsynced{}, nil)
	r.check(storage)
	require.NoError(r.t, errors.Join(storage.Close(), os.RemoveAll(image)))
	r.cuts++
}

func (r *walRun) change(term uint64) error {
	store, log := r.storage.wal, r.acknowledged
	first, last := store.bounds()
	at := r.random.IntN(max(len(log), 1))
	switch choice := r.random.IntN(12); {
	case len(log) == 0:
		last = r.random.Uint64N(100) // as after a snapshot
	case choice == 0:
		r.next = log[:at]
		return store.DeleteRange(log[at].Index, last)
	case choice == 1:
		r.next = log[at+1:]
		return store.DeleteRange(first, log[at].Index)
	case choice == 2:
		r.next = log[:0]
		return store.DeleteRange(first, last)
	case choice == 3:
		return store.log.RecordEnd()
	}
	added := commands(last+1, 1+r.random.Uint64N(4), term, 1+r.random.IntN(500))
	r.next = slices.Concat(log, added)
	return store.StoreLogs(added)
}

// After a power loss at any file operation, the log has every acknowledged change, and all or none of the one in
// flight. Some operations fail; the storage is then reopened without a power loss.
func TestEveryCrashOfTheWAL(t *testing.T) {
	for seed := range uint64(testutil.Size(2, 12)) {
		random, directory := rand.New(rand.NewPCG(seed, 1)), newWALDirectory(t)
		r := &walRun{t: t, random: random, journaled: seed%2 == 1, acknowledged: []*hraft.Log{}}
		r.files = waltest.NewCrashFS(t, rand.New(rand.NewPCG(seed, 2)))
		r.files.Rewrites, r.files.Err = r.journaled, syscall.ENOSPC
		r.open(directory)
		for term := range uint64(50) {
			if random.IntN(5) == 0 {
				r.files.FailIn = 1 + random.IntN(3)
			}
			err := r.change(term + 1)
			if r.files.FailIn = 0; err == nil {
				r.acknowledged = r.next
				r.check(r.storage)
			} else {
				require.ErrorIs(t, err, syscall.ENOSPC)
				require.NoError(t, r.storage.Close())
				r.open(directory)
			}
			r.cut(directory)
		}
		require.NoError(t, r.storage.Close())
		require.Greater(t, r.cuts, 100)
	}
}

// The entries span several reads of one segment, and the last ones are only in the journal.
func TestWALReadsAnyEntry(t *testing.T) {
	directory, want := newWALDirectory(t), commands(1, 300, 1, 3000)
	for range 2 {
		storage, err := OpenUnsynced(directory, DurabilitySync)
		require.NoError(t, err)
		require.NoError(t, storage.wal.start(&Journal{}))
		_, last := storage.wal.bounds()
		for batch := range slices.Chunk(want[last:], 7) {
			require.NoError(t, storage.logs.StoreLogs(batch))
		}
		require.Equal(t, want, readLog(t, storage.logs))
		require.Empty(t, storage.wal.runs, "a sequential reader leaves nothing in memory")
		for _, n := range rand.New(rand.NewPCG(1, 1)).Perm(len(want)) {
			var got hraft.Log
			require.NoError(t, storage.logs.GetLog(want[n].Index, &got))
			require.Equal(t, want[n], &got)
		}
		require.NoError(t, errors.Join(storage.logs.DeleteRange(150, 300), storage.Close()))
		want = append(want[:149], commands(150, 151, 2, 3000)...)
	}
}

func TestDamagedWAL(t *testing.T) {
	flip := func(at int) func(string) error {
		return func(path string) error {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			data[at] ^= 1
			return os.WriteFile(path, data, 0o600)
		}
	}
	directory, want := newWALDirectory(t), commands(1, 3, 1, 100)
	running := startedWAL(t, directory, waltest.Unsynced{}, nil)
	for _, log := range want {
		require.NoError(t, running.logs.StoreLog(log))
	}
	killed := copyOf(t, directory)
	require.NoError(t, running.Close())
	lastBatch := flip(3*wal.SectorBytes + 90)
	for name, damage := range map[string]func(string) error{
		"missing": os.Remove, "last batch": lastBatch, "middle batch": flip(2*wal.SectorBytes + 90),
		"truncated": func(path string) error { return os.Truncate(path, 2*wal.SectorBytes) },
	} {
		image := copyOf(t, directory)
		storage := startedWAL(t, image, waltest.Unsynced{}, nil)
		require.NoError(t, damage(wal.SegmentPath(image, 1)))
		require.ErrorIs(t, storage.logs.GetLog(3, new(hraft.Log)), ErrDamaged, name)
		require.NoError(t, storage.Close())
		_, err := OpenStorage(image, DurabilitySync)
		require.ErrorIs(t, err, ErrDamaged, name)
		require.ErrorContains(t, err, wal.SegmentName(1))
	}
	require.NoError(t, lastBatch(wal.SegmentPath(killed, 1)))
	storage := startedWAL(t, killed, waltest.Unsynced{}, nil)
	require.Equal(t, want[:2], readLog(t, storage.logs), "beyond the recorded end, it is a torn write")
	require.NoError(t, errors.Join(storage.bolt.Set([]byte(keySegments), nil), storage.Close()))
	_, err := OpenStorage(killed, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)

	require.NoError(t, os.Remove(filepath.Join(directory, markerName)))
	require.ErrorIs(t, CreateWAL(directory), ErrExists)
}

func TestRemovedPrefixStaysRemoved(t *testing.T) {
	firstAfterRestart := func(omitted omit.Set) uint64 {
		storage := startedWAL(t, newWALDirectory(t), waltest.Unsynced{}, nil)
		omitted.Apply(storage.wal)
		require.NoError(t, errors.Join(storage.logs.StoreLogs(commands(1, 5, 1, 10)), storage.logs.DeleteRange(1, 3)))
		restarted := startedWAL(t, copyOf(t, storage.directory), waltest.Unsynced{}, nil)
		require.NoError(t, errors.Join(storage.Close(), restarted.Close()))
		return restarted.wal.first.Load()
	}
	require.EqualValues(t, 4, firstAfterRestart(""))
	if omit.Enabled {
		require.EqualValues(t, 1, firstAfterRestart(omit.Of("raft.RuleExactPrefix")))
	}
}

func TestWALFormats(t *testing.T) {
	require.Contains(t, string(marker{wal: true}.encode()), "\nformat 4\n")
	log := &hraft.Log{Index: 3, Term: 7, Type: hraft.LogBarrier, Data: []byte("data"), Extensions: []byte("ex")}
	want := wal.Entry{Op: 3, View: 7, Hash: 7, Payload: []byte("\x04\x02\x00\x00\x00exdata")}
	require.Equal(t, []wal.Entry{want}, new(walEncoder).encode([]*hraft.Log{log}))
	for length := range 7 {
		require.ErrorIs(t, decodeWALEntry(wal.Entry{Payload: want.Payload[:length]}, log), ErrDamaged)
	}
	record := encodeSegmentsRecord(5, wal.Metadata{Journal: 9, List: []byte("list")})
	require.Equal(t, "0500000000000000"+"0900000000000000"+"6c697374", hex.EncodeToString(record[:20]))
	require.NoError(t, codec.Verify(record, 24))
}
