package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// Place is the data directory of a replica that may be closed and reopened. Once it has locked a directory, it uses no
// other, not even a copy. It holds no handle while that is closed, so that a failed volume can be unmounted. Instead it
// recognizes the directory by its lock file.
//
// A Place is safe for concurrent use.
type Place struct {
	name  string
	paths []string
	last  atomic.Pointer[Directory] // nil until Open has succeeded
}

// NewPlace returns the Place at a path. name is for messages, and others are paths at which it may return.
func NewPlace(name, path string, others ...string) *Place {
	return &Place{name: name, paths: append([]string{dirpin.Abs(path)}, others...)}
}

// Open is like the function Open. If it cannot find the directory that it has opened before, the error is an ENOENT.
func (p *Place) Open(want Identity) (*Directory, error) {
	pin, err := p.find()
	if errors.Is(err, fs.ErrNotExist) && p.last.Load() == nil {
		return nil, fmt.Errorf("%w: %s does not exist", ErrNotInitialized, filepath.Join(p.name, identityFile))
	} else if err != nil {
		return nil, fmt.Errorf("node: opening a data directory: %w", err)
	}
	directory, err := openPinned(pin, want)
	if err != nil {
		pin.Close()
		return nil, pin.Explain(err)
	}
	if _, err := directory.statLock(); err != nil {
		return nil, pin.Explain(errors.Join(err, directory.Close()))
	}
	p.last.Store(directory)
	return directory, nil
}

// find pins the directory: where it was last seen, or else at one of its paths.
func (p *Place) find() (*dirpin.Dir, error) {
	last := p.last.Load()
	if last == nil {
		return dirpin.OpenAs(p.paths[0], p.name)
	}
	failure := fmt.Errorf("%s is missing or has been replaced; put it back, or restart the node: %w",
		p.name, syscall.ENOENT)
	for _, path := range append([]string{last.pin.Location()}, p.paths...) {
		pin, err := dirpin.OpenAs(path, p.name)
		if err == nil {
			err = pin.Explain(last.checkAt(pin.Path()))
		}
		if err == nil {
			return pin, nil
		}
		pin.Close()
		if !errors.Is(err, fs.ErrNotExist) {
			failure = err
		}
	}
	return nil, failure
}

// checkAt returns an fs.ErrNotExist if a path leads to another directory. It ignores the device, which may change
// when a volume is mounted again. Nothing writes to a lock file, so its time tells apart the users of one inode.
func (d *Directory) checkAt(path string) error {
	own := *d.lastLock.Load()
	found, err := os.Stat(filepath.Join(path, lockFile))
	if err == nil && (fsutil.Inode(found) != fsutil.Inode(own) || !found.ModTime().Equal(own.ModTime())) {
		return fs.ErrNotExist
	}
	return err
}

// IsAt reports whether a path leads to the directory that Open has locked.
func (p *Place) IsAt(path string) bool {
	last := p.last.Load()
	return last != nil && last.checkAt(path) == nil
}

// Pin returns the pin of the last Open, which may be closed, or nil. It is for messages.
func (p *Place) Pin() *dirpin.Dir {
	if last := p.last.Load(); last != nil {
		return last.pin
	}
	return nil
}

// Use calls use with a pinned path of the directory, whether that is open or not.
func (p *Place) Use(use func(path string) error) error {
	if pin := p.Pin(); pin.Retain() {
		defer pin.Release()
		return pin.Explain(use(pin.Path()))
	}
	pin, err := p.find()
	if err != nil {
		return err
	}
	defer pin.Close()
	return pin.Explain(use(pin.Path()))
}

// WriteFile is like the function WriteFile, for a file in the directory.
func (p *Place) WriteFile(name string, text []byte) error {
	return p.Use(func(path string) error { return WriteFile(filepath.Join(path, name), text) })
}

// IsAbsent reports whether the directory is missing as a whole, or is an empty mount point.
func (p *Place) IsAbsent() bool {
	return errors.Is(p.Use(func(path string) error {
		if !Exists(path, identityFile) && !Exists(path, lockFile) {
			return fs.ErrNotExist
		}
		return nil
	}), fs.ErrNotExist)
}

// Probable returns a path without accessing the disk. It is outdated by a concurrent Close, so nothing may be
// written through it.
func (p *Place) Probable() string {
	if pin := p.Pin(); pin != nil && !pin.IsClosed() {
		return pin.Path()
	}
	return p.paths[0]
}
