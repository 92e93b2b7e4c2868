package raft

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	hraft "github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
)

// fileMachine is a recordingMachine that stores each operation as a file. Its head lists the IDs.
type fileMachine struct{ recordingMachine }

type operationFiles []string

func (m *fileMachine) Snapshot() (replication.Snapshot, error) { return operationFiles(m.all()), nil }

func (operationFiles) WriteTo(io.Writer) (int64, error) { return 0, errors.ErrUnsupported }

func (operationFiles) Release() {}

func (f operationFiles) WriteFiles(head io.Writer, files replication.FileWriter) error {
	for _, operation := range f {
		id := replication.FileID(sha256.Sum256([]byte(operation)))
		if !files.Keep(id) {
			if _, err := files.Create(func(w io.Writer) error { _, err := io.WriteString(w, operation); return err }); err != nil {
				return err
			}
		}
		if _, err := head.Write(id[:]); err != nil {
			return err
		}
	}
	return nil
}

func (m *fileMachine) RestoreFiles(head io.Reader, files replication.FileReader) error {
	ids, err := io.ReadAll(head)
	if err != nil {
		return err
	}
	var operations []string
	for id := range slices.Chunk(ids, sha256.Size) {
		file, err := files.Open(replication.FileID(id))
		if err != nil {
			return err
		}
		content, err := io.ReadAll(file)
		if err != nil {
			return err
		}
		operations = append(operations, string(content))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.operations = operations
	return nil
}

func fileOf(operation string) string { return fmt.Sprintf("file-%x", sha256.Sum256([]byte(operation))) }

// snapshotRig connects a snapshot store and a state machine as the library does.
type snapshotRig struct {
	store   *snapshotStore
	machine *fsm
	failure error
}

// openRig starts on an FS, and restores the newest snapshot.
func openRig(fs filestore.FS, omitted omit.Set) (*snapshotRig, error) {
	r := &snapshotRig{machine: newTestMachine(&fileMachine{})}
	r.store = &snapshotStore{
		backend: newFileBackend("test", fs), lostLog: &lostLog{}, halted: &atomic.Bool{}, fail: func(err error) { r.failure = err },
		align: func(uint64, uint64) error { return nil }, markJoined: func() error { return nil },
	}
	r.machine.restoring, r.machine.fail = r.store.newestState, r.store.fail
	if omitted != "" {
		omitted.Apply(r.store.backend)
	}
	storage := &Storage{disk: r.store.backend, snapshots: r.store, logs: hraft.NewInmemStore()}
	if err := storage.load(); err != nil || r.store.newest == nil {
		return r, err
	}
	_, state, err := r.store.Open(r.store.newest.ID)
	if err != nil {
		return nil, err
	}
	return r, r.machine.Restore(state)
}

func mustOpenRig(t testing.TB, fs filestore.FS) *snapshotRig {
	t.Helper()
	r, err := openRig(fs, "")
	require.NoError(t, err)
	return r
}

func (r *snapshotRig) operations() []string { return r.machine.inner.(*fileMachine).all() }

func (r *snapshotRig) sink(index uint64) hraft.SnapshotSink {
	k, _ := r.store.Create(hraft.SnapshotVersionMax, index, 1, bootstrap(three()), 1, nil)
	return k
}

// write writes a local snapshot.
func (r *snapshotRig) write(index uint64, operations ...string) error {
	return (&fsmSnapshot{machine: r.machine, inner: operationFiles(operations), members: firstMembership(three())}).Persist(r.sink(index))
}

// receive stores the state of another replica's snapshot.
func (r *snapshotRig) receive(index uint64, state []byte, piece int) error {
	k := r.sink(index)
	for part := range slices.Chunk(state, piece) {
		if _, err := k.Write(part); err != nil {
			return errors.Join(err, k.Cancel())
		}
	}
	return k.Close()
}

// state returns what a transfer of the newest snapshot sends.
func (r *snapshotRig) state() ([]byte, error) {
	meta, reader, err := r.store.Open(r.store.newest.ID)
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	state, err := io.ReadAll(reader)
	if err == nil && int64(len(state)) != meta.Size {
		err = fmt.Errorf("the state has %d bytes, not %d", len(state), meta.Size)
	}
	return state, err
}

func filesStateOf(t testing.TB, operations ...string) []byte {
	t.Helper()
	r := mustOpenRig(t, filestore.NewMemory())
	require.NoError(t, r.write(1, operations...))
	state, err := r.state()
	require.NoError(t, err)
	return state
}

// snapshotFaults replaces a snapshot, and fails each file operation of that in turn: with a crash, or once with a full
// disk. A power failure follows, which keeps all, none or every other one of the unsynced names.
func snapshotFaults(t *testing.T, omitted omit.Set) error {
	old, next := []string{"kept", "dropped"}, []string{"kept", "new"}
	filesState := filesStateOf(t, next...)
	replacements := []func(*snapshotRig) error{
		func(r *snapshotRig) error { return r.write(2, next...) },
		func(r *snapshotRig) error { return r.receive(2, filesState, 100) },
		func(r *snapshotRig) error { return r.receive(2, stateOf(next...), 100) },
	}
	for variant := range 8 * len(replacements) {
		crashes, survivors, replace := variant&1 != 0, variant>>1&3, replacements[variant>>3]
		for at, done := 0, false; !done; at++ {
			memory, left := filestore.NewMemory(), math.MaxInt
			r, _ := openRig(filestore.Faulty{FS: memory, Before: func(string, string) error {
				if left--; left == -1 || left < 0 && crashes {
					return syscall.ENOSPC
				}
				return nil
			}}, omitted)
			require.NoError(t, r.write(1, old...))
			left = at
			replaceErr := replace(r)
			done = left >= 0
			require.NoError(t, r.failure, "a full disk does not stop the replica")
			if _, err := r.state(); err != nil && !crashes && !done {
				return fmt.Errorf("variant %d, operation %d: %w", variant, at, err)
			}
			names := 0
			memory.Crash(func() bool { names++; return survivors>>(names%2)&1 != 0 })
			r, err := openRig(memory, "")
			if err != nil {
				return fmt.Errorf("variant %d, operation %d: %w", variant, at, err)
			}
			if got := r.operations(); !slices.Equal(got, next) && (replaceErr == nil || !slices.Equal(got, old)) {
				return fmt.Errorf("variant %d, operation %d: restored %q", variant, at, got)
			}
			require.NoError(t, r.write(3, "last"))
			stored, _ := memory.List()
			require.Len(t, stored, 3, "a snapshot file, a head and one file")
		}
	}
	return nil
}

func TestCrashAtEveryFileOperationOfASnapshot(t *testing.T) {
	require.NoError(t, snapshotFaults(t, ""))
}

func TestEachRuleIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, rule := range []omit.Rule{"raft.RuleSyncSnapshot", "raft.RuleKeepUncertain"} {
		require.Error(t, snapshotFaults(t, omit.Of(rule)), "rule %s", rule)
	}
}

func TestSupersededSnapshotLeavesNoFiles(t *testing.T) {
	memory := filestore.NewMemory()
	r := mustOpenRig(t, memory)
	require.NoError(t, r.receive(5, filesStateOf(t, "a"), 1))
	before, _ := memory.List()
	require.ErrorIs(t, r.write(4, "a", "b"), errSuperseded)
	after, _ := memory.List()
	require.Equal(t, before, after)
	require.Equal(t, []string{"a"}, mustOpenRig(t, memory).operations())
}

// TestDamagedSharedFile checks that damage fails a transfer, that the next snapshot repairs it, and that it is detected
// at startup in both durabilities.
func TestDamagedSharedFile(t *testing.T) {
	for _, durability := range []Durability{DurabilitySync, DurabilityMemory} {
		testutil.RunVirtual(t, durability.String(), func(t *testing.T) {
			directory, storage := created(t, durability)
			path := filepath.Join(directory, fileOf("first"))
			replica, view := lone(t, storage, &fileMachine{}, nil)
			mustPropose(t, replica, view, "first")
			require.NoError(t, replica.Checkpoint(t.Context()))
			if durability == DurabilitySync {
				require.NoError(t, os.WriteFile(path, []byte("fir5t"), 0o600))
				_, err := (&snapshotRig{store: storage.snapshots}).state()
				require.ErrorIs(t, err, ErrDamaged)
			}
			mustPropose(t, replica, view, "second")
			require.NoError(t, replica.Checkpoint(t.Context()))
			require.NoError(t, replica.Close())
			machine := &fileMachine{}
			replica, _ = lone(t, reopened(t, directory, durability), machine, nil)
			require.Equal(t, []string{"first", "second"}, machine.all())
			before, err := os.Stat(path)
			require.NoError(t, errors.Join(err, replica.Close()))
			after, err := os.Stat(path)
			require.NoError(t, err)
			require.True(t, os.SameFile(before, after), "the file was written again")

			for _, damage := range []func() error{
				func() error { return os.WriteFile(path, []byte("fir5t"), 0o600) },
				func() error { return os.Remove(path) },
			} {
				require.NoError(t, damage())
				_, err := OpenStorage(directory, durability)
				require.ErrorIs(t, err, ErrDamaged)
				require.ErrorContains(t, err, fileOf("first"))
				require.ErrorContains(t, err, "with a larger incarnation")
				require.FileExists(t, filepath.Join(directory, fileOf("second")))
			}
		})
	}
}

func TestFilesAreNeverPassedToRestore(t *testing.T) {
	r := mustOpenRig(t, filestore.NewMemory())
	require.NoError(t, r.write(1, "a"))
	_, state, err := r.store.Open(r.store.newest.ID)
	require.NoError(t, err)
	require.ErrorContains(t, newTestMachine(&recordingMachine{}).Restore(state), "does not implement replication.FileRestorer")
	// An earlier release stores a received state as it is.
	require.ErrorIs(t, newTestMachine(&fileMachine{}).Restore(io.NopCloser(bytes.NewReader(filesStateOf(t, "a")))), ErrDamaged)
}

func TestFormatOfSharedFiles(t *testing.T) {
	directory := t.TempDir()
	r := mustOpenRig(t, filestore.Dir(directory))
	require.NoError(t, r.write(9, "abc"))
	data, err := os.ReadFile(filepath.Join(directory, "snapshot-00000000000000000009-00000000000000000001"))
	require.NoError(t, err)
	require.Equal(t, "VLRAFT02", string(data[:8]))
	const id = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
	const stored = "030e0000001202080112020802120208031803" + // the prefix
		"564c46494c455331010000004f8b42c22dd3729b519ba6f68d2da7cc5b2d606d05daed5ad5128cc03e6c63582000000000000000" + id + "0300000000000000bdad16b2"
	_, blocks, _ := bytes.Cut(data[16:], []byte("}"))
	require.Equal(t, "730000000000000063068fa1"+stored+"000000000100000032186d51", hex.EncodeToString(blocks))
	state, err := r.state()
	require.NoError(t, err)
	require.Equal(t, stored+id+"616263", hex.EncodeToString(state))
}

// FuzzReceivedState checks that an invalid state neither stops the replica nor leaves files, and that any other is
// stored as it is.
func FuzzReceivedState(f *testing.F) {
	f.Add(filesStateOf(f, "a", "", "b"), uint8(3))
	f.Add(filesStateOf(f, "a")[:30], uint8(0))
	f.Add([]byte{stateVersionFiles, 0xff, 0xff, 0xff, 0xff}, uint8(9))
	f.Add(stateOf("a"), uint8(9))
	f.Fuzz(func(t *testing.T, state []byte, piece uint8) {
		memory := filestore.NewMemory()
		r := mustOpenRig(t, memory)
		if err := r.receive(1, state, int(piece)+1); err != nil {
			require.ErrorIs(t, err, filestore.ErrStream)
			require.NoError(t, r.failure)
			names, _ := memory.List()
			require.Empty(t, names)
			return
		}
		r.store = &snapshotStore{backend: newFileBackend("test", memory)}
		require.NoError(t, r.store.load())
		stored, err := r.state()
		require.NoError(t, err)
		require.Equal(t, state, stored)
	})
}

// TestSnapshotSchedule checks that a snapshot is postponed while the operations since the last one are smaller than what
// the next one would write again.
func TestSnapshotSchedule(t *testing.T) {
	for name, test := range map[string]struct {
		machine        replication.StateMachine
		everyMax, want uint64
	}{
		"no maximum":  {&recordingMachine{}, 0, 10},
		"whole state": {&recordingMachine{}, 6, 4}, // after 2, 8, 14 and 20 operations
		"files":       {&fileMachine{}, 6, 10},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			replica, view := lone(t, NewMemoryStorage(), test.machine, func(o *Options) { o.CheckpointEvery, o.CheckpointEveryMax = 2, test.everyMax })
			mustPropose(t, replica, view, strings.Repeat("large", 20_000))
			for range 19 {
				mustPropose(t, replica, view, strings.Repeat("x", 1000))
				synctest.Wait()
			}
			require.Equal(t, test.want, replica.Status().Counters["checkpoints"])
		})
	}
}

type failingFiles struct {
	operationFiles
	err error
}

func (f failingFiles) WriteFiles(io.Writer, replication.FileWriter) error { return f.err }

func TestFullOrClosedRowStoreFailsOnlyTheSnapshot(t *testing.T) {
	for cause, stops := range map[error]bool{syscall.ENOSPC: false, rows.ErrClosed: false, syscall.EIO: true} {
		r := mustOpenRig(t, filestore.NewMemory())
		snapshot := &fsmSnapshot{machine: r.machine, inner: failingFiles{err: cause}, members: firstMembership(three())}
		require.ErrorIs(t, snapshot.Persist(r.sink(1)), cause)
		require.Equal(t, stops, r.failure != nil, "%v", cause)
	}
}
