package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

const (
	checkpointMagic       = "viewckpt"
	checkpointHeaderBytes = 40
	chunkHeaderBytes      = 12
	checkpointEndBytes    = 28
	// chunkBytesMax is the size of a chunk, which has one checksum and is buffered in memory.
	chunkBytesMax = 256 << 10
	// chunksMax exceeds the chunk count of any checkpoint, and fits a chunk index.
	chunksMax = 1 << 31
)

// checkpointHeader is the start of a checkpoint file.
type checkpointHeader struct {
	meta core.CheckpointMeta
	// hasFiles means that the chunks hold a manifest or, in a partial checkpoint, the stream that starts with it.
	hasFiles bool
}

// version returns the oldest format version that can express the header.
func (h checkpointHeader) version() uint32 {
	switch {
	case h.hasFiles:
		return fileCheckpointVersion
	case h.meta.Membership != "":
		return checkpointVersion
	default:
		return checkpointVersionOldest
	}
}

// size is the length of the encoded header.
func (h checkpointHeader) size() int64 {
	if h.version() == checkpointVersionOldest {
		return checkpointHeaderBytes
	}
	return checkpointHeaderBytes + 4 + int64(len(h.meta.Membership)) + 4
}

// encode encodes magic, version, op-number, view, hash and checksum. Versions 2 and 3 add the membership: its length,
// its bytes, and a checksum of both.
func (h checkpointHeader) encode() []byte {
	data := append(make([]byte, 0, checkpointHeaderBytes), checkpointMagic...)
	data = binary.LittleEndian.AppendUint32(data, h.version())
	data = binary.LittleEndian.AppendUint64(data, uint64(h.meta.Op))
	data = binary.LittleEndian.AppendUint64(data, uint64(h.meta.View))
	data = binary.LittleEndian.AppendUint64(data, uint64(h.meta.Hash))
	data = codec.AppendSum(data)
	if h.version() == checkpointVersionOldest {
		return data
	}
	membership := binary.LittleEndian.AppendUint32(nil, uint32(len(h.meta.Membership)))
	return append(data, codec.AppendSum(append(membership, h.meta.Membership...))...)
}

// encodeChunkHeader encodes a chunk's length, index and checksum.
func encodeChunkHeader(index uint32, data []byte) []byte {
	header := binary.LittleEndian.AppendUint32(make([]byte, 0, chunkHeaderBytes), uint32(len(data)))
	header = binary.LittleEndian.AppendUint32(header, index)
	return binary.LittleEndian.AppendUint32(header, chunkSum(index, data))
}

// chunkSum is the checksum of a chunk: over its length, its index and its bytes.
func chunkSum(index uint32, data []byte) uint32 { return transfer.Checksum(index, data) }

// encodeCheckpointEnd encodes the end record: a zero length, the chunk count, the state's size, the checksum of the
// file so far, the version, and the record's own checksum.
func encodeCheckpointEnd(version, chunks uint32, bytes uint64, fileSum uint32) []byte {
	data := binary.LittleEndian.AppendUint32(make([]byte, 0, checkpointEndBytes), 0)
	data = binary.LittleEndian.AppendUint32(data, chunks)
	data = binary.LittleEndian.AppendUint64(data, bytes)
	data = binary.LittleEndian.AppendUint32(data, fileSum)
	data = binary.LittleEndian.AppendUint32(data, version)
	return codec.AppendSum(data)
}

// encodeFile encodes a whole checkpoint file with these chunks.
func (h checkpointHeader) encodeFile(chunks [][]byte) []byte {
	data, size := h.encode(), 0
	for i, chunk := range chunks {
		data = append(append(data, encodeChunkHeader(uint32(i), chunk)...), chunk...)
		size += len(chunk)
	}
	return append(data, encodeCheckpointEnd(h.version(), uint32(len(chunks)), uint64(size), crc32.Checksum(data, codec.Castagnoli))...)
}

// checkpointWriter writes a checkpoint to a file with a temporary name.
type checkpointWriter struct {
	chunkFile
	chunk []byte
	done  bool
}

// CreateCheckpoint starts a checkpoint file. It returns ErrGap if a checkpoint of a later operation exists.
func (d *Disk) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	if err := d.checkNewCheckpoint(meta); err != nil {
		return nil, err
	}
	writer, err := d.createCheckpoint(checkpointHeader{meta: meta})
	if err != nil {
		return nil, err
	}
	return writer, nil
}

func (d *Disk) createCheckpoint(header checkpointHeader) (*checkpointWriter, error) {
	name := fmt.Sprintf("%s.%d%s", checkpointName(header.meta.Op), d.temporaries.Add(1), temporarySuffix)
	file, err := d.fs.Create(name)
	if err != nil {
		return nil, d.failCheckpoint(err)
	}
	w := &checkpointWriter{chunkFile: newChunkFile(d, header, name, file), chunk: make([]byte, 0, chunkBytesMax)}
	w.begin()
	if w.err != nil {
		return nil, errors.Join(w.err, w.Abort())
	}
	return w, nil
}

// checkNewCheckpoint returns an error if a checkpoint with this metadata may not replace the newest one.
func (d *Disk) checkNewCheckpoint(meta core.CheckpointMeta) error {
	if err := d.checkWritable(); err != nil {
		return err
	}
	if newest := d.checkpointMeta(); meta.Op < newest.Op || meta.Op == 0 {
		return fmt.Errorf("%w: invalid checkpoint at operation %d; the newest is at %d", ErrGap, meta.Op, newest.Op)
	}
	return nil
}

// failCheckpoint classifies an error that occurred before the checkpoint file had its final name. A full disk fails
// only this checkpoint, since nothing refers to its file yet; after any other error the disk cannot be trusted.
func (d *Disk) failCheckpoint(err error) error {
	err = fmt.Errorf("storage: checkpoint: %w", d.pin.Explain(wrapNoSpace(err)))
	if errors.Is(err, vr.ErrNoSpace) {
		return err
	}
	return d.fail(err)
}

// Write buffers and writes bytes of the state. An error fails the checkpoint and, unless it is an ErrNoSpace, the
// storage too.
func (w *checkpointWriter) Write(data []byte) (int, error) {
	written := 0
	for len(data) > 0 && w.err == nil {
		n := min(chunkBytesMax-len(w.chunk), len(data))
		w.chunk = append(w.chunk, data[:n]...)
		data, written = data[n:], written+n
		if len(w.chunk) == chunkBytesMax {
			w.flushChunk()
		}
	}
	return written, w.err
}

func (w *checkpointWriter) flushChunk() {
	if len(w.chunk) > 0 {
		w.add(encodeChunkHeader(w.chunks, w.chunk), w.chunk)
		w.chunk = w.chunk[:0]
	}
}

// Commit syncs the file, renames it and syncs the directory, in this order. Then it removes older checkpoints.
func (w *checkpointWriter) Commit() error {
	if w.done {
		return fmt.Errorf("storage: checkpoint of operation %d: %w", w.meta.Op, os.ErrClosed)
	}
	w.flushChunk()
	w.end()
	if w.err != nil {
		return errors.Join(w.err, w.Abort())
	}
	w.done = true
	return w.disk.pin.Explain(w.publish())
}

// Abort removes the unfinished checkpoint.
func (w *checkpointWriter) Abort() error {
	if w.done {
		return nil
	}
	w.done = true
	return w.discard()
}

// syncBytes is the most unsynced data of a checkpoint. The log's fsyncs wait while a checkpoint is synced, and syncing
// a large file at once could outlast the view-change timeout.
const syncBytes = 1 << 20

// chunkFile writes the file of a checkpoint chunk by chunk.
type chunkFile struct {
	checkpointHeader
	disk    *Disk
	name    string
	file    filestore.WritableFile
	files   *filestore.Checkpoint // those that the manifest in this file lists, or nil
	chunks  uint32
	bytes   uint64    // of the state
	synced  uint64    // part of bytes that is synced
	fileSum uint32    // checksum of all bytes written so far
	digest  hash.Hash // of the chunks' checksums
	err     error     // the first error, which all later calls return
}

func newChunkFile(d *Disk, header checkpointHeader, name string, file filestore.WritableFile) chunkFile {
	return chunkFile{checkpointHeader: header, disk: d, name: name, file: file, digest: sha256.New()}
}

// begin writes the header.
func (f *chunkFile) begin() { f.put(f.encode()) }

// add writes a chunk with its header from encodeChunkHeader.
func (f *chunkFile) add(header, data []byte) {
	f.put(header)
	f.put(data)
	f.chunks++
	f.bytes += uint64(len(data))
	_, _ = f.digest.Write(header[8:]) // a hash never fails
	if f.bytes-f.synced >= syncBytes {
		f.sync()
	}
}

// end writes the end record and makes the file durable.
func (f *chunkFile) end() {
	f.put(encodeCheckpointEnd(f.version(), f.chunks, f.bytes, f.fileSum))
	f.sync()
}

func (f *chunkFile) sync() {
	if f.err != nil {
		return
	}
	f.synced = f.bytes
	f.disk.syncs.Add(1)
	if err := f.file.Sync(); err != nil {
		f.err = f.disk.failCheckpoint(err)
	}
}

func (f *chunkFile) put(data []byte) {
	if f.err != nil {
		return
	}
	f.fileSum = crc32.Update(f.fileSum, codec.Castagnoli, data)
	if f.err = wrapNoSpace(f.disk.checkCheckpointSpace(len(data))); f.err != nil {
		return
	}
	if _, err := f.file.Write(data); err != nil {
		f.err = f.disk.failCheckpoint(err)
	}
}

// publish renames the synced file to its final name, or removes it if that fails. The previous checkpoint and its files
// are removed once the new name is durable.
func (f *chunkFile) publish() error {
	d := f.disk
	if err := f.file.Close(); err != nil {
		return errors.Join(d.failCheckpoint(err), d.fs.Remove(f.name), f.files.Release())
	}
	d.publishMu.Lock()
	defer d.publishMu.Unlock()
	if err := d.checkNewCheckpoint(f.meta); err != nil {
		return errors.Join(err, d.fs.Remove(f.name), f.files.Release())
	}
	if err := f.rename(); err != nil {
		// After any error but a full disk, either checkpoint may be the newest at the next start.
		if !errors.Is(err, vr.ErrNoSpace) { // rule: KeepBoth
			return err
		}
		return errors.Join(err, f.files.Release())
	}
	d.mu.Lock()
	d.checkpoint = f.meta
	d.mu.Unlock()
	if err := errors.Join(d.removeOlder(f.meta.Op), d.removeDamaged(f.meta.Op), d.setNewestFiles(f.files)); err != nil {
		return d.fail(err)
	}
	return nil
}

// rename gives the file its final name, durably.
func (f *chunkFile) rename() error {
	d := f.disk
	if err := d.fs.Rename(f.name, checkpointName(f.meta.Op)); err != nil {
		return errors.Join(d.failCheckpoint(err), d.fs.Remove(f.name))
	}
	d.syncs.Add(1)
	if err := d.fs.Sync(); err != nil { // rule: SyncBeforeRemoval
		return d.fail(fmt.Errorf("storage: directory: %w", err)) // the name may or may not be durable, and the log may come to depend on it
	}
	return nil
}

// discard removes the file. On a full disk it frees the space at once, because the log needs it.
func (f *chunkFile) discard() error {
	err := f.file.Close()
	if errors.Is(f.err, vr.ErrNoSpace) {
		err = errors.Join(err, f.disk.fs.Remove(f.name))
	} else {
		err = errors.Join(err, f.disk.remove(filepath.Join(f.disk.directory, f.name)))
	}
	if err = errors.Join(err, f.files.Release()); err != nil {
		return fmt.Errorf("storage: checkpoint: %w", f.disk.pin.Explain(err))
	}
	return nil
}
