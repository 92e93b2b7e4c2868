package storage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

const checkpointPrefix = "checkpoint-"

// checkpointName pads the op-number to a fixed width, so that names sort like numbers.
func checkpointName(op core.OpNumber) string {
	return fmt.Sprintf("%s%020d", checkpointPrefix, uint64(op))
}

// checkpointNames lists the finished checkpoints of a directory, oldest first.
func checkpointNames(directory string) ([]string, error) {
	entries, err := os.ReadDir(directory)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, entry := range entries {
		if _, ok := checkpointOp(entry.Name()); ok {
			names = append(names, entry.Name())
		}
	}
	slices.Sort(names)
	return names, nil
}

func checkpointOp(name string) (core.OpNumber, bool) {
	digits, ok := strings.CutPrefix(name, checkpointPrefix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	op, err := strconv.ParseUint(digits, 10, 64)
	return core.OpNumber(op), err == nil
}

// newestCheckpoint reads the header of the newest checkpoint, and removes the temporary files of an interrupted
// writer. Older checkpoints stay until the next Commit. It returns a *DamageError if the newest file is damaged or
// unreadable.
func newestCheckpoint(directory string) (core.CheckpointMeta, error) {
	leftovers, err := filepath.Glob(filepath.Join(directory, checkpointPrefix+"*"+temporarySuffix))
	if err != nil {
		return core.CheckpointMeta{}, fmt.Errorf("storage: %w", err)
	}
	for _, path := range leftovers {
		if err := os.Remove(path); err != nil {
			return core.CheckpointMeta{}, fmt.Errorf("storage: %w", err)
		}
	}
	names, err := checkpointNames(directory)
	if err != nil {
		return core.CheckpointMeta{}, fmt.Errorf("storage: %w", err)
	}
	if len(names) == 0 {
		return core.CheckpointMeta{}, nil
	}
	name := names[len(names)-1]
	op, _ := checkpointOp(name)
	reader, err := openCheckpoint(filepath.Join(directory, name), op)
	if err != nil {
		return core.CheckpointMeta{}, unreadable(directory, op, err)
	}
	return reader.meta, reader.Close()
}

// OpenCheckpoint opens the newest checkpoint. Read returns only data from verified chunks, but the file as a whole is
// verified only when Read returns io.EOF. The reader stays valid if a newer checkpoint replaces this one. It
// returns vr.ErrFileCheckpoint for a checkpoint of files.
func (d *Disk) OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error) {
	reader, err := d.openState()
	if err != nil {
		return core.CheckpointMeta{}, nil, d.pin.Explain(err)
	}
	return reader.meta, reader, nil
}

// openState opens the newest checkpoint, which must have no files.
func (d *Disk) openState() (*checkpointReader, error) {
	reader, err := d.openNewest()
	if err == nil && reader.decoder.hasFiles() {
		return nil, errors.Join(vr.ErrFileCheckpoint, reader.Close())
	}
	return reader, err
}

// openNewest opens the checkpoint file of the newest checkpoint.
func (d *Disk) openNewest() (*checkpointReader, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, ErrClosed
	}
	if d.checkpoint.Op == 0 {
		return nil, vr.ErrNoCheckpoint
	}
	path := filepath.Join(d.directory, checkpointName(d.checkpoint.Op))
	reader, err := openCheckpoint(path, d.checkpoint.Op)
	if err != nil {
		return nil, err
	}
	if reader.meta != d.checkpoint {
		return nil, errors.Join(
			damaged(path, d.checkpoint.Op, "the header has %+v, want %+v", reader.meta, d.checkpoint), reader.Close())
	}
	reader.pin = d.pin
	d.addReader(path)
	reader.onClose = sync.OnceFunc(func() { d.releaseReader(path) })
	return reader, nil
}

// openCheckpoint opens the file of the checkpoint of operation op.
func openCheckpoint(path string, op core.OpNumber) (*checkpointReader, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("storage: %w", err)
	}
	reader := &checkpointReader{decoder: checkpointDecoder{source: bufio.NewReaderSize(file, chunkBytesMax)}, path: path, file: file, source: file}
	if reader.meta, err = reader.decoder.header(); err == nil && reader.meta.Op != op {
		err = fmt.Errorf("the header has operation %d", reader.meta.Op)
	}
	if err != nil {
		return nil, errors.Join(reader.wrapError(op, err), file.Close())
	}
	return reader, nil
}

// checkpointReader reads a checkpoint file; its errors name the file.
type checkpointReader struct {
	decoder checkpointDecoder
	meta    core.CheckpointMeta
	path    string
	pin     *dirpin.Dir // of the directory, or nil
	file    io.Closer
	source  *os.File // the open file, unless the data is in memory
	onClose func()   // called by Close; may be nil
}

// Read returns verified bytes.
func (r *checkpointReader) Read(data []byte) (int, error) {
	n, err := r.decoder.Read(data)
	if err != nil && err != io.EOF { //nolint:errorlint // io.Reader requires io.EOF itself, not an error that wraps it
		err = r.pin.Explain(r.wrapError(r.meta.Op, err))
	}
	return n, err
}

// Close closes the file.
func (r *checkpointReader) Close() error {
	if r.onClose != nil {
		r.onClose()
	}
	return r.file.Close()
}

func (r *checkpointReader) wrapError(op core.OpNumber, err error) error {
	var format *FormatError
	var path *os.PathError
	switch {
	case errors.As(err, &format):
		format.File = r.path
		return format
	case errors.As(err, &path):
		return fmt.Errorf("storage: %w", err)
	}
	damage := damaged(r.path, op, "the checkpoint")
	damage.Err = err
	return damage
}

// checkpointDecoder verifies the bytes of a checkpoint file and extracts the state.
type checkpointDecoder struct {
	source  *bufio.Reader
	version uint32
	fileSum uint32
	chunks  uint32
	bytes   uint64
	sum     uint32 // of the last chunk
	chunk   []byte
	unread  []byte // verified bytes of chunk that Read has not returned yet
	err     error
}

func (d *checkpointDecoder) header() (core.CheckpointMeta, error) {
	data := make([]byte, checkpointHeaderBytes)
	if err := d.readFull(data); err != nil {
		return core.CheckpointMeta{}, err
	}
	if string(data[:len(checkpointMagic)]) != checkpointMagic {
		return core.CheckpointMeta{}, codec.ErrMagic
	}
	if err := codec.Verify(data, checkpointHeaderBytes); err != nil {
		return core.CheckpointMeta{}, err
	}
	d.version = binary.LittleEndian.Uint32(data[8:])
	if d.version < checkpointVersionOldest || d.version > fileCheckpointVersion {
		return core.CheckpointMeta{}, &FormatError{Found: d.version, Want: fileCheckpointVersion}
	}
	meta := core.CheckpointMeta{
		Op:   core.OpNumber(binary.LittleEndian.Uint64(data[12:])),
		View: core.ViewNumber(binary.LittleEndian.Uint64(data[20:])),
		Hash: core.Hash(binary.LittleEndian.Uint64(data[28:])),
	}
	if d.version == checkpointVersionOldest {
		return meta, nil
	}
	var err error
	meta.Membership, err = d.membership()
	return meta, err
}

// hasFiles reports whether the header was that of a checkpoint of files.
func (d *checkpointDecoder) hasFiles() bool { return d.version == fileCheckpointVersion }

// membershipBytesMax is larger than any membership.
const membershipBytesMax = 1 << 16

// membership reads the membership that follows the header from version 2 on. It may be empty in version 3.
func (d *checkpointDecoder) membership() (core.EncodedMembership, error) {
	length := make([]byte, 4)
	if err := d.readFull(length); err != nil {
		return "", err
	}
	size := binary.LittleEndian.Uint32(length)
	if size == 0 && !d.hasFiles() || size > membershipBytesMax {
		return "", fmt.Errorf("invalid membership length %d", size)
	}
	data := append(length, make([]byte, size+4)...)
	if err := d.readFull(data[4:]); err != nil {
		return "", err
	}
	if err := codec.Verify(data, len(data)); err != nil || size == 0 {
		return "", err
	}
	membership := core.EncodedMembership(data[4 : 4+size])
	_, err := membership.Decode()
	return membership, err
}

// Read returns bytes of the state, each only after its chunk has been verified.
func (d *checkpointDecoder) Read(data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	for len(d.unread) == 0 && d.err == nil {
		d.err = d.next()
	}
	if len(d.unread) == 0 {
		return 0, d.err
	}
	n := copy(data, d.unread)
	d.unread = d.unread[n:]
	return n, nil
}

// next reads one chunk, or the end record, for which it returns io.EOF.
func (d *checkpointDecoder) next() error {
	before := d.fileSum
	header := make([]byte, chunkHeaderBytes)
	if err := d.readFull(header); err != nil {
		return err
	}
	length, index := binary.LittleEndian.Uint32(header), binary.LittleEndian.Uint32(header[4:])
	if index != d.chunks {
		return fmt.Errorf("got chunk %d, want %d", index, d.chunks)
	}
	if length == 0 {
		return d.readEnd(header, before)
	}
	if length > chunkBytesMax {
		return fmt.Errorf("chunk %d has %d bytes", index, length)
	}
	if d.chunk == nil {
		d.chunk = make([]byte, chunkBytesMax)
	}
	data := d.chunk[:length]
	if err := d.readFull(data); err != nil {
		return err
	}
	if d.sum = binary.LittleEndian.Uint32(header[8:]); d.sum != chunkSum(index, data) {
		return fmt.Errorf("chunk %d: %w", index, codec.ErrChecksum)
	}
	d.chunks++
	d.bytes += uint64(length)
	d.unread = data
	return nil
}

// readEnd reads the rest of the end record, whose first bytes are start. It verifies the record, and that the file ends
// there.
func (d *checkpointDecoder) readEnd(start []byte, fileSum uint32) error {
	data := append(make([]byte, 0, checkpointEndBytes), start...)[:checkpointEndBytes]
	if err := d.readFull(data[len(start):]); err != nil {
		return err
	}
	if err := codec.Verify(data, checkpointEndBytes); err != nil {
		return err
	}
	if binary.LittleEndian.Uint64(data[8:]) != d.bytes || binary.LittleEndian.Uint32(data[16:]) != fileSum ||
		binary.LittleEndian.Uint32(data[20:]) != d.version {
		return codec.ErrChecksum
	}
	if _, err := d.source.ReadByte(); err == nil {
		return errors.New("trailing data after the end record")
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	return io.EOF
}

// readFull fills data and adds it to the file's checksum.
func (d *checkpointDecoder) readFull(data []byte) error {
	if _, err := io.ReadFull(d.source, data); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return codec.ErrShort
		}
		return err
	}
	d.fileSum = crc32.Update(d.fileSum, codec.Castagnoli, data)
	return nil
}
