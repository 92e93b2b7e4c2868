package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// chunked returns a checkpoint's identity and chunks, as a peer sends them.
func chunked(meta core.CheckpointMeta, state []byte) (vr.CheckpointIdentity, []replication.Chunk) {
	memory := NewMemory()
	writer, err := memory.CreateCheckpoint(meta)
	if err == nil {
		_, err = writer.Write(state)
	}
	if err = errors.Join(err, writer.Commit()); err != nil {
		panic(err)
	}
	held, err := memory.HoldCheckpoint()
	if err != nil {
		panic(err)
	}
	var chunks []replication.Chunk
	for {
		chunk, err := held.Chunk(uint64(len(chunks)))
		if err != nil {
			return held.Identity(), chunks
		}
		chunks = append(chunks, chunk)
	}
}

func receiver(t *testing.T, storage vr.Storage, identity vr.CheckpointIdentity) vr.CheckpointReceiver {
	t.Helper()
	r, err := storage.ReceiveCheckpoint(identity)
	require.NoError(t, err)
	return r
}

// A checkpoint's identity, chunks and length depend only on its bytes, not on the kind of storage.
func TestAllStoragesServeTheSameChunks(t *testing.T) {
	for _, size := range []int{0, 1, chunkBytesMax - 1, chunkBytesMax, chunkBytesMax + 1, 3*chunkBytesMax + 17} {
		meta := core.CheckpointMeta{Op: 9, View: 3, Hash: 12345}
		identity, chunks := chunked(meta, randomBytes(size))
		forEachStorage(t, func(t *testing.T, storage vr.Storage, reopen func(vr.Storage) vr.Storage) {
			_, err := storage.HoldCheckpoint()
			require.ErrorIs(t, err, vr.ErrNoCheckpoint)
			writeCheckpoint(t, storage, meta, randomBytes(size))
			for range 2 {
				held, err := storage.HoldCheckpoint()
				require.NoError(t, err)
				require.Equal(t, identity, held.Identity())
				require.EqualValues(t, size, held.Bytes())
				for i := range chunks {
					chunk, err := held.Chunk(uint64(i))
					require.NoError(t, err)
					require.Equal(t, chunks[i].Checksum, chunk.Checksum)
					require.True(t, bytes.Equal(chunks[i].Data, chunk.Data))
				}
				_, err = held.Chunk(uint64(len(chunks)))
				require.ErrorIs(t, err, io.EOF)
				require.NoError(t, held.Close())
				storage = reopen(storage)
			}
		})
	}
}

// A transfer resumes across restarts, and yields the sender's checkpoint.
func TestCheckpointTransferResumes(t *testing.T) {
	state, meta := randomBytes(3*chunkBytesMax+17), core.CheckpointMeta{Op: 9, View: 3, Hash: 12345}
	identity, chunks := chunked(meta, state)
	forEachStorage(t, func(t *testing.T, storage vr.Storage, reopen func(vr.Storage) vr.Storage) {
		writeCheckpoint(t, storage, core.CheckpointMeta{Op: 1}, []byte("one"))
		_, ok := storage.Unfinished()
		require.False(t, ok)
		for i, chunk := range chunks {
			r := receiver(t, storage, identity)
			require.EqualValues(t, i, r.Next())
			require.EqualValues(t, i*chunkBytesMax, r.Bytes())
			require.NoError(t, r.Write(chunk))
			require.NoError(t, r.Keep())
			require.NoError(t, r.Abort(), "this call now has no effect")
			if storage.Durability() != DurabilityMemory { // that mode loses a partial checkpoint on restart
				storage = reopen(storage)
			}
			found, ok := storage.Unfinished()
			require.True(t, ok)
			require.Equal(t, identity, found)
			newest, _ := readCheckpoint(t, storage)
			require.EqualValues(t, 1, newest.Op, "a partial checkpoint is not loaded")
		}
		r := receiver(t, storage, identity)
		require.EqualValues(t, len(chunks), r.Next())
		require.NoError(t, r.Commit())
		require.Error(t, r.Commit(), "once")
		_, ok = storage.Unfinished()
		require.False(t, ok)
		newest, got := readCheckpoint(t, storage)
		require.Equal(t, meta, newest)
		require.True(t, bytes.Equal(state, got))
		_, err := storage.ReceiveCheckpoint(vr.CheckpointIdentity{Meta: core.CheckpointMeta{Op: 8}})
		require.ErrorIs(t, err, ErrGap)
	})
}

// An invalid chunk is rejected without losing the chunks already received.
func TestInvalidChunkIsRejected(t *testing.T) {
	identity, chunks := chunked(core.CheckpointMeta{Op: 9}, randomBytes(2*chunkBytesMax+5))
	corrupted := bytes.Clone(chunks[1].Data)
	corrupted[1000] ^= 4
	forEachStorage(t, func(t *testing.T, storage vr.Storage, _ func(vr.Storage) vr.Storage) {
		r := receiver(t, storage, identity)
		require.NoError(t, r.Write(chunks[0]))
		for _, bad := range []replication.Chunk{
			chunks[0],
			chunks[2],
			{},
			{Index: 1, Checksum: chunks[1].Checksum},
			{Index: 1, Checksum: chunks[1].Checksum + 1, Data: chunks[1].Data},
			{Index: 1, Checksum: chunks[1].Checksum, Data: corrupted},
			{Index: 1, Checksum: chunks[1].Checksum, Data: corrupted[1:]},
			{Index: 1, Data: make([]byte, chunkBytesMax+1)},
			{Index: 1 << 40},
		} {
			require.ErrorIs(t, r.Write(bad), vr.ErrChunk)
			require.EqualValues(t, 1, r.Next())
		}
		require.NoError(t, r.Write(chunks[1]))
		require.NoError(t, r.Write(chunks[2]))
		require.ErrorIs(t, r.Write(replication.Chunk{Index: 3, Checksum: chunkSum(3, []byte("x")), Data: []byte("x")}), vr.ErrChunk, "after one that is not full")
		require.NoError(t, r.Commit())

		// Each chunk is valid, but together they form a different checkpoint.
		other, _ := chunked(core.CheckpointMeta{Op: 10}, randomBytes(17))
		_, chunks := chunked(core.CheckpointMeta{Op: 10}, randomBytes(18))
		r = receiver(t, storage, other)
		require.NoError(t, r.Write(chunks[0]))
		require.ErrorIs(t, r.Commit(), vr.ErrChunk)
		_, ok := storage.Unfinished()
		require.False(t, ok, "it is of no use")
		newest, _ := readCheckpoint(t, storage)
		require.EqualValues(t, 9, newest.Op)
		require.NoError(t, storage.Write(vr.Batch{Sync: true}), "it was not the disk that failed")
	})
}

// A partial checkpoint is removed when another transfer starts, when a newer local checkpoint exists, and by Open.
func TestObsoletePartialCheckpointsAreRemoved(t *testing.T) {
	first, chunks := chunked(core.CheckpointMeta{Op: 5}, randomBytes(2*chunkBytesMax))
	second, others := chunked(core.CheckpointMeta{Op: 5}, randomBytes(2*chunkBytesMax+1))
	directory := created(t, LogDefault)
	disk := opened(t, directory)
	parts := func() []string {
		names, err := filepath.Glob(filepath.Join(directory, "*"+partialSuffix))
		require.NoError(t, err)
		return names
	}
	keep := func(identity vr.CheckpointIdentity, chunk replication.Chunk) {
		r := receiver(t, disk, identity)
		require.NoError(t, r.Write(chunk))
		require.NoError(t, r.Keep())
		require.Len(t, parts(), 1)
	}
	keep(first, chunks[0])
	keep(second, others[0])
	r := receiver(t, disk, second)
	require.EqualValues(t, 1, r.Next())
	require.NoError(t, r.Abort())
	require.Empty(t, parts())
	keep(second, others[0])
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 4}, []byte("below"))
	require.Len(t, parts(), 1)
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 5}, []byte("as new"))
	require.Empty(t, parts())

	third, chunks := chunked(core.CheckpointMeta{Op: 7}, randomBytes(2*chunkBytesMax))
	keep(third, chunks[0])
	kept, err := os.ReadFile(parts()[0])
	require.NoError(t, err)
	require.NoError(t, disk.Close())
	for _, name := range []string{
		"checkpoint-00000000000000000006.00" + partialSuffix, "checkpoint-x" + partialSuffix, "checkpoint-00000000000000000005" + partialSuffix,
		filepath.Base(disk.partialPath(vr.CheckpointIdentity{Meta: core.CheckpointMeta{Op: 5}})),
		filepath.Base(disk.partialPath(vr.CheckpointIdentity{Meta: core.CheckpointMeta{Op: 8}})),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), kept, 0o600))
	}
	disk = opened(t, directory)
	require.Len(t, parts(), 1)
	found, ok := disk.Unfinished()
	require.True(t, ok)
	require.Equal(t, third, found)
}

// If a partial checkpoint is truncated or corrupted, only its valid prefix is used, and the finished checkpoint is
// intact.
func TestPartialCheckpointIsVerifiedOnResume(t *testing.T) {
	state := randomBytes(3*chunkBytesMax + 17)
	identity, chunks := chunked(core.CheckpointMeta{Op: 9, View: 1, Hash: 5}, state)
	directory := created(t, LogDefault)
	disk := opened(t, directory)
	r := receiver(t, disk, identity)
	for _, chunk := range chunks {
		require.NoError(t, r.Write(chunk))
	}
	require.NoError(t, r.Keep())
	path := disk.partialPath(identity)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	ended := append(bytes.Clone(whole), encodeCheckpointEnd(checkpointVersionOldest, 4, uint64(len(state)), 77)...)
	require.NoError(t, disk.Close())
	second := checkpointHeaderBytes + fullChunkBytes
	for name, test := range map[string]struct {
		data []byte
		next int
	}{
		"nothing":                 {nil, 0},
		"a part of the header":    {whole[:checkpointHeaderBytes-1], 0},
		"the header":              {whole[:checkpointHeaderBytes], 0},
		"a chunk":                 {whole[:second], 1},
		"a chunk and a beginning": {whole[:second+5], 1},
		"two chunks but a byte":   {whole[:second+fullChunkBytes-1], 1},
		"all":                     {whole, 4},
		"all, with an end":        {ended, 4},
		"a bit":                   {flipped(whole, second+chunkHeaderBytes+100), 1},
		"an index":                {flipped(whole, second+4), 1},
		"a length":                {flipped(whole, second+2), 1},
		"a bit of the header":     {flipped(whole, 14), 0},
		"zeros":                   {append(bytes.Clone(whole[:second]), make([]byte, fullChunkBytes)...), 1},
	} {
		t.Run(name, func(t *testing.T) {
			here := t.TempDir()
			copyDirectory(t, directory, here)
			require.NoError(t, os.WriteFile(filepath.Join(here, filepath.Base(path)), test.data, 0o600))
			disk := opened(t, here)
			r := receiver(t, disk, identity)
			require.EqualValues(t, test.next, r.Next())
			for _, chunk := range chunks[test.next:] {
				require.NoError(t, r.Write(chunk))
			}
			require.NoError(t, r.Commit())
			_, got := readCheckpoint(t, disk)
			require.True(t, bytes.Equal(state, got))
		})
	}
}

func flipped(data []byte, at int) []byte {
	data = bytes.Clone(data)
	data[at] ^= 1
	return data
}

// The directory is usable after a crash at each step of a fetch.
func TestKillDuringAReceivedCheckpoint(t *testing.T) {
	state := randomBytes(2*chunkBytesMax + 17)
	entries := chain(0, 1, 20, 1, 100)
	meta := core.CheckpointMeta{Op: 20, View: 1, Hash: entries[19].Hash}
	identity, chunks := chunked(meta, state)
	directory := created(t, LogDefault)
	disk := opened(t, directory)
	require.NoError(t, disk.Write(vr.Batch{Entries: entries, Sync: true}))
	first := core.CheckpointMeta{Op: 10, View: 1, Hash: entries[9].Hash}
	writeCheckpoint(t, disk, first, []byte("first"))
	// check continues with what remains if the process is killed now.
	check := func(next int) {
		t.Helper()
		directory := crashImage(t, directory)
		all, err := readAll(directory)
		require.NoError(t, err)
		require.Equal(t, storedState{loaded: vr.Loaded{Checkpoint: first, Entries: entries}, meta: first, state: "first"}, all)
		disk := opened(t, directory)
		r := receiver(t, disk, identity)
		require.EqualValues(t, next, r.Next())
		for _, chunk := range chunks[next:] {
			require.NoError(t, r.Write(chunk))
		}
		require.NoError(t, r.Commit())
		newest, got := readCheckpoint(t, disk)
		require.Equal(t, meta, newest)
		require.True(t, bytes.Equal(state, got))
	}
	check(0)
	r := receiver(t, disk, identity)
	check(0)
	for i, chunk := range chunks {
		require.NoError(t, r.Write(chunk))
		check(i + 1)
	}
	r.(*fileReceiver).end()
	check(3)
	require.NoError(t, r.(*fileReceiver).publish())
	all, err := readAll(crashImage(t, directory))
	require.NoError(t, err)
	require.Equal(t, meta, all.meta)
	require.Equal(t, string(state), all.state)
}

// A checkpoint that is being served stays readable after a newer one replaces it. Its file is truncated afterwards.
func TestServedCheckpointSurvivesReplacement(t *testing.T) {
	directory := created(t, LogDefault)
	storage := opened(t, directory)
	disk := storage
	state := randomBytes(40 * chunkBytesMax)
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 5}, state)
	held, err := disk.HoldCheckpoint()
	require.NoError(t, err)
	again, err := disk.HoldCheckpoint()
	require.NoError(t, err)
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 6}, []byte("six"))
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 7}, []byte("seven"))
	require.NoError(t, again.Close())
	disk.truncators.Wait()
	for index := range uint64(40) {
		chunk, err := held.Chunk(index)
		require.NoError(t, err)
		require.True(t, bytes.Equal(state[index*chunkBytesMax:][:chunkBytesMax], chunk.Data))
	}
	file := held.(*servedFile).file
	watched, err := os.Open(fmt.Sprint("/proc/self/fd/", file.Fd()))
	require.NoError(t, err)
	defer watched.Close()
	require.NoError(t, held.Close())
	require.NoError(t, held.Close())
	disk.truncators.Wait()
	status, err := watched.Stat()
	require.NoError(t, err)
	require.LessOrEqual(t, status.Size(), int64(truncateStepBytes), "the file was truncated gradually")
	require.Empty(t, disk.files)
}

// Damage fails either HoldCheckpoint or the read of the affected chunk.
func TestDamagedCheckpointIsNotServed(t *testing.T) {
	directory := created(t, LogDefault)
	disk := opened(t, directory)
	writeCheckpoint(t, disk, core.CheckpointMeta{Op: 5}, randomBytes(2*chunkBytesMax+9))
	path := filepath.Join(directory, checkpointName(5))
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for at := 0; at < len(whole); at += 1 + at/9*2 {
		require.NoError(t, os.WriteFile(path, flipped(whole, at), 0o600))
		err := readServed(disk)
		require.ErrorIs(t, err, ErrDamaged, "byte %d", at)
	}
	for _, cut := range []int{0, 39, 40, 68, 100, len(whole) - fullChunkBytes, len(whole) - 1} {
		require.NoError(t, os.WriteFile(path, whole[:cut], 0o600))
		require.ErrorIs(t, readServed(disk), ErrDamaged, "%d bytes", cut)
	}
	require.NoError(t, os.WriteFile(path, whole, 0o600))
	require.NoError(t, readServed(disk))
}

func readServed(storage vr.Storage) error {
	held, err := storage.HoldCheckpoint()
	if err != nil {
		return err
	}
	defer held.Close()
	for index := uint64(0); ; index++ {
		if _, err := held.Chunk(index); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// FuzzPartial: for any content of the file, only a correct beginning of the checkpoint is used, and the finished
// checkpoint is intact.
func FuzzPartial(f *testing.F) {
	state, meta := randomBytes(600), core.CheckpointMeta{Op: 9, View: 1, Hash: 5}
	identity, chunks := chunked(meta, state)
	file := encodeCheckpoint(meta, [][]byte{state})
	f.Add(file)
	f.Add(file[:len(file)-checkpointEndBytes])
	f.Add(file[:100])
	f.Add(encodeCheckpoint(meta, [][]byte{state[:300], state[300:]}))
	f.Add(binary.LittleEndian.AppendUint32(bytes.Clone(file[:checkpointHeaderBytes]), 600))
	directory := f.TempDir()
	require.NoError(f, Create(directory))
	f.Fuzz(func(t *testing.T, data []byte) {
		here := t.TempDir()
		copyDirectory(t, directory, here)
		path := (&Disk{directory: here}).partialPath(identity)
		require.NoError(t, os.WriteFile(path, data, 0o600))
		disk, err := Open(here, Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, disk.Close()) }()
		r, err := disk.ReceiveCheckpoint(identity)
		require.NoError(t, err)
		for r.Next() < uint64(len(chunks)) && err == nil {
			err = r.Write(chunks[r.Next()])
		}
		if err == nil {
			err = r.Commit()
		}
		if err != nil { // the file had valid chunks of another checkpoint
			require.ErrorIs(t, err, vr.ErrChunk)
			return
		}
		held, err := disk.HoldCheckpoint()
		require.NoError(t, err)
		require.Equal(t, identity, held.Identity())
		require.NoError(t, held.Close())
	})
}
