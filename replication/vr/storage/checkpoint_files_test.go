package storage

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/internal/faults"
)

func idOf(content string) replication.FileID { return sha256.Sum256([]byte(content)) }

func pathOf(directory, content string) string {
	return filepath.Join(directory, filestore.FileName(idOf(content)))
}

// headOf returns the head of a test checkpoint: the IDs of its files.
func headOf(contents ...string) (head string) {
	for _, content := range contents {
		id := idOf(content)
		head += string(id[:])
	}
	return head
}

// tryFiles writes a checkpoint with these files, and returns how many it could not keep.
func tryFiles(storage vr.Storage, op core.OpNumber, contents ...string) (created int, err error) {
	err = storage.(vr.FileStorage).WriteFileCheckpoint(core.CheckpointMeta{Op: op}, func(head io.Writer, files replication.FileWriter) error {
		for _, content := range contents {
			if files.Keep(idOf(content)) {
				continue
			}
			created++
			if _, err := files.Create(func(w io.Writer) error { _, err := io.WriteString(w, content); return err }); err != nil {
				return err
			}
		}
		_, err := io.WriteString(head, headOf(contents...))
		return err
	})
	return created, err
}

func writeFiles(t *testing.T, storage vr.Storage, op core.OpNumber, contents ...string) (created int) {
	t.Helper()
	created, err := tryFiles(storage, op, contents...)
	require.NoError(t, err)
	return created
}

// restoredFiles reads what tryFiles has written.
func restoredFiles(storage vr.Storage) (op core.OpNumber, contents []string, err error) {
	err = storage.(vr.FileStorage).ReadFileCheckpoint(func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error {
		op = meta.Op
		ids, err := io.ReadAll(head)
		if err != nil {
			return err
		}
		for id := range slices.Chunk(ids, sha256.Size) {
			file, err := files.Open(replication.FileID(id))
			if err != nil {
				return err
			}
			content, err := io.ReadAll(file)
			if err = errors.Join(err, file.Close()); err != nil {
				return err
			}
			contents = append(contents, string(content))
		}
		return nil
	})
	return op, contents, err
}

func requireFiles(t *testing.T, storage vr.Storage, op core.OpNumber, contents ...string) {
	t.Helper()
	found, restored, err := restoredFiles(storage)
	require.NoError(t, err)
	require.Equal(t, op, found)
	require.True(t, slices.Equal(contents, restored), "the files differ")
}

// storedFiles returns the paths of the immutable files in a directory, and of their temporary files.
func storedFiles(t *testing.T, directory string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(directory, "file-*"))
	require.NoError(t, err)
	return paths
}

// requireOnly requires that a directory has the files of this checkpoint and no others.
func requireOnly(t *testing.T, directory string, contents ...string) {
	t.Helper()
	want := []string{pathOf(directory, headOf(contents...))}
	for _, content := range contents {
		want = append(want, pathOf(directory, content))
	}
	require.ElementsMatch(t, want, storedFiles(t, directory))
}

// served returns the transfer of a checkpoint with these files.
func served(t *testing.T, op core.OpNumber, contents ...string) (vr.CheckpointIdentity, []replication.Chunk) {
	t.Helper()
	sender := NewMemory()
	writeFiles(t, sender, op, contents...)
	held, err := sender.HoldCheckpoint()
	require.NoError(t, err)
	defer held.Close()
	return held.Identity(), allChunks(t, held)
}

func allChunks(t *testing.T, held vr.HeldCheckpoint) (chunks []replication.Chunk) {
	t.Helper()
	for {
		chunk, err := held.Chunk(uint64(len(chunks)))
		if errors.Is(err, io.EOF) {
			return chunks
		}
		require.NoError(t, err)
		chunks = append(chunks, chunk)
	}
}

// receiveAll writes the chunks that a storage lacks, and commits them.
func receiveAll(storage vr.Storage, identity vr.CheckpointIdentity, chunks []replication.Chunk) error {
	r, err := storage.ReceiveCheckpoint(identity)
	if err != nil {
		return err
	}
	for _, chunk := range chunks[r.Next():] {
		if err := r.Write(chunk); err != nil {
			return errors.Join(err, r.Abort())
		}
	}
	return r.Commit()
}

func loadedDisk(t *testing.T, directory string) *Disk {
	t.Helper()
	disk := notLoaded(t, directory)
	require.Empty(t, loaded(t, disk).Damage)
	return disk
}

func TestFilesAreWrittenOnce(t *testing.T) {
	large := strings.Repeat("large", chunkBytesMax/2)
	identity, chunks := served(t, 30, "b", "", large)
	require.Len(t, chunks, 3)
	forEachStorage(t, func(t *testing.T, storage vr.Storage, reopen func(vr.Storage) vr.Storage) {
		_, _, err := restoredFiles(storage)
		require.ErrorIs(t, err, vr.ErrNoCheckpoint)
		writeCheckpoint(t, storage, core.CheckpointMeta{Op: 5}, []byte("a state without files"))
		require.Equal(t, 2, writeFiles(t, storage, 10, "a", "b"))
		_, _, err = storage.OpenCheckpoint()
		require.ErrorIs(t, err, vr.ErrFileCheckpoint)
		_, err = tryFiles(storage, 9, "old")
		require.ErrorIs(t, err, ErrGap)

		storage = reopen(storage)
		requireFiles(t, storage, 10, "a", "b")
		require.Equal(t, 1, writeFiles(t, storage, 20, "b", "c"), "after a restart")

		r := receiver(t, storage, identity)
		require.NoError(t, r.Write(chunks[0]))
		require.NoError(t, r.Keep())
		partial, _ := storage.Unfinished()
		require.Equal(t, identity, partial)
		requireFiles(t, storage, 20, "b", "c")
		require.NoError(t, receiveAll(storage, identity, chunks))
		_, unfinished := storage.Unfinished()
		require.False(t, unfinished)
		requireFiles(t, storage, 30, "b", "", large)

		held, err := storage.HoldCheckpoint()
		require.NoError(t, err)
		require.Equal(t, 1, writeFiles(t, storage, 40, large, "a"), "after a transfer")
		writeCheckpoint(t, storage, core.CheckpointMeta{Op: 50}, []byte("no files again"))
		require.Equal(t, identity, held.Identity())
		require.Equal(t, chunks, allChunks(t, held), "a transfer holds its files")
		require.NoError(t, held.Close())
		require.Equal(t, 2, writeFiles(t, storage, 60, large, "b"), "nothing holds them any more")
		requireFiles(t, reopen(storage), 60, large, "b")
	})
}

// A transfer of files resumes after a crash, and leaves the files that the receiver already has untouched.
func TestFileTransferResumesAfterACrash(t *testing.T) {
	large := strings.Repeat("large", chunkBytesMax/2)
	identity, chunks := served(t, 30, "shared", large)
	directory := created(t, LogDefault)
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 10, "old", "shared")
	r := receiver(t, disk, identity)
	require.NoError(t, errors.Join(r.Write(chunks[0]), r.Write(chunks[1])))
	crashed := crashImage(t, directory)
	require.NoError(t, r.Abort())

	disk = loadedDisk(t, crashed)
	before, err := os.Stat(pathOf(crashed, "shared"))
	require.NoError(t, err)
	partial, _ := disk.Unfinished()
	require.Equal(t, identity, partial)
	require.NoError(t, receiveAll(disk, identity, []replication.Chunk{2: chunks[2]}))
	requireFiles(t, disk, 30, "shared", large)
	requireOnly(t, crashed, "shared", large)
	after, err := os.Stat(pathOf(crashed, "shared"))
	require.NoError(t, err)
	require.True(t, os.SameFile(before, after))
	names, err := filepath.Glob(filepath.Join(crashed, checkpointPrefix+"*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(crashed, checkpointName(30))}, names)
}

// Chunks with valid checksums are still refused unless they make up exactly the announced checkpoint.
func TestInvalidFileStreamIsRejected(t *testing.T) {
	identity, chunks := served(t, 30, "new")
	_, other := served(t, 30, "other")
	stream := chunks[0].Data
	forEachStorage(t, func(t *testing.T, storage vr.Storage, _ func(vr.Storage) vr.Storage) {
		writeFiles(t, storage, 10, "old")
		for name, data := range map[string][]byte{
			"another checkpoint": other[0].Data, "a damaged file": flipped(stream, len(stream)-1), "a damaged manifest": flipped(stream, 20),
			"truncated": stream[:len(stream)-1], "too long": append(bytes.Clone(stream), 0),
		} {
			err := receiveAll(storage, identity, []replication.Chunk{{Data: data, Checksum: chunkSum(0, data)}})
			require.ErrorIs(t, err, vr.ErrChunk, name)
			require.NotErrorIs(t, err, vr.ErrDamaged, name)
			_, unfinished := storage.Unfinished()
			require.False(t, unfinished, name)
			requireFiles(t, storage, 10, "old")
		}
		require.Equal(t, 2, writeFiles(t, storage, 20, "new", "other"), "nothing of them was kept")
	})
}

// A snapshot's own error discards the checkpoint, and does not fail the storage.
func TestFailedSnapshotLeavesNoFiles(t *testing.T) {
	directory := created(t, LogDefault)
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 10, "a")
	err := disk.WriteFileCheckpoint(core.CheckpointMeta{Op: 20}, func(_ io.Writer, files replication.FileWriter) error {
		require.True(t, files.Keep(idOf("a")))
		_, err := files.Create(func(io.Writer) error { return nil })
		return errors.Join(err, io.ErrNoProgress)
	})
	require.ErrorIs(t, err, io.ErrNoProgress)
	requireOnly(t, directory, "a")
	require.NoError(t, disk.checkWritable())
}

// Load reports a damaged file like a damaged checkpoint and changes nothing, until the log is replaced.
func TestDamagedFileIsReported(t *testing.T) {
	identity, chunks := served(t, 30, "a", "new")
	for name, damage := range map[string]func(path string) error{
		"missing":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 0) },
		"changed":   func(path string) error { return os.WriteFile(path, []byte("x"), 0o600) },
	} {
		for _, content := range []string{"a", headOf("a", "b")} {
			directory := fastDirectory(t)
			require.NoError(t, Create(directory))
			disk := loadedDisk(t, directory)
			writeFiles(t, disk, 10, "a", "b")
			require.NoError(t, errors.Join(disk.Close(), damage(pathOf(directory, content))))
			before := storedFiles(t, directory)
			examined, err := Examine(directory)
			require.NoError(t, err)
			require.Len(t, examined.Damage, 1, name)

			disk = notLoaded(t, directory)
			found := loaded(t, disk)
			require.Zero(t, found.Checkpoint)
			require.Len(t, found.Damage, 1)
			require.Equal(t, vr.Damage{File: pathOf(directory, content), First: 1, Last: 10, Err: found.Damage[0].Err}, found.Damage[0])
			require.ErrorIs(t, found.Damage[0].Err, ErrDamaged)
			require.Equal(t, before, storedFiles(t, directory))

			require.NoError(t, receiveAll(disk, identity, chunks))
			require.NoError(t, disk.Write(vr.Batch{Replace: &identity.Meta, Sync: true}))
			requireOnly(t, directory, "a", "new")
			require.NoError(t, disk.Close())
			requireFiles(t, loadedDisk(t, directory), 30, "a", "new")
		}
	}
}

// A file that is found damaged while it is served is written again by the next checkpoint.
func TestDamagedFileIsNotKept(t *testing.T) {
	directory := created(t, LogDefault)
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 10, "a", "b")
	require.NoError(t, os.WriteFile(pathOf(directory, "a"), []byte("x"), 0o600))
	require.ErrorIs(t, readServed(disk), ErrDamaged)
	_, _, err := restoredFiles(disk)
	require.ErrorIs(t, err, ErrDamaged)
	require.Equal(t, 1, writeFiles(t, disk, 10, "a", "b"))
	requireFiles(t, disk, 10, "a", "b")
}

// Force starts a replica from its checkpoint of files, or removes the files if the replica starts with nothing.
func TestForceWithFiles(t *testing.T) {
	for _, nothing := range []bool{false, true} {
		directory := created(t, LogDefault)
		disk := loadedDisk(t, directory)
		writeFiles(t, disk, 10, "a", "b")
		require.NoError(t, disk.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 10}, HardState: &core.HardState{View: 1, Commit: 10}, Sync: true}))
		require.NoError(t, disk.Close())
		plan := startPlan(t, directory, 5)
		plan.Nothing = nothing
		require.NoError(t, Force(directory, plan, time.Now(), "test"))
		if disk = loadedDisk(t, directory); nothing {
			require.Empty(t, storedFiles(t, directory))
		} else {
			requireFiles(t, disk, 10, "a", "b")
		}
	}
}

// A repair may fetch a checkpoint that is older than the start of the log, and crash before it replaces the log.
func TestInterruptedRepairWithAnOlderCheckpoint(t *testing.T) {
	identity, chunks := served(t, 5, "old")
	directory, memory := created(t, LogDefault), NewMemory()
	disk, base := loadedDisk(t, directory), core.CheckpointMeta{Op: 10}
	for _, storage := range []vr.Storage{disk, memory} {
		writeFiles(t, storage, base.Op, "a")
		require.NoError(t, storage.Write(vr.Batch{Replace: &base, Entries: chain(base.Hash, 11, 12, 1, 8), HardState: &core.HardState{View: 1}, Sync: true}))
	}
	require.NoError(t, errors.Join(disk.Close(), os.Remove(pathOf(directory, "a"))))
	require.True(t, memory.Corrupt(RecordCheckpointFile, 0, Flipped(0)))

	disk = notLoaded(t, directory)
	for _, storage := range []vr.Storage{disk, memory} {
		require.NotEmpty(t, loaded(t, storage).Damage)
		require.NoError(t, receiveAll(storage, identity, chunks))
	}
	for _, storage := range []vr.Storage{notLoaded(t, crashImage(t, directory)), memory} {
		found := loaded(t, storage)
		require.NotEmpty(t, found.Damage, "%T", storage)
		require.Empty(t, found.Entries, "%T", storage)
	}
}

func TestMemoryFaultsWithFiles(t *testing.T) {
	memory := NewMemory()
	writeFiles(t, memory, 10, "a", "b")
	copied := memory.Copy()
	memory.LoseSyncs(true)
	writeFiles(t, memory, 20, "b", "c")
	memory.LoseSyncs(false)
	memory.PowerCut()
	require.Empty(t, loaded(t, memory).Damage)
	requireFiles(t, memory, 10, "a", "b")
	require.Equal(t, 2, writeFiles(t, memory, 30, "c", "d"))
	names, err := memory.files.fs.List()
	require.NoError(t, err)
	require.Len(t, names, 3)
	requireFiles(t, copied, 10, "a", "b")

	for index := range core.OpNumber(4) {
		memory, record := copied.Copy(), RecordCheckpointFile
		if index == 3 {
			record = RecordCheckpoint
		}
		require.True(t, memory.Corrupt(record, index, Flipped(3)))
		for _, storage := range []*Memory{memory, memory} {
			found := loaded(t, storage)
			require.Zero(t, found.Checkpoint)
			require.Len(t, found.Damage, 1)
		}
		require.Equal(t, index < 3, len(loaded(t, memory.Copy()).Damage) > 0, "a copy has the damaged files too")
		writeFiles(t, memory, 20, "a", "b")
		require.NoError(t, memory.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 20}, Sync: true}))
		require.Empty(t, loaded(t, memory).Damage)
		requireFiles(t, memory, 20, "a", "b")
	}
}

func TestFailingWithFiles(t *testing.T) {
	for _, fault := range []faults.Fault{
		{Call: faults.CallCreateCheckpoint, Nth: 1},
		{Call: faults.CallCheckpointWrite, Nth: 1},
		{Call: faults.CallCheckpointWrite, Nth: 2, Torn: true},
		{Call: faults.CallCheckpointCommit, Nth: 1},
		{Call: faults.CallCheckpointCommit, Nth: 1, Torn: true},
	} {
		t.Run(fmt.Sprint(fault), func(t *testing.T) {
			failing := faults.NewFailing(NewMemory())
			writeFiles(t, failing, 10, "a")
			fault.Err = syscall.ENOSPC
			failing.Fail(fault)
			_, err := tryFiles(failing, 20, "b")
			require.ErrorIs(t, err, vr.ErrNoSpace)
			if fault.Call == faults.CallCheckpointCommit && fault.Torn {
				requireFiles(t, failing, 20, "b")
			} else {
				requireFiles(t, failing, 10, "a")
			}
			failing.Fail(faults.Fault{Call: faults.CallCheckpointRead, Nth: 2})
			_, _, err = restoredFiles(failing)
			require.ErrorIs(t, err, faults.ErrInjected)
		})
	}
	plain := faults.NewFailing(struct{ vr.Storage }{NewMemory()})
	_, err := tryFiles(plain, 10)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	_, err = plain.ReceiveCheckpoint(vr.CheckpointIdentity{Meta: core.CheckpointMeta{Op: 1}, Files: true})
	require.ErrorIs(t, err, vr.ErrFileCheckpoint)
}

// The checkpoint that is to replace a damaged one usually shares files with it.
func TestAbortedTransferKeepsADamagedCheckpoint(t *testing.T) {
	identity, chunks := served(t, 30, "a", "b")
	identity.Digest[0]++
	for _, lost := range []string{filepath.Base(pathOf("", "c")), checkpointName(10)} {
		directory := created(t, LogDefault)
		disk := loadedDisk(t, directory)
		writeFiles(t, disk, 10, "a", "b", "c")
		require.NoError(t, disk.Write(vr.Batch{Replace: &core.CheckpointMeta{Op: 10}, Sync: true}))
		require.NoError(t, errors.Join(disk.Close(), os.Remove(filepath.Join(directory, lost))))
		before := storedFiles(t, directory)
		disk = notLoaded(t, directory)
		require.NotEmpty(t, loaded(t, disk).Damage)
		require.ErrorIs(t, receiveAll(disk, identity, chunks), vr.ErrChunk)
		require.Equal(t, before, storedFiles(t, directory))
	}
}

// A running replica rewrites an unreadable checkpoint as it does a damaged one. A start must not give it up.
func TestUnreadableCheckpoint(t *testing.T) {
	directory := created(t, LogDefault)
	disk := loadedDisk(t, directory)
	writeFiles(t, disk, 1, "a")
	path := pathOf(directory, "a")
	require.NoError(t, errors.Join(os.Rename(path, path+".aside"), os.Mkdir(path, 0o700)))
	held, err := disk.HoldCheckpoint()
	require.NoError(t, err)
	_, err = held.Chunk(0)
	require.ErrorIs(t, err, ErrDamaged)
	require.NoError(t, errors.Join(held.Close(), disk.Close()))

	disk = notLoaded(t, directory)
	_, err = disk.Load()
	require.ErrorAs(t, err, new(*repair.Error))
	require.NotErrorIs(t, err, ErrDamaged)
	require.NoError(t, errors.Join(disk.Close(), os.Remove(path), os.Rename(path+".aside", path)))
	requireFiles(t, loadedDisk(t, directory), 1, "a")
}
