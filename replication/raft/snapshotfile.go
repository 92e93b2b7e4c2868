package raft

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path/filepath"
	"strings"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication/internal/filestore"
)

// The format of a snapshot file: the magic; a header, preceded by its length and checksum; blocks of the state, each
// preceded by its length, index and checksum; and an empty block, whose index is the number of blocks. See
// docs/internals/FORMATS.md.
const (
	snapshotMagic = "VLRAFT01"
	// snapshotMagicFiles marks a snapshot whose state lists shared files, so that earlier releases refuse it.
	snapshotMagicFiles = "VLRAFT02"
	snapshotPrefix     = "snapshot-"
	temporarySuffix    = ".tmp"
	snapshotBlockMax   = 256 << 10
	snapshotHeaderMax  = 1 << 20
	// snapshotSyncBlocks is the most unsynced blocks. The log's fsyncs wait while a snapshot is synced, so syncing a
	// large one at once could outlast the election timeout.
	snapshotSyncBlocks = 4
)

// snapshotHeader is the metadata in a snapshot file.
type snapshotHeader struct {
	Index              uint64 `json:"index"`
	Term               uint64 `json:"term"`
	Configuration      []byte `json:"configuration"` // as hashicorp/raft encodes it
	ConfigurationIndex uint64 `json:"configuration_index"`

	hasFiles bool // the magic is snapshotMagicFiles
}

// fileBackend stores snapshots in a directory, on disk or in memory.
type fileBackend struct {
	directory   string // for error messages
	fs          filestore.FS
	files       *filestore.Store
	syncs       atomic.Uint64 // without those of files
	temporaries atomic.Uint64 // the number of temporary files so far
}

func newFileBackend(directory string, fs filestore.FS) *fileBackend {
	return &fileBackend{directory: directory, fs: fs, files: filestore.New(fs)}
}

func newDiskBackend(directory string) *fileBackend {
	return newFileBackend(directory, filestore.Dir(directory))
}

func newMemoryBackend() *fileBackend { return newFileBackend("memory", filestore.NewMemory()) }

func (b *fileBackend) path(id string) string { return filepath.Join(b.directory, snapshotPrefix+id) }

func (b *fileBackend) syncNames() error {
	b.syncs.Add(1)
	return b.fs.Sync()
}

// fileWriter writes a snapshot file under a temporary name.
type fileWriter struct {
	backend   *fileBackend
	id        string
	temporary string
	file      filestore.WritableFile
	block     []byte
	index     uint32
}

func (b *fileBackend) create(magic string, meta hraft.SnapshotMeta) (*fileWriter, error) {
	header, err := json.Marshal(snapshotHeader{
		Index: meta.Index, Term: meta.Term, Configuration: hraft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	})
	if err != nil {
		return nil, err
	}
	d := &fileWriter{backend: b, id: meta.ID, temporary: fmt.Sprintf("%s%s.%d%s", snapshotPrefix, meta.ID, b.temporaries.Add(1), temporarySuffix)}
	if d.file, err = b.fs.Create(d.temporary); err != nil {
		return nil, err
	}
	head := binary.LittleEndian.AppendUint32([]byte(magic), uint32(len(header)))
	head = binary.LittleEndian.AppendUint32(head, crc32.Checksum(header, castagnoli))
	if _, err := d.file.Write(append(head, header...)); err != nil {
		d.abort()
		return nil, err
	}
	return d, nil
}

// Write buffers data for the next block.
func (w *fileWriter) Write(data []byte) (int, error) {
	written := 0
	for len(data) > 0 {
		n := min(len(data), snapshotBlockMax-len(w.block))
		w.block, data = append(w.block, data[:n]...), data[n:]
		written += n
		if len(w.block) == snapshotBlockMax {
			if err := w.flush(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// flush writes the collected block.
func (w *fileWriter) flush() error {
	head := blockHead(len(w.block), w.index)
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, w.block)
	_, err := w.file.Write(binary.LittleEndian.AppendUint32(head, sum))
	isEnd := len(w.block) == 0
	if err == nil && !isEnd {
		_, err = w.file.Write(w.block)
	}
	w.block, w.index = w.block[:0], w.index+1
	if err == nil && (isEnd || w.index%snapshotSyncBlocks == 0) {
		w.backend.syncs.Add(1)
		err = w.file.Sync()
	}
	return err
}

func blockHead(length int, index uint32) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(make([]byte, 0, 12), uint32(length)), index)
}

// finish ends, syncs and closes the file.
func (w *fileWriter) finish() error {
	var err error
	if len(w.block) > 0 {
		err = w.flush()
	}
	if err == nil {
		err = w.flush() // the end marker
	}
	return errors.Join(err, w.file.Close())
}

// rename gives the finished file its name.
func (w *fileWriter) rename() error { return w.backend.fs.Rename(w.temporary, snapshotPrefix+w.id) }

func (w *fileWriter) abort() {
	_ = w.file.Close()
	_ = w.backend.fs.Remove(w.temporary) // if that fails, it is removed when the storage is opened
}

// names returns the names of all snapshots, oldest first, and of unfinished files.
func (b *fileBackend) names() (complete, partial []string, err error) {
	entries, err := b.fs.List()
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range entries {
		name, ok := strings.CutPrefix(entry, snapshotPrefix)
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
func (b *fileBackend) remove(names []string, except string) error {
	var err error
	for _, name := range names {
		if name != except {
			err = errors.Join(err, b.fs.Remove(snapshotPrefix+name))
		}
	}
	return err
}

// removeOthers removes all complete snapshots but one.
func (b *fileBackend) removeOthers(id string) error {
	complete, _, err := b.names()
	return errors.Join(err, b.remove(complete, id))
}

// newest verifies the newest snapshot, and returns its metadata and its shared files. Either is nil if there is none.
func (b *fileBackend) newest() (meta *hraft.SnapshotMeta, files *sharedFiles, err error) {
	complete, _, err := b.names()
	if err != nil || len(complete) == 0 {
		return nil, nil, err
	}
	id := complete[len(complete)-1]
	header, reader, err := b.read(id)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = reader.Close() }() // it was only read
	if snapshotID(header.Index, header.Term) != id {
		return nil, nil, fmt.Errorf("%w: %s does not match its header", ErrDamaged, b.path(id))
	}
	meta = &hraft.SnapshotMeta{
		Version: hraft.SnapshotVersionMax, ID: id, Index: header.Index, Term: header.Term, ConfigurationIndex: header.ConfigurationIndex,
	}
	if meta.Configuration, err = decodeConfiguration(header.Configuration); err != nil {
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrDamaged, b.path(id), err)
	}
	if !header.hasFiles {
		meta.Size, err = io.Copy(io.Discard, reader)
	} else if files, err = b.loadFiles(id, reader); err == nil {
		meta.Size = files.size()
	}
	if err != nil {
		return nil, nil, err
	}
	return meta, files, nil
}

// open opens the state of a snapshot. files is nil if it has none.
func (b *fileBackend) open(id string, files *sharedFiles) (io.ReadCloser, error) {
	if files != nil {
		return b.openFiles(files), nil
	}
	_, reader, err := b.read(id)
	return reader, err
}

// snapshotReader reads and verifies the state in a file.
type snapshotReader struct {
	path   string
	file   io.Closer
	in     *bufio.Reader
	index  uint32
	block  []byte // the unread rest of the current block
	buffer []byte
	err    error
}

func (b *fileBackend) read(id string) (header snapshotHeader, reader io.ReadCloser, err error) {
	file, err := b.fs.Open(snapshotPrefix + id)
	if err != nil {
		return header, nil, err
	}
	in := bufio.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
	if err := readHeader(in, &header); err != nil {
		return header, nil, errors.Join(damageUnlessIO(fmt.Errorf("%s: %w", b.path(id), err)), file.Close())
	}
	return header, &snapshotReader{path: b.path(id), file: file, in: in}, nil
}

func readHeader(in io.Reader, header *snapshotHeader) error {
	head := make([]byte, len(snapshotMagic)+8)
	if _, err := io.ReadFull(in, head); err != nil {
		return fmt.Errorf("read the header: %w", err)
	}
	magic := string(head[:len(snapshotMagic)])
	if header.hasFiles = magic == snapshotMagicFiles; magic != snapshotMagic && !header.hasFiles {
		return errors.New("not a snapshot of this version")
	}
	length, sum := binary.LittleEndian.Uint32(head[len(snapshotMagic):]), binary.LittleEndian.Uint32(head[len(snapshotMagic)+4:])
	if length > snapshotHeaderMax {
		return errors.New("header too long")
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(in, text); err != nil {
		return fmt.Errorf("read the header: %w", err)
	}
	if crc32.Checksum(text, castagnoli) != sum {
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
		r.err = fmt.Errorf("%w: %s: block %d %s", ErrDamaged, r.path, r.index, what)
	}
	read := func(data []byte) bool {
		_, r.err = io.ReadFull(r.in, data)
		if errors.Is(r.err, io.EOF) || errors.Is(r.err, io.ErrUnexpectedEOF) {
			damaged("is truncated")
		}
		return r.err == nil
	}
	if !read(head[:]) {
		return
	}
	length, index, sum := binary.LittleEndian.Uint32(head[:]), binary.LittleEndian.Uint32(head[4:]), binary.LittleEndian.Uint32(head[8:])
	if length > snapshotBlockMax || index != r.index {
		damaged("has a wrong length or index")
		return
	}
	if len(r.buffer) < int(length) {
		r.buffer = make([]byte, length)
	}
	block := r.buffer[:length]
	if !read(block) {
		return
	}
	if crc32.Update(crc32.Checksum(head[:8], castagnoli), castagnoli, block) != sum {
		damaged("has a checksum mismatch")
		return
	}
	r.block, r.index = block, r.index+1
	if length > 0 {
		return
	}
	if _, r.err = r.in.ReadByte(); r.err == nil {
		damaged("is followed by trailing data")
	}
}

// Close closes the file.
func (r *snapshotReader) Close() error { return r.file.Close() }
