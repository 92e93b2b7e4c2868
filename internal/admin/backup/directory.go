package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

const (
	// reserveFile holds the space for the next manifest, so that a command can take the lease on a full volume.
	reserveFile = ManifestFile + ".reserve"
	// reserveMargin is the space for a lease, beyond the size of the current manifest.
	reserveMargin = 8 << 10
)

// Directory is a Store in the file system. It keeps the directory open, so later changes of its path have no effect.
type Directory struct {
	name string // as the user gave it
	path string // see resolve

	mu   sync.Mutex
	root *os.Root // nil until the directory exists
}

// NewDirectory returns the Store in a directory, which Lock creates if it does not exist.
func NewDirectory(path string) *Directory {
	d := &Directory{name: path, path: resolve(dirpin.Abs(filepath.Clean(path)))}
	_, _ = d.open() // the first use reports the error
	return d
}

// resolve removes the symbolic links from a path, whose last elements need not exist. It keeps those that it cannot
// follow: a user may have access to a directory, but not to all of its parents.
func resolve(path string) string {
	resolved, err := filepath.EvalSymlinks(path)
	switch parent := filepath.Dir(path); {
	case err == nil:
		return resolved
	case errors.Is(err, fs.ErrNotExist) && parent != path:
		return filepath.Join(resolve(parent), filepath.Base(path))
	default:
		return path
	}
}

func (d *Directory) open() (_ *os.Root, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.root == nil {
		d.root, err = os.OpenRoot(d.path)
	}
	return d.root, err
}

// use runs an operation in the directory. Its error gets the whole path, which os.Root omits.
func (d *Directory) use(operation func(*os.Root) error) error {
	root, err := d.open()
	if err == nil {
		err = operation(root)
	}
	if err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok && root != nil && !filepath.IsAbs(failed.Path) {
		failed.Path = filepath.Join(d.name, failed.Path)
	}
	return fmt.Errorf("backup: %w", err)
}

// Close releases the directory. All writes are durable without it.
func (d *Directory) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.root != nil {
		_ = d.root.Close()
	}
}

// String is part of Store.
func (d *Directory) String() string { return d.name }

// Lock creates the directory and locks it against other commands until unlock is called.
func (d *Directory) Lock() (unlock func() error, err error) {
	if _, err := d.open(); errors.Is(err, fs.ErrNotExist) {
		if err := fsutil.MkdirAll(d.path); err != nil {
			return nil, fmt.Errorf("backup: %w", err)
		}
	}
	err = d.use(func(root *os.Root) error {
		lock, err := lockRoot(root)
		if err == nil {
			unlock = lock.Close
		}
		return err
	})
	if errors.Is(err, fsutil.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrBusy, d)
	}
	return unlock, err
}

func lockRoot(root *os.Root) (io.Closer, error) {
	if runtime.GOOS == "windows" { // it cannot lock a directory, but does not rename an open one either
		return fsutil.LockDir(root.Name())
	}
	directory, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	locked, err := fsutil.Lock(directory)
	if err != nil {
		return nil, err
	}
	return locked, nil
}

func syncRoot(root *os.Root) error {
	if runtime.GOOS == "windows" { // see fsutil.SyncDir
		return nil
	}
	directory, err := root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}

// Write is part of Store.
func (d *Directory) Write(_ context.Context, name string, data []byte) error {
	return d.use(func(root *os.Root) error {
		file, err := root.OpenFile(name+temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		if _, err = file.Write(data); err == nil {
			err = file.Sync()
		}
		if err = errors.Join(err, file.Close()); err == nil {
			err = root.Rename(name+temporary, name)
		}
		if err != nil {
			_ = root.Remove(name + temporary) // otherwise the next command does
			return err
		}
		return syncRoot(root)
	})
}

// Replace is part of Store. It is atomic among the holders of Lock. On a full volume, it uses the reserve.
func (d *Directory) Replace(ctx context.Context, name string, old, data []byte) error {
	found, err := d.Read(ctx, name, manifestMax)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !bytes.Equal(found, old) {
		return fmt.Errorf("%w: %s has changed in %s", ErrBusy, name, d)
	}
	err = d.Write(ctx, name, data)
	if diskspace.IsNoSpace(err) && d.Remove(ctx, reserveFile) == nil {
		err = d.Write(ctx, name, data)
	}
	_ = d.use(func(root *os.Root) error { return growReserve(root, len(data)+reserveMargin) }) // as far as it fits
	return err
}

func growReserve(root *os.Root, size int) error {
	file, err := root.OpenFile(reserveFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil && info.Size() < int64(size) {
		filler := make([]byte, int64(size)-info.Size())
		_, _ = rand.Read(filler) // a file system may compress zeros
		_, err = file.Write(filler)
	}
	return errors.Join(err, file.Close())
}

// Read is part of Store.
func (d *Directory) Read(_ context.Context, name string, most int64) ([]byte, error) {
	var file *os.File
	err := d.use(func(root *os.Root) (err error) {
		if target := linkTarget(root, name); target != "" {
			file, err = os.Open(target)
		} else {
			file, err = root.Open(name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	status, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	data, err := ReadLimited(file, name, status.Size(), most)
	return data, errors.Join(err, file.Close())
}

// linkTarget returns where a symbolic link leads, or "" for any other file. A user may have moved files to another
// volume, and os.Root does not follow such links.
func linkTarget(root *os.Root, name string) string {
	target, _ := root.Readlink(name)
	if target == "" || filepath.IsAbs(target) {
		return target
	}
	return root.Name() + string(filepath.Separator) + target
}

// List is part of Store.
func (d *Directory) List(context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := d.use(func(root *os.Root) error {
		entries, err := fs.ReadDir(root.FS(), ".")
		for _, entry := range entries {
			info, err := root.Stat(entry.Name())
			if entry.Type() == fs.ModeSymlink {
				info, err = os.Stat(linkTarget(root, entry.Name()))
			}
			if err == nil && info.Mode().IsRegular() && entry.Name() != reserveFile {
				sizes[entry.Name()] = info.Size()
			}
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return sizes, err
}

// Remove is part of Store.
func (d *Directory) Remove(_ context.Context, name string) error {
	if err := d.use(func(root *os.Root) error { return root.Remove(name) }); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
