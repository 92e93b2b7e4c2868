package raft

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/boltfile"
)

func TestCreateRejectsExistingStorage(t *testing.T) {
	directory := t.TempDir()
	_, err := OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrNoStorage)
	require.NoError(t, Create(directory, DurabilitySync))
	require.ErrorIs(t, Create(directory, DurabilitySync), ErrExists)
	require.ErrorIs(t, Create(directory, 9), ErrOptions)
	_, err = OpenStorage(directory, DurabilityMemory)
	require.ErrorIs(t, err, ErrOptions)
	require.ErrorContains(t, err, "made for durability sync")
	// An interrupted Create may be repeated.
	require.NoError(t, os.Remove(filepath.Join(directory, markerName)))
	require.NoError(t, Create(directory, DurabilitySync))
}

// TestVRDirectoryIsRejected checks that the error names the other backend.
func TestVRDirectoryIsRejected(t *testing.T) {
	for _, name := range otherBackendNames() {
		directory := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte("x"), 0o600))
		_, err := OpenStorage(directory, DurabilitySync)
		require.ErrorIs(t, err, ErrNoStorage)
		require.ErrorContains(t, err, "Viewstamped Replication")
		require.ErrorIs(t, Create(directory, DurabilitySync), ErrExists)
	}
}

func TestAStorageHasAnOwnerAndALock(t *testing.T) { synctest.Test(t, testAStorageHasAnOwnerAndALock) }

func testAStorageHasAnOwnerAndALock(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	_, err := OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrLocked)
	replica, view := lone(t, storage, &recordingMachine{}, func(o *Options) { o.Group, o.Cluster = 5, [16]byte{1} })
	mustPropose(t, replica, view, "a")
	require.NoError(t, replica.Close())
	for _, change := range []func(*Options){
		func(o *Options) { o.Self, o.Members = 2, []replication.ReplicaID{2} },
		func(o *Options) { o.Group = 6 },
		func(o *Options) { o.Cluster = [16]byte{2} },
	} {
		storage := reopened(t, directory, DurabilitySync)
		options := Options{
			Group: 5, Cluster: [16]byte{1}, Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{},
		}
		change(&options)
		_, err := Open(options)
		require.ErrorIs(t, err, ErrOwner)
		require.NoError(t, storage.Close())
	}
}

func TestMarkerIsParsedStrictly(t *testing.T) {
	m := marker{durability: DurabilityMemory, state: stateClean, cluster: [16]byte{7, 8}, group: 3, replica: 4}
	data := m.encode()
	decoded, err := decodeMarker(data)
	require.NoError(t, err)
	require.Equal(t, m, decoded)
	for i := range data {
		spoiled := bytes.Clone(data)
		spoiled[i] ^= 4
		_, err := decodeMarker(spoiled)
		require.Error(t, err, "byte %d", i)
	}
	directory, storage := created(t, DurabilitySync)
	require.NoError(t, storage.Close())
	require.NoError(t, os.WriteFile(filepath.Join(directory, markerName), data[:20], 0o600))
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)
}

// TestMissingLogIsNotBootstrapped checks that a replica does not start a new log after losing entries that it has
// acknowledged.
func TestMissingLogIsNotBootstrapped(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a")
	require.NoError(t, replica.Close())
	require.NoError(t, os.Remove(filepath.Join(directory, databaseName)))
	_, err := OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorContains(t, err, "with a larger incarnation", "the error must name the remedy")
	require.NoError(t, os.WriteFile(filepath.Join(directory, databaseName), []byte("not a database"), 0o600))
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorContains(t, err, "with a larger incarnation")
	require.NoError(t, os.Remove(filepath.Join(directory, databaseName)))
	generations, err := filepath.Glob(filepath.Join(directory, "GENERATION-*")) // with one, the new file is refused as an old copy
	require.NoError(t, err)
	require.NoError(t, os.Remove(generations[0]))
	empty, err := openBolt(directory, false)
	require.NoError(t, err)
	require.NoError(t, empty.Close())
	storage = reopened(t, directory, DurabilitySync)
	_, err = Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{}})
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorContains(t, err, "with a larger incarnation", "the error must name the remedy")
	require.NoError(t, storage.Close())
}

// TestDamagedEntries checks that Open detects a corrupt entry, and fails.
func TestDamagedEntries(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "the quick brown fox")
	require.NoError(t, replica.Close())
	spoiled := false
	database, err := bbolt.Open(filepath.Join(directory, databaseName), 0o600, boltOptions())
	require.NoError(t, err)
	require.NoError(t, database.Update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte("logs"))
		cursor := bucket.Cursor()
		for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
			if at := bytes.Index(value, []byte("brown")); at >= 0 {
				changed := bytes.Clone(value)
				changed[at] = 'g'
				spoiled = true
				return bucket.Put(bytes.Clone(key), changed)
			}
		}
		return nil
	}))
	require.NoError(t, database.Close())
	require.True(t, spoiled)
	storage = reopened(t, directory, DurabilitySync)
	_, err = Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{}})
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorContains(t, err, "checksum")
	require.NoError(t, storage.Close())
}

// TestDamagedSnapshots checks that corruption of any byte of the file is detected.
func TestDamagedSnapshots(t *testing.T) {
	directory, storage := created(t, DurabilitySync)
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a", "b", "c")
	require.NoError(t, replica.Checkpoint(t.Context()))
	require.NoError(t, replica.Close())
	files, err := filepath.Glob(filepath.Join(directory, snapshotPrefix+"*"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	data, err := os.ReadFile(files[0])
	require.NoError(t, err)
	for i := range data {
		spoiled := bytes.Clone(data)
		spoiled[i] ^= 0x20
		require.NoError(t, os.WriteFile(files[0], spoiled, 0o600))
		_, _, err := newDiskBackend(directory).newest()
		require.ErrorIs(t, err, ErrDamaged, "byte %d", i)
	}
	for _, cut := range []int{0, 10, len(data) / 2, len(data) - 1} {
		require.NoError(t, os.WriteFile(files[0], data[:cut], 0o600))
		_, err := OpenStorage(directory, DurabilitySync)
		require.ErrorIs(t, err, ErrDamaged)
	}
	require.NoError(t, os.WriteFile(files[0], append(bytes.Clone(data), 1), 0o600))
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorIs(t, err, ErrDamaged)
	require.NoError(t, os.WriteFile(files[0], data, 0o600))
	machine := &recordingMachine{}
	replica, _ = lone(t, reopened(t, directory, DurabilitySync), machine, nil)
	require.Equal(t, []string{"a", "b", "c"}, machine.all())
	require.NoError(t, replica.Close())
	// Without it the log does not begin where it should.
	require.NoError(t, os.Remove(files[0]))
	storage = reopened(t, directory, DurabilitySync)
	require.NoError(t, storage.bolt.DeleteRange(1, 2))
	_, err = Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, StateMachine: &recordingMachine{}})
	require.ErrorIs(t, err, ErrDamaged)
	require.NoError(t, storage.Close())
}

// TestMemoryAfterCloseAndAfterACrash checks that all data survives Close, and that a group of one cannot be opened
// after a crash.
func TestMemoryAfterCloseAndAfterACrash(t *testing.T) {
	synctest.Test(t, testMemoryAfterCloseAndAfterACrash)
}

func testMemoryAfterCloseAndAfterACrash(t *testing.T) {
	directory, storage := created(t, DurabilityMemory)
	replica, view := lone(t, storage, &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a", "b")
	require.NoError(t, replica.Checkpoint(t.Context()))
	mustPropose(t, replica, view, "c")
	require.NoError(t, replica.Close())
	machine := &recordingMachine{}
	storage = reopened(t, directory, DurabilityMemory)
	replica, view = lone(t, storage, machine, nil)
	require.Equal(t, []string{"a", "b", "c"}, machine.all())
	mustPropose(t, replica, view, "d")
	storage.Crash()
	require.NoError(t, replica.Close())
	storage = reopened(t, directory, DurabilityMemory)
	_, err := Open(Options{Self: 1, Members: []replication.ReplicaID{1}, Storage: storage, Durability: DurabilityMemory, StateMachine: &recordingMachine{}})
	require.ErrorIs(t, err, ErrLogLost)
	require.NoError(t, storage.Close())
}

// TestBoltDeleteRangeSkipsNoEntry checks that DeleteRange is complete. A skipped entry would survive from an old term.
func TestBoltDeleteRangeSkipsNoEntry(t *testing.T) {
	directory := t.TempDir()
	require.NoError(t, Create(directory, DurabilitySync))
	storage := reopened(t, directory, DurabilitySync)
	g, err := newGuard(storage, 1000, &lostLog{}, &counters{}, func(err error) { t.Error(err) })
	require.NoError(t, err)
	for index := uint64(1); index <= 2000; index += 100 {
		require.NoError(t, g.StoreLogs(entries(index, index+99, 300)))
	}
	require.NoError(t, g.DeleteRange(1, 700))
	require.NoError(t, g.DeleteRange(1500, 2000))
	for index := uint64(1); index <= 2000; index++ {
		err := storage.bolt.GetLog(index, entries(1, 1, 0)[0])
		if index <= 700 || index >= 1500 {
			require.Error(t, err, index)
		} else {
			require.NoError(t, err, index)
		}
	}
	require.NoError(t, storage.Close())
}

// TestDatabaseLockTimesOut checks that the wait for a locked database is bounded.
func TestDatabaseLockTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory, storage := created(t, DurabilitySync)
		defer time.AfterFunc(lockTimeout/4, func() { _ = storage.Close() }).Stop()
		again := reopened(t, directory, DurabilitySync)
		require.NoError(t, again.Close())
	})
}

// metaAt is the offset of the transaction id in a bbolt meta page. The checksum follows it.
const metaAt = 16 + 48

// TestCorruptDatabaseIsRejected checks that the error is ErrDamaged and has recovery instructions. bbolt alone would
// panic, or silently roll back the last write.
func TestCorruptDatabaseIsRejected(t *testing.T) {
	for _, durability := range []Durability{DurabilitySync, DurabilityMemory} {
		directory, storage := created(t, durability)
		replica, view := lone(t, storage, &recordingMachine{}, nil)
		for i := range 40 {
			mustPropose(t, replica, view, fmt.Sprintf("operation %d %s", i, bytes.Repeat([]byte("x"), 300)))
		}
		require.NoError(t, replica.Close())
		path := filepath.Join(directory, databaseName)
		good, err := os.ReadFile(path)
		require.NoError(t, err)
		contents, err := boltfile.Check(bytes.NewReader(good), int64(len(good)))
		require.NoError(t, err)
		page := uint64(os.Getpagesize())
		last := uint64(0)
		for number := range contents.Pages {
			last = max(last, number)
		}
		for name, damage := range map[string]func(data []byte) []byte{
			"a page that is another": func(data []byte) []byte { data[last*page] ^= 0x40; return data },
			"cut short":              func(data []byte) []byte { return data[:last*page] },
			"nothing in it":          func([]byte) []byte { return nil },
			"the description of the last write": func(data []byte) []byte {
				newest := contents.Transaction % 2 * page
				require.Equal(t, contents.Transaction, binary.NativeEndian.Uint64(data[newest+metaAt:]))
				data[newest+metaAt+8] ^= 1
				return data
			},
		} {
			testutil.RunVirtual(t, durability.String()+", "+name, func(t *testing.T) {
				require.NoError(t, os.WriteFile(path, damage(bytes.Clone(good)), 0o600))
				_, err := OpenStorage(directory, durability)
				require.ErrorIs(t, err, ErrDamaged)
				require.ErrorContains(t, err, "keep the directory")
			})
		}
		require.NoError(t, os.WriteFile(path, good, 0o600))
		require.NoError(t, reopened(t, directory, durability).Close())
	}
}

func TestOlderFilesCopiedOverADirectoryAreRefused(t *testing.T) {
	for _, c := range []struct {
		durability Durability
		files      []string
	}{
		{DurabilitySync, []string{databaseName, markerName}},
		{DurabilityMemory, []string{databaseName, markerName}},
		{DurabilityMemory, []string{markerName}},
	} {
		directory, old := t.TempDir(), t.TempDir()
		require.NoError(t, Create(directory, c.durability))
		require.NoError(t, os.CopyFS(old, os.DirFS(directory)))
		replica, view := lone(t, reopened(t, directory, c.durability), &recordingMachine{}, nil)
		mustPropose(t, replica, view, "a")
		require.NoError(t, replica.Close())
		for _, name := range c.files {
			require.NoError(t, os.Rename(filepath.Join(old, name), filepath.Join(directory, name)))
		}
		_, err := OpenStorage(directory, c.durability)
		require.ErrorIs(t, err, ErrDamaged, c)
		require.ErrorContains(t, err, "old copy")
	}
}

func TestACopyFromTheLastRunIsRefused(t *testing.T) {
	directory := t.TempDir()
	require.NoError(t, Create(directory, DurabilitySync))
	replica, view := lone(t, reopened(t, directory, DurabilitySync), &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a")
	old, err := os.ReadFile(filepath.Join(directory, databaseName))
	require.NoError(t, err)
	mustPropose(t, replica, view, "b")
	require.NoError(t, replica.Close())
	require.NoError(t, os.WriteFile(filepath.Join(directory, databaseName), old, 0o600))
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorContains(t, err, "old copy")
}
