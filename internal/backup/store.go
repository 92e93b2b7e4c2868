package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/viewline/viewline/internal/base/sentinel"
	"github.com/viewline/viewline/internal/sys/fsutil"
)

// Store keeps the files of backups.
type Store interface {
	// Write writes a file atomically and durably.
	Write(ctx context.Context, name string, data []byte) error
	// Replace is a compare-and-swap: it writes the file if its content is old, or if it does not exist and old is nil.
	// Otherwise it returns ErrBusy.
	Replace(ctx context.Context, name string, old, data []byte) error
	// Read returns a file. The error is an fs.ErrNotExist if there is none, and an ErrDamaged if it is longer than most.
	Read(ctx context.Context, name string, most int64) ([]byte, error)
	// List returns the size of every file, by name.
	List(ctx context.Context) (map[string]int64, error)
	// Remove removes a file, if it exists.
	Remove(ctx context.Context, name string) error
	// String says where the store is.
	String() string
}

// ErrBusy means that another command is changing the same store.
var ErrBusy = sentinel.New("backup: another command is changing this location")

// temporary is the suffix of an incomplete file.
const temporary = ".new"

// Directory is a Store in the file system.
type Directory struct{ path string }

// NewDirectory returns the Store in a directory, which Write makes if it does not exist.
func NewDirectory(path string) *Directory { return &Directory{path: path} }

// String is part of Store.
func (d *Directory) String() string { return d.path }

// Lock creates the directory and locks it against other commands until unlock is called.
func (d *Directory) Lock() (unlock func() error, err error) {
	if err := fsutil.MkdirAll(d.path); err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	lock, err := fsutil.LockDir(d.path)
	if errors.Is(err, fsutil.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrBusy, d.path)
	} else if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	return lock.Close, nil
}

// Write is part of Store.
func (d *Directory) Write(_ context.Context, name string, data []byte) error {
	return d.write(name, data, 0o600)
}

func (d *Directory) write(name string, data []byte, mode fs.FileMode) error {
	path := filepath.Join(d.path, name)
	if err := fsutil.WriteFile(path, path+temporary, data, mode); err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// Replace is part of Store. It is atomic among the holders of Lock.
func (d *Directory) Replace(ctx context.Context, name string, old, data []byte) error {
	found, err := d.Read(ctx, name, manifestMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !bytes.Equal(found, old) {
		return fmt.Errorf("%w: %s has changed in %s", ErrBusy, name, d)
	}
	return d.Write(ctx, name, data)
}

// Read is part of Store.
func (d *Directory) Read(_ context.Context, name string, most int64) ([]byte, error) {
	file, err := os.Open(filepath.Join(d.path, name))
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	data, err := ReadLimited(file, name, most)
	return data, errors.Join(err, file.Close())
}

// ReadLimited reads a whole file, and fails if it is longer than most.
func ReadLimited(file io.Reader, name string, most int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(file, most+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("backup: reading %s: %w", name, err)
	case int64(len(data)) > most:
		return nil, fmt.Errorf("%w: %s is longer than %d bytes", ErrDamaged, name, most)
	default:
		return data, nil
	}
}

// List is part of Store.
func (d *Directory) List(context.Context) (map[string]int64, error) {
	entries, err := os.ReadDir(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	sizes := map[string]int64{}
	for _, entry := range entries {
		if info, err := os.Stat(filepath.Join(d.path, entry.Name())); err == nil && info.Mode().IsRegular() {
			sizes[entry.Name()] = info.Size()
		}
	}
	return sizes, nil
}

// Remove is part of Store.
func (d *Directory) Remove(_ context.Context, name string) error {
	if err := os.Remove(filepath.Join(d.path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("backup: %w", err)
	}
	return nil
}

// isOurs reports whether a file that no manifest lists is left over from an interrupted backup. The directory may hold
// unrelated files, so only the names that a writer generates count.
func isOurs(name string) bool {
	return isPart(strings.TrimSuffix(name, temporary)) || name == ManifestFile+temporary
}

// isPart reports whether a file has the name of a complete part of a backup.
func isPart(name string) bool {
	return regexp.MustCompile(`^` + filePrefix + `\d+-\d{6,}\` + fileSuffix + `$`).MatchString(name)
}
