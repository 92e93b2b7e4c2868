package wal

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// FileSystem abstracts the file operations on segments, so that tests can inject faults.
type FileSystem interface {
	// Create makes a new file.
	Create(path string) (File, error)
	// Open opens an existing file for writing.
	Open(path string) (File, error)
	// Link makes a hard link, at path, to an open file that has the name source, and makes its link count durable.
	Link(open File, source, path string) error
	Remove(path string) error
	// Truncate shortens a file to the given size.
	Truncate(path string, size int64) error
	SyncDirectory(path string) error
}

// File is a segment or a journal that is open for writing.
type File interface {
	io.WriterAt
	io.Closer
	// Sync makes written data and the length of the file durable.
	Sync() error
	Stat() (os.FileInfo, error)
}

// OS is the real file system.
type OS struct{}

// Create implements FileSystem.
func (OS) Create(path string) (File, error) {
	return asFile(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600))
}

// Open implements FileSystem.
func (OS) Open(path string) (File, error) { return asFile(os.OpenFile(path, os.O_WRONLY, 0)) }

// Link implements FileSystem.
func (OS) Link(open File, source, path string) error {
	if err := os.Link(source, path); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	linked, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	want, wantErr := open.Stat()
	got, gotErr := linked.Stat()
	if err = errors.Join(wantErr, gotErr); err == nil && !os.SameFile(want, got) {
		err = fmt.Errorf("%s is a copy of the open file", path)
	}
	if err == nil {
		err = linked.Sync()
	}
	return errors.Join(err, linked.Close())
}

// Remove implements FileSystem.
func (OS) Remove(path string) error { return os.Remove(path) }

// Truncate implements FileSystem.
func (OS) Truncate(path string, size int64) error { return os.Truncate(path, size) }

// SyncDirectory implements FileSystem.
func (OS) SyncDirectory(path string) error { return fsutil.SyncDir(path) }

// asFile returns a nil interface for a nil handle.
func asFile(handle *os.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return fastio.NewFile(handle), nil
}

// syncingWriter is a File that can write and sync in one request.
type syncingWriter interface {
	WriteAndSync(data []byte, offset int64, entries int) error
}

var _ syncingWriter = (*fastio.File)(nil)

// writeDurably writes data, which has the given number of new entries, and syncs the file.
func writeDurably(to File, data []byte, offset int64, entries int) error {
	if file, ok := to.(syncingWriter); ok {
		return file.WriteAndSync(data, offset, entries)
	}
	if _, err := to.WriteAt(data, offset); err != nil {
		return err
	}
	return to.Sync()
}

// preallocate fills a range of a file with zeros. Large writes would make Linux cache the file in large folios, all of
// whose blocks every later fsync visits.
func preallocate(to File, from, end int64) (err error) {
	const writeBytes = 16 << 10
	for at := from; at < end && err == nil; at += writeBytes {
		_, err = to.WriteAt(zeroBytes(min(writeBytes, end-at)), at)
	}
	return err
}

// zeroBuffer is never modified.
var zeroBuffer [growBytes]byte

// zeroBytes returns count zero bytes, which the caller must not modify.
func zeroBytes(count int64) []byte {
	if count <= growBytes {
		return zeroBuffer[:count]
	}
	return make([]byte, count)
}

func closeFile(open File) error {
	if open == nil {
		return nil
	}
	return open.Close()
}
