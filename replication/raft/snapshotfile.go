package raft

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/fsutil"
)

// The format of a snapshot file: the magic; a header, preceded by its length and checksum; blocks of the state, each
// preceded by its length, index and checksum; and an empty block, whose index is the number of blocks. See
// docs/FORMATS.md.
const (
	snapshotMagic     = "VLRAFT01"
	snapshotPrefix    = "snapshot-"
	temporarySuffix   = ".tmp"
	snapshotBlockMax  = 256 << 10
	snapshotHeaderMax = 1 << 20
)

// snapshotHeader is the metadata in a snapshot file.
type snapshotHeader struct {
	Index              uint64 `json:"index"`
	Term               uint64 `json:"term"`
	Configuration      []byte `json:"configuration"` // as hashicorp/raft encodes it
	ConfigurationIndex uint64 `json:"configuration_index"`
}

// fileBackend stores snapshots in a directory.
type fileBackend struct {
	directory string
	storage   *Storage
}

func (k *fileBackend) path(id string) string { return filepath.Join(k.directory, snapshotPrefix+id) }

type fileWriter struct {
	backend *fileBackend
	id      string
	file    *os.File
	out     *bufio.Writer
	block   []byte
	index   uint32
}

func (k *fileBackend) create(meta hraft.SnapshotMeta) (snapshotWriter, error) {
	header, err := json.Marshal(snapshotHeader{
		Index: meta.Index, Term: meta.Term, Configuration: hraft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	})
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(k.directory, snapshotPrefix+meta.ID+".*"+temporarySuffix)
	if err != nil {
		return nil, err
	}
	d := &fileWriter{backend: k, id: meta.ID, file: file, out: bufio.NewWriterSize(file, snapshotBlockMax)}
	head := binary.LittleEndian.AppendUint32([]byte(snapshotMagic), uint32(len(header)))
	head = binary.LittleEndian.AppendUint32(head, crc32.Checksum(header, castagnoli))
	if _, err := d.out.Write(append(head, header...)); err != nil {
		d.abort()
		return nil, err
	}
	return d, nil
}

// Write buffers data for the next block.
func (d *fileWriter) Write(data []byte) (int, error) {
	written := 0
	for len(data) > 0 {
		n := min(len(data), snapshotBlockMax-len(d.block))
		d.block, data = append(d.block, data[:n]...), data[n:]
		if written += n; len(d.block) == snapshotBlockMax {
			if err := d.flush(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// flush writes the collected block.
func (d *fileWriter) flush() error {
	head := blockHead(len(d.block), d.index)
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, d.block)
	_, err := d.out.Write(binary.LittleEndian.AppendUint32(head, sum))
	if err == nil {
		_, err = d.out.Write(d.block)
	}
	d.block, d.index = d.block[:0], d.index+1
	return err
}

func blockHead(length int, index uint32) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(make([]byte, 0, 12), uint32(length)), index)
}

// commit makes the file the newest snapshot, and removes the older ones.
func (d *fileWriter) commit() error {
	var err error
	if len(d.block) > 0 {
		err = d.flush()
	}
	if err == nil {
		err = d.flush() // the end marker
	}
	if err == nil {
		err = d.out.Flush()
	}
	if err == nil {
		err = d.file.Sync()
	}
	if err = errors.Join(err, d.file.Close()); err == nil {
		err = os.Rename(d.file.Name(), d.backend.path(d.id))
	}
	if err != nil {
		_ = os.Remove(d.file.Name()) // if that fails, it is removed when the storage is opened
		return err
	}
	d.backend.storage.syncs.Add(2)
	if err := fsutil.SyncDir(d.backend.directory); err != nil {
		return err
	}
	complete, _, err := d.backend.names()
	return errors.Join(err, d.backend.remove(complete, d.id))
}

func (d *fileWriter) abort() {
	_ = d.file.Close()
	_ = os.Remove(d.file.Name()) // if that fails, it is removed when the storage is opened
}

// names returns the names of all snapshots, oldest first, and of unfinished files.
func (k *fileBackend) names() (complete, partial []string, err error) {
	entries, err := os.ReadDir(k.directory)
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range entries {
		name, ok := strings.CutPrefix(entry.Name(), snapshotPrefix)
		switch {
		case !ok:
		case strings.HasSuffix(name, temporarySuffix):
			partial = append(partial, name)
		default:
			complete = append(complete, name)
		}
	}
	return complete, partial, nil
}

// remove removes snapshots by their names, except one.
func (k *fileBackend) remove(names []string, except string) error {
	var err error
	for _, name := range names {
		if name != except {
			err = errors.Join(err, os.Remove(k.path(name)))
		}
	}
	return err
}

// newest returns the metadata of the newest snapshot, or nil if there is none. It reads the whole file to determine its
// size, which also verifies it.
func (k *fileBackend) newest() (*hraft.SnapshotMeta, error) {
	complete, _, err := k.names()
	if err != nil || len(complete) == 0 {
		return nil, err
	}
	id := complete[len(complete)-1]
	header, reader, err := k.read(id)
	if err != nil {
		return nil, err
	}
	size, err := io.Copy(io.Discard, reader)
	if err = errors.Join(err, reader.Close()); err != nil {
		return nil, err
	}
	if snapshotID(header.Index, header.Term) != id {
		return nil, fmt.Errorf("%w: %s does not match its header", ErrDamaged, k.path(id))
	}
	configuration, err := decodeConfiguration(header.Configuration)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, k.path(id), err)
	}
	return &hraft.SnapshotMeta{
		Version: hraft.SnapshotVersionMax, ID: id, Index: header.Index, Term: header.Term, Size: size,
		Configuration: configuration, ConfigurationIndex: header.ConfigurationIndex,
	}, nil
}

func (k *fileBackend) open(meta hraft.SnapshotMeta) (io.ReadCloser, error) {
	_, reader, err := k.read(meta.ID)
	return reader, err
}

// snapshotReader reads and verifies the state in a file.
type snapshotReader struct {
	file   *os.File
	in     *bufio.Reader
	index  uint32
	block  []byte // the unread rest of the current block
	buffer []byte
	err    error
}

func (k *fileBackend) read(id string) (header snapshotHeader, reader io.ReadCloser, err error) {
	file, err := os.Open(k.path(id))
	if err != nil {
		return header, nil, err
	}
	in := bufio.NewReaderSize(file, snapshotBlockMax)
	if err := readHeader(in, &header); err != nil {
		return header, nil, errors.Join(fmt.Errorf("%w: %s: %w", ErrDamaged, file.Name(), err), file.Close())
	}
	return header, &snapshotReader{file: file, in: in}, nil
}

func readHeader(in io.Reader, header *snapshotHeader) error {
	head := make([]byte, len(snapshotMagic)+8)
	if _, err := io.ReadFull(in, head); err != nil || string(head[:len(snapshotMagic)]) != snapshotMagic {
		return errors.New("not a snapshot of this version")
	}
	length, sum := binary.LittleEndian.Uint32(head[len(snapshotMagic):]), binary.LittleEndian.Uint32(head[len(snapshotMagic)+4:])
	if length > snapshotHeaderMax {
		return errors.New("header too long")
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(in, text); err != nil || crc32.Checksum(text, castagnoli) != sum {
		return errors.New("header checksum mismatch")
	}
	return json.Unmarshal(text, header)
}

// Read returns verified bytes only.
func (r *snapshotReader) Read(data []byte) (int, error) {
	for len(r.block) == 0 && r.err == nil {
		r.next()
	}
	if len(r.block) == 0 {
		return 0, r.err
	}
	n := copy(data, r.block)
	r.block = r.block[n:]
	return n, nil
}

func (r *snapshotReader) next() {
	var head [12]byte
	damaged := func(what string) {
		r.err = fmt.Errorf("%w: %s: block %d %s", ErrDamaged, r.file.Name(), r.index, what)
	}
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		damaged("is truncated")
		return
	}
	length, index, sum := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:]), binary.LittleEndian.Uint32(head[8:])
	if length > snapshotBlockMax || index != r.index {
		damaged("has a wrong length or index")
		return
	}
	if r.buffer == nil {
		r.buffer = make([]byte, snapshotBlockMax)
	}
	block := r.buffer[:length]
	if _, err := io.ReadFull(r.in, block); err != nil {
		damaged("is truncated")
		return
	}
	if crc32.Update(crc32.Checksum(head[:8], castagnoli), castagnoli, block) != sum {
		damaged("has a checksum mismatch")
		return
	}
	if r.block, r.index = block, r.index+1; length > 0 {
		return
	}
	if _, err := r.in.ReadByte(); !errors.Is(err, io.EOF) {
		damaged("is followed by trailing data")
		return
	}
	r.err = io.EOF
}

// Close closes the file.
func (r *snapshotReader) Close() error { return r.file.Close() }

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
