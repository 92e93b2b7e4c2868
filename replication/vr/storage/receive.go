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

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

const partialName = ".partial"

// partial is a partly received checkpoint of another replica. Its file name has the op-number and the digest; its
// content is the beginning of the finished checkpoint file.
type partial struct {
	identity vr.CheckpointIdentity
	path     string
}

func (d *Disk) partialPath(identity vr.CheckpointIdentity) string {
	return filepath.Join(d.directory, checkpointName(identity.Meta.Op)+"."+hex.EncodeToString(identity.Digest[:])+partialName)
}

// parsePartial parses such a file name.
func parsePartial(name string) (op core.OpNumber, digest []byte, ok bool) {
	name, ok = strings.CutSuffix(name, partialName)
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

// findPartial looks for a partial checkpoint that an earlier process has left. It keeps the newest one if it is newer
// than the newest checkpoint, and removes all others.
func (d *Disk) findPartial() error {
	names, err := filepath.Glob(filepath.Join(d.directory, checkpointPrefix+"*"+partialName))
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
			d.partial = partial{}
		}
		if err = d.remove(path); err != nil {
			return fmt.Errorf("storage: %w", err)
		}
	}
	return nil
}

// readPartial reads the identity of a partial checkpoint from its file; the zero value if it cannot be determined.
func readPartial(path string) (partial, error) {
	op, digest, ok := parsePartial(filepath.Base(path))
	if !ok {
		return partial{}, nil
	}
	reader, err := openCheckpoint(path, op)
	var damage *DamageError
	var format *FormatError
	if errors.As(err, &damage) || errors.As(err, &format) {
		return partial{}, nil
	} else if err != nil {
		return partial{}, err
	}
	found := partial{identity: vr.CheckpointIdentity{Meta: reader.meta}, path: path}
	copy(found.identity.Digest[:], digest)
	return found, reader.Close()
}

// Unfinished returns the partly received checkpoint, if there is one.
func (d *Disk) Unfinished() (vr.CheckpointIdentity, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.partial.identity, d.partial.path != ""
}

// keepPartial removes the partial checkpoint if it is not newer than op.
func (d *Disk) keepPartial(op core.OpNumber) error {
	d.mu.Lock()
	old := d.partial
	if old.path == "" || old.identity.Meta.Op > op {
		d.mu.Unlock()
		return nil
	}
	d.partial = partial{}
	d.mu.Unlock()
	if err := d.remove(old.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("storage: %w", err)
	}
	return nil
}

// ReceiveCheckpoint starts or continues receiving a checkpoint of another replica. It verifies everything received so
// far.
func (d *Disk) ReceiveCheckpoint(identity vr.CheckpointIdentity) (vr.CheckpointReceiver, error) {
	if err := d.joins(identity.Meta); err != nil {
		return nil, err
	}
	if found, ok := d.Unfinished(); ok && found != identity {
		if err := d.keepPartial(found.Meta.Op); err != nil {
			return nil, d.fail(err)
		}
	}
	path := d.partialPath(identity)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, d.failCheckpoint(err)
	}
	d.mu.Lock()
	d.partial = partial{identity: identity, path: path}
	d.mu.Unlock()
	r := &receiverFile{chunkFile: newChunkFile(d, identity.Meta, file), identity: identity}
	if err := r.verify(); err != nil {
		return nil, errors.Join(d.failCheckpoint(err), r.Abort())
	}
	if r.err != nil {
		return nil, errors.Join(r.err, r.Abort())
	}
	return r, nil
}

// receiverFile writes a received checkpoint.
type receiverFile struct {
	chunkFile
	identity vr.CheckpointIdentity
	done     bool
}

// verify reads the received part chunk by chunk, and cuts off what is unusable: after a power cut, data that was not
// synced may be anything.
func (r *receiverFile) verify() error {
	decoder, end := checkpointDecoder{source: bufio.NewReaderSize(r.file, chunkBytesMax)}, int64(0)
	if meta, err := decoder.header(); err == nil && meta == r.meta {
		r.whole, end = decoder.whole, headerBytes(meta)
		for decoder.bytes%chunkBytesMax == 0 && decoder.next() == nil {
			r.whole, r.chunks, r.bytes = decoder.whole, decoder.chunks, decoder.bytes
			_, _ = r.digest.Write(binary.LittleEndian.AppendUint32(nil, decoder.sum)) // a hash never fails
			end += chunkHeaderBytes + int64(len(decoder.left))
		}
	}
	if err := r.file.Truncate(end); err != nil {
		return err
	}
	if _, err := r.file.Seek(end, io.SeekStart); err != nil {
		return err
	}
	if end == 0 {
		r.begin()
	}
	return nil
}

// Next is the index of the next chunk.
func (r *receiverFile) Next() uint64 { return uint64(r.chunks) }

// Bytes is the length of the received part of the state.
func (r *receiverFile) Bytes() uint64 { return r.bytes }

// Write verifies a chunk and writes it.
func (r *receiverFile) Write(chunk replication.Chunk) error {
	if r.done {
		return fmt.Errorf("storage: checkpoint of operation %d: %w", r.meta.Op, os.ErrClosed)
	}
	if r.err != nil {
		return r.err
	}
	if err := checkChunk(&chunk, uint64(r.chunks), r.bytes); err != nil {
		return err
	}
	r.add(encodeChunkHeader(uint32(chunk.Index), chunk.Data), chunk.Data)
	return r.err
}

// checkChunk returns an error unless the chunk is the next one, given the chunks and bytes received so far.
func checkChunk(chunk *replication.Chunk, next, bytes uint64) error {
	return received(next, bytes).Check(transfer.Chunk{Index: chunk.Index, Checksum: chunk.Checksum, Data: chunk.Data}, 0)
}

func received(chunks, bytes uint64) transfer.Received {
	return transfer.Received{Chunks: chunks, Bytes: bytes, ChunkBytes: chunkBytesMax, ChunksMax: chunksMax}
}

// Commit makes the checkpoint durable under its final name, like one that was written here.
func (r *receiverFile) Commit() error {
	if r.done {
		return fmt.Errorf("storage: checkpoint of operation %d: %w", r.meta.Op, os.ErrClosed)
	}
	if err := received(uint64(r.chunks), r.bytes).CheckDigest(&r.identity, [sha256.Size]byte(r.digest.Sum(nil)), 0); err != nil {
		return errors.Join(err, r.Abort())
	}
	if r.end(); r.err != nil {
		return errors.Join(r.err, r.Abort())
	}
	r.finish()
	return r.publish()
}

// finish records that there is no partial checkpoint any more.
func (r *receiverFile) finish() {
	r.done = true
	r.disk.mu.Lock()
	defer r.disk.mu.Unlock()
	r.disk.partial = partial{}
}

// Keep leaves the received part. Data that is not synced may be lost; verify detects that.
func (r *receiverFile) Keep() error {
	if r.done {
		return nil
	}
	r.done = true
	if err := r.file.Close(); err != nil {
		return fmt.Errorf("storage: checkpoint: %w", err)
	}
	return nil
}

// Abort removes the received part.
func (r *receiverFile) Abort() error {
	if r.done {
		return nil
	}
	r.finish()
	return r.drop()
}
