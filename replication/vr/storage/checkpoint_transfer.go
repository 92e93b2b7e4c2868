package storage

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

const partialSuffix = ".partial"

// partialCheckpoint is a partly received checkpoint. Its file name contains the op-number and the digest, and its
// content is a prefix of the finished file.
type partialCheckpoint struct {
	identity vr.CheckpointIdentity
	path     string
	paused   pausedUnpacking
}

func (d *Disk) partialPath(identity vr.CheckpointIdentity) string {
	return filepath.Join(d.directory, checkpointName(identity.Meta.Op)+"."+hex.EncodeToString(identity.Digest[:])+partialSuffix)
}

// parsePartial parses the file name of a partial checkpoint.
func parsePartial(name string) (op core.OpNumber, digest []byte, ok bool) {
	name, ok = strings.CutSuffix(name, partialSuffix)
	if !ok {
		return 0, nil, false
	}
	name, text, ok := strings.Cut(name, ".")
	if !ok {
		return 0, nil, false
	}
	op, ok = checkpointOp(name)
	digest, err := hex.DecodeString(text)
	return op, digest, ok && err == nil && len(digest) == len(vr.CheckpointIdentity{}.Digest)
}

// findPartial looks for partial checkpoints from before a restart. It keeps the newest one if that is newer than the
// newest complete checkpoint, and removes all others.
func (d *Disk) findPartial() error {
	names, err := filepath.Glob(filepath.Join(d.directory, checkpointPrefix+"*"+partialSuffix))
	if err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	slices.Sort(names)
	for _, path := range slices.Backward(names) {
		if d.partial.path == "" {
			d.partial, err = readPartial(path)
		}
		if err == nil && path == d.partial.path && d.partial.identity.Meta.Op > d.checkpoint.Op {
			continue
		}
		if path == d.partial.path {
			d.partial = partialCheckpoint{}
		}
		if err = d.remove(path); err != nil {
			return fmt.Errorf("storage: %w", err)
		}
	}
	return nil
}

// readPartial reads the identity of a partial checkpoint. It returns the zero value if the file's name or header is
// invalid.
func readPartial(path string) (partialCheckpoint, error) {
	op, digest, ok := parsePartial(filepath.Base(path))
	if !ok {
		return partialCheckpoint{}, nil
	}
	reader, err := openCheckpoint(path, op)
	var damage *DamageError
	var format *FormatError
	if errors.As(err, &damage) || errors.As(err, &format) {
		return partialCheckpoint{}, nil
	} else if err != nil {
		return partialCheckpoint{}, err
	}
	found := partialCheckpoint{identity: vr.CheckpointIdentity{Meta: reader.meta, Files: reader.decoder.hasFiles()}, path: path}
	copy(found.identity.Digest[:], digest)
	return found, reader.Close()
}

// Unfinished returns the partly received checkpoint, if there is one.
func (d *Disk) Unfinished() (vr.CheckpointIdentity, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.partial.identity, d.partial.path != ""
}

// removePartial removes the partial checkpoint if it is not newer than op.
func (d *Disk) removePartial(op core.OpNumber) error {
	d.mu.Lock()
	old := d.partial
	if old.path == "" || old.identity.Meta.Op > op {
		d.mu.Unlock()
		return nil
	}
	d.partial = partialCheckpoint{}
	d.mu.Unlock()
	_ = old.paused.abort() // the next start removes what is left
	if err := d.remove(old.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: %w", err)
	}
	return nil
}

// ReceiveCheckpoint starts or resumes receiving a checkpoint from another replica. It first verifies the chunks that
// were already received.
func (d *Disk) ReceiveCheckpoint(identity vr.CheckpointIdentity) (vr.CheckpointReceiver, error) {
	if err := d.checkNewCheckpoint(identity.Meta); err != nil {
		return nil, err
	}
	if found, ok := d.Unfinished(); ok && found != identity {
		if err := d.removePartial(found.Meta.Op); err != nil {
			return nil, d.fail(err)
		}
	}
	path := d.partialPath(identity)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, d.failCheckpoint(err)
	}
	d.mu.Lock()
	d.partial.identity, d.partial.path = identity, path
	d.mu.Unlock()
	header := checkpointHeader{meta: identity.Meta, hasFiles: identity.Files}
	r := &fileReceiver{chunkFile: newChunkFile(d, header, filepath.Base(path), file), identity: identity}
	err = r.verify(file)
	if paused := d.swapPaused(pausedUnpacking{}); paused.unpacker != nil {
		r.unpacker, r.chunks, r.bytes = paused.unpacker, paused.chunks, paused.bytes
	}
	if err != nil {
		return nil, errors.Join(d.failCheckpoint(err), r.Abort())
	}
	if r.err != nil {
		return nil, errors.Join(r.err, r.Abort())
	}
	return r, nil
}

// fileReceiver writes a received checkpoint.
type fileReceiver struct {
	chunkFile
	identity vr.CheckpointIdentity
	done     bool
	unpacker *filestore.Receiver // nil unless the checkpoint has linked files
}

// verify reads the received chunks, and truncates the file after the last valid one. After a power loss, unsynced data
// may contain anything.
func (r *fileReceiver) verify(file *os.File) error {
	decoder, end := checkpointDecoder{source: bufio.NewReaderSize(file, chunkBytesMax)}, int64(0)
	if meta, err := decoder.header(); err == nil && meta == r.meta && decoder.hasFiles() == r.hasFiles {
		r.fileSum, end = decoder.fileSum, r.size()
		for decoder.bytes%chunkBytesMax == 0 && decoder.next() == nil {
			r.fileSum, r.chunks, r.bytes = decoder.fileSum, decoder.chunks, decoder.bytes
			_, _ = r.digest.Write(binary.LittleEndian.AppendUint32(nil, decoder.sum)) // a hash never fails
			end += chunkHeaderBytes + int64(len(decoder.unread))
		}
	}
	if err := file.Truncate(end); err != nil {
		return err
	}
	if _, err := file.Seek(end, io.SeekStart); err != nil {
		return err
	}
	if end == 0 {
		r.begin()
	}
	return nil
}

// Next is the index of the next chunk.
func (r *fileReceiver) Next() uint64 { return uint64(r.chunks) }

// Bytes is the length of the received part of the state.
func (r *fileReceiver) Bytes() uint64 { return r.bytes }

// Write verifies a chunk and writes it.
func (r *fileReceiver) Write(chunk replication.Chunk) (err error) {
	defer r.disk.pin.ExplainResult(&err)
	if r.done {
		return fmt.Errorf("storage: checkpoint of operation %d: %w", r.meta.Op, os.ErrClosed)
	}
	if r.err != nil {
		return r.err
	}
	if err := checkChunk(&chunk, uint64(r.chunks), r.bytes); err != nil {
		return err
	}
	if r.hasFiles && r.chunks == 0 && filestore.StreamHasLinks(chunk.Data) && r.disk.filesVerified.Load() {
		r.unpacker = r.disk.store.NewReceiver()
	}
	if r.unpacker != nil {
		r.unpack(chunk.Data)
	} else {
		r.add(encodeChunkHeader(uint32(chunk.Index), chunk.Data), chunk.Data)
	}
	return r.err
}

// checkChunk returns an error unless the chunk is the next one, given the chunks and bytes received so far.
func checkChunk(chunk *replication.Chunk, next, bytes uint64) error {
	return received(next, bytes).Check(transfer.Chunk{Index: chunk.Index, Checksum: chunk.Checksum, Data: chunk.Data})
}

func received(chunks, bytes uint64) transfer.Received {
	return transfer.Received{Chunks: chunks, Bytes: bytes, ChunkBytes: chunkBytesMax, ChunksMax: chunksMax}
}

// Commit verifies the digest, and makes the checkpoint durable under its final name.
func (r *fileReceiver) Commit() (err error) {
	defer r.disk.pin.ExplainResult(&err)
	if r.done {
		return fmt.Errorf("storage: checkpoint of operation %d: %w", r.meta.Op, os.ErrClosed)
	}
	if r.hasFiles {
		return r.commitFiles()
	}
	if err := received(uint64(r.chunks), r.bytes).CheckDigest(&r.identity, [sha256.Size]byte(r.digest.Sum(nil))); err != nil {
		return errors.Join(err, r.Abort())
	}
	r.end()
	if r.err != nil {
		return errors.Join(r.err, r.Abort())
	}
	r.finish()
	return r.publish()
}

// finish records that there is no partial checkpoint any more.
func (r *fileReceiver) finish() {
	r.done = true
	r.disk.mu.Lock()
	defer r.disk.mu.Unlock()
	r.disk.partial = partialCheckpoint{}
}

// Keep closes the file and keeps it, so that the transfer can resume. Unsynced data may be lost, which verify detects.
func (r *fileReceiver) Keep() (err error) {
	defer r.disk.pin.ExplainResult(&err)
	if r.done {
		return nil
	}
	r.done = true
	r.disk.swapPaused(r.takeUnpacking())
	if err := r.file.Close(); err != nil {
		return fmt.Errorf("storage: checkpoint: %w", err)
	}
	return nil
}

// Abort removes the received part.
func (r *fileReceiver) Abort() (err error) {
	defer r.disk.pin.ExplainResult(&err)
	if r.done {
		return nil
	}
	r.finish()
	return errors.Join(r.takeUnpacking().abort(), r.discard())
}

// fullChunkBytes is the size in the file of every chunk but the last.
const fullChunkBytes = chunkHeaderBytes + chunkBytesMax

var errShortChunk = errors.New("a chunk other than the last is short")

// HoldCheckpoint opens the newest checkpoint for other replicas, and computes its identity.
func (d *Disk) HoldCheckpoint() (_ vr.HeldCheckpoint, err error) {
	defer d.pin.ExplainResult(&err)
	if held := d.holdFiles(); held != nil {
		return held.serve(), nil
	}
	reader, err := d.openState()
	if err != nil {
		return nil, unreadable(d.directory, 0, err)
	}
	h := &servedFile{reader: reader, file: reader.source, identity: vr.CheckpointIdentity{Meta: reader.meta}}
	if err := h.computeDigest(); err != nil {
		op := reader.meta.Op
		return nil, errors.Join(unreadable(reader.path, op, reader.wrapError(op, err)), reader.Close())
	}
	return h, nil
}

// servedFile is a checkpoint file that other replicas are fetching.
type servedFile struct {
	reader   *checkpointReader
	file     *os.File
	identity vr.CheckpointIdentity
	bytes    uint64
	chunks   uint64
	close    sync.Once
}

// computeDigest counts the chunks and computes their digest.
func (f *servedFile) computeDigest() error {
	status, err := f.file.Stat()
	if err != nil {
		return err
	}
	size := status.Size() - checkpointHeader{meta: f.identity.Meta}.size() - checkpointEndBytes
	if size < 0 {
		return codec.ErrShort
	}
	f.chunks = uint64((size + fullChunkBytes - 1) / fullChunkBytes)
	f.bytes = uint64(size) - f.chunks*chunkHeaderBytes
	if err := f.checkEnd(status.Size()); err != nil {
		return err
	}
	sums, header := sha256.New(), make([]byte, chunkHeaderBytes)
	for index := range f.chunks {
		if err := f.readAt(header, index); err != nil {
			return err
		}
		if binary.LittleEndian.Uint32(header) != f.length(index) || uint64(binary.LittleEndian.Uint32(header[4:])) != index {
			return fmt.Errorf("chunk %d: %w", index, errShortChunk)
		}
		_, _ = sums.Write(header[8:]) // a hash never fails
	}
	sums.Sum(f.identity.Digest[:0])
	return nil
}

// checkEnd verifies the end record, and compares its chunk and byte counts with the file's size.
func (f *servedFile) checkEnd(size int64) error {
	end := make([]byte, checkpointEndBytes)
	if _, err := f.file.ReadAt(end, size-checkpointEndBytes); err != nil {
		return err
	}
	if err := codec.Verify(end, checkpointEndBytes); err != nil {
		return err
	}
	if uint64(binary.LittleEndian.Uint32(end[4:])) != f.chunks || binary.LittleEndian.Uint64(end[8:]) != f.bytes {
		return fmt.Errorf("the end record has %d chunks and %d bytes: %w", binary.LittleEndian.Uint32(end[4:]), binary.LittleEndian.Uint64(end[8:]), errShortChunk)
	}
	return nil
}

// length returns the length of a chunk, computed from the size of the file.
func (f *servedFile) length(index uint64) uint32 {
	return uint32(min(f.bytes-index*chunkBytesMax, chunkBytesMax))
}

func (f *servedFile) readAt(data []byte, index uint64) error {
	_, err := f.file.ReadAt(data, checkpointHeader{meta: f.identity.Meta}.size()+int64(index)*fullChunkBytes)
	if errors.Is(err, io.EOF) {
		return codec.ErrShort
	}
	return err
}

// Identity returns the checkpoint's identity.
func (f *servedFile) Identity() vr.CheckpointIdentity { return f.identity }

// Bytes is the length of the state.
func (f *servedFile) Bytes() uint64 { return f.bytes }

// Chunk reads and verifies a chunk.
func (f *servedFile) Chunk(index uint64) (_ replication.Chunk, err error) {
	defer f.reader.pin.ExplainResult(&err)
	if index >= f.chunks {
		return replication.Chunk{}, io.EOF
	}
	data := make([]byte, chunkHeaderBytes+f.length(index))
	if err := f.readAt(data, index); err != nil {
		op := f.identity.Meta.Op
		return replication.Chunk{}, unreadable(f.reader.path, op, f.reader.wrapError(op, err))
	}
	chunk := replication.Chunk{Index: index, Checksum: binary.LittleEndian.Uint32(data[8:]), Data: data[chunkHeaderBytes:]}
	if binary.LittleEndian.Uint32(data) != f.length(index) || uint64(binary.LittleEndian.Uint32(data[4:])) != index ||
		chunk.Checksum != chunkSum(uint32(index), chunk.Data) {
		return replication.Chunk{}, f.reader.wrapError(f.identity.Meta.Op, fmt.Errorf("chunk %d: %w", index, codec.ErrChecksum))
	}
	return chunk, nil
}

// Close closes the file.
func (f *servedFile) Close() (err error) {
	f.close.Do(func() { err = f.reader.Close() })
	return err
}
