package filestore

import (
	"io"
	"os"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// FS is one directory. It is safe for concurrent use. A missing file is an fs.ErrNotExist.
type FS interface {
	// Create creates or truncates a file.
	Create(name string) (WritableFile, error)
	Open(name string) (ReadableFile, error)
	// Rename replaces the file named to, if there is one.
	Rename(from, to string) error
	Remove(name string) error
	// Link gives the file at path, which is outside the FS, a new name in it. LinkTo does the reverse.
	Link(path, name string) error
	LinkTo(name, path string) error
	// List returns the names of all files, sorted.
	List() ([]string, error)
	// Sync makes the names durable.
	Sync() error
}

// WritableFile is a file that is open for appending.
type WritableFile interface {
	io.WriteCloser
	// Sync makes the content durable.
	Sync() error
}

// ReadableFile is a file that is open for reading.
type ReadableFile interface {
	io.ReaderAt
	io.Closer
}

// Dir is the FS of an existing directory on disk.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Create implements FS.
func (d Dir) Create(name string) (WritableFile, error) {
	file, err := os.OpenFile(d.path(name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return file, nil
}

// Open implements FS.
func (d Dir) Open(name string) (ReadableFile, error) {
	file, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	return file, nil
}

// Rename implements FS.
func (d Dir) Rename(from, to string) error { return os.Rename(d.path(from), d.path(to)) }

// Remove implements FS.
func (d Dir) Remove(name string) error { return os.Remove(d.path(name)) }

// Link implements FS.
func (d Dir) Link(path, name string) error { return os.Link(path, d.path(name)) }

// LinkTo implements FS.
func (d Dir) LinkTo(name, path string) error { return os.Link(d.path(name), path) }

// List implements FS.
func (d Dir) List() ([]string, error) {
	entries, err := os.ReadDir(string(d))
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
	}
	return names, err
}

// Sync implements FS.
func (d Dir) Sync() error { return fsutil.SyncDir(string(d)) }

// Limited is an FS that refuses the writes for which Admit returns an error. It keeps checkpoints out of the space that
// is reserved for the log.
type Limited struct {
	FS
	Admit func(bytes int) error
}

// Create implements FS.
func (l Limited) Create(name string) (WritableFile, error) {
	file, err := l.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return limitedFile{file, l.Admit}, nil
}

type limitedFile struct {
	WritableFile
	admit func(bytes int) error
}

// Write implements io.Writer.
func (f limitedFile) Write(data []byte) (int, error) {
	if err := f.admit(len(data)); err != nil {
		return 0, err
	}
	return f.WritableFile.Write(data)
}
