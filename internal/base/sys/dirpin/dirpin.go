// Package dirpin keeps a program in a directory, whatever happens to the name by which it was opened: a change of the
// working directory or of a symbolic link, a rename, or another directory in its place.
//
// A Dir holds the directory open, and provides a pinned path, which the system resolves through that handle. Unlike an
// os.Root, a path works with bbolt and Pebble, and lets a store contain links to other disks.
//
//   - Linux has such paths in /proc/self/fd, and macOS in /.vol.
//   - On Windows, the pinned path is the absolute one without links. The handle prevents renames.
//   - Any other system, such as Linux without /proc, uses that path too, but has no protection from renames.
//
// A pinned path is valid only in this process, and only until Close: afterwards it may lead to another directory. It
// must not be stored, and messages replace it with Display or Explain. Its parent is meaningless; see Join.
package dirpin

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// Dir is a pinned directory. It is safe for concurrent use.
type Dir struct {
	name, path string
	handle     *os.File // nil if it was lent

	mu       sync.Mutex // guards the fields below
	closed   bool
	users    int    // the owner until Close, and the callers of Retain
	location string // as last seen
}

// loanSeparator is in the result of Lend, and in no valid path.
const loanSeparator = "\x00lent as\x00"

// Open pins an existing directory. It also accepts the result of Lend.
func Open(name string) (*Dir, error) {
	if path, shown, lent := strings.Cut(name, loanSeparator); lent {
		return &Dir{name: shown, path: path, users: 1}, nil
	}
	return OpenAs(name, name)
}

// OpenAs pins the directory at a path, and gives it a name for messages.
func OpenAs(path, name string) (*Dir, error) {
	d := &Dir{name: filepath.Clean(name), path: filepath.Clean(path), users: 1}
	var err error
	if d.handle, err = os.OpenFile(d.path, openFlags, 0); err != nil {
		return nil, d.Explain(err)
	}
	if alias := aliasOf(d.handle); alias != "" && d.IsAt(alias+"/.") {
		d.path = alias
		return d, nil
	}
	d.path = Abs(d.path)
	if resolved, err := filepath.EvalSymlinks(d.path); err == nil {
		d.path = resolved
	}
	return d, nil
}

// Path returns the pinned path.
func (d *Dir) Path() string { return d.path }

// Name returns the name for messages.
func (d *Dir) Name() string { return d.name }

// Lend passes d through a public function that takes a directory as a string, and calls Open on it. The result is not
// a path. The caller keeps d open for as long as the borrower uses it.
func (d *Dir) Lend() string { return d.path + loanSeparator + d.name }

// IsAt reports whether a path leads to the directory.
func (d *Dir) IsAt(path string) bool {
	held, heldErr := d.handle.Stat()
	found, foundErr := os.Stat(path)
	return heldErr == nil && foundErr == nil && os.SameFile(held, found)
}

// Location returns an ordinary path to where the directory is now, or was when it was closed.
func (d *Dir) Location() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.users > 0 {
		d.location = locate(d.path)
	}
	return d.location
}

// Current returns the name while that leads to the open directory, and otherwise Location.
func (d *Dir) Current() string {
	if d.IsAt(d.name) {
		return d.name
	}
	return d.Location()
}

// IsLost reports whether no ordinary path leads to the directory any more, as when its volume has been detached.
func (d *Dir) IsLost() bool { return !d.IsAt(d.Location()) }

// Redirect makes the pinned path lead to the directory of another Dir, atomically. Both must be open. Only Linux
// supports it.
func (d *Dir) Redirect(to *Dir) error { return redirect(d.handle, to.handle) }

// Retain keeps the pinned path valid until Release, even after Close. It returns false if d is closed, or nil.
func (d *Dir) Retain() bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		d.users++
	}
	return !d.closed
}

// Release ends a successful call of Retain.
func (d *Dir) Release() {
	d.Location() // record it while the handle is open
	d.mu.Lock()
	d.users--
	last := d.users == 0
	d.mu.Unlock()
	if last && d.handle != nil {
		_ = d.handle.Close() // nothing was written through it
	}
}

// IsClosed reports whether Close has been called. It returns false for nil.
func (d *Dir) IsClosed() bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.closed
}

// Close ends the owner's use of the pinned path. Closing twice, or closing nil, is harmless.
func (d *Dir) Close() {
	if d == nil {
		return
	}
	d.mu.Lock()
	first := !d.closed
	d.closed = true
	d.mu.Unlock()
	if first {
		d.Release()
	}
}
