package datadir

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// The entries of a data directory that this package manages.
const (
	identityFile = "IDENTITY"
	lockFile     = "LOCK"
	// temporaryFile is the identity file while it is being written.
	temporaryFile = "IDENTITY.new"
	// formatPrefix, followed by a number, names an empty file that records an upgrade. It survives when an operator copies the
	// original IDENTITY over the directory. In later formats, the file of FormatMoves is the only record that
	// moves are enabled.
	formatPrefix = "FORMAT-"
	// lostAndFound exists in the root directory of a file system.
	lostAndFound = "lost+found"
)

// Directory is a data directory that is locked by this process. Close unlocks it.
type Directory struct {
	pin      *dirpin.Dir
	path     string                      // that of pin
	lastLock atomic.Pointer[fs.FileInfo] // the status of the lock file; see Place
	mu       sync.Mutex
	identity Identity // guarded by mu, like moves and closed
	moves    bool
	closed   bool
	lock     *fsutil.LockedFile
}

// Path returns the path by which the directory was opened.
func (d *Directory) Path() string { return d.pin.Name() }

// Pin returns the directory itself, until Close.
func (d *Directory) Pin() *dirpin.Dir { return d.pin }

// Identity returns the replica that owns the directory, and the current format.
func (d *Directory) Identity() Identity {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity
}

// MovesEnabled reports whether this is a shard's directory that has confirmed FormatMoves.
func (d *Directory) MovesEnabled() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.moves
}

// RaiseFormat durably raises the directory's format, after which older releases refuse the directory. It never lowers
// the format, but FormatMoves enables a shard's moves in any case. Errors are ErrIdentity for an unknown format,
// fs.ErrClosed, and file system errors.
func (d *Directory) RaiseFormat(format uint32) (err error) {
	defer d.pin.ExplainResult(&err)
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.identity
	next.Format = max(format, next.Format)
	moves := d.moves || format == FormatMoves && next.Group != CoordinatorGroup
	if err := next.validate(); err != nil {
		return err
	}
	// An earlier process may have created the file of FormatMoves without syncing it.
	if next == d.identity && format != FormatMoves {
		return nil
	}
	if d.closed { // another process may hold the lock by now
		return fs.ErrClosed
	}
	if moves { // a directory that was created with FormatMoves lacks the file
		if err := MarkMovesEnabled(d.path); err != nil {
			return err
		}
	}
	if err := os.WriteFile(formatPath(d.path, format), nil, 0o600); err != nil { // writeIdentity syncs the directory
		return fmt.Errorf("node: recording a format: %w", err)
	}
	if err := writeIdentity(d.path, next); err != nil {
		return err
	}
	d.identity, d.moves = next, moves
	return nil
}

// MarkMovesEnabled durably enables moves in a shard's directory, from the next Open on.
func MarkMovesEnabled(path string) error {
	name := formatPath(path, FormatMoves)
	if err := fsutil.WriteFile(name, name+".new", nil, 0o600); err != nil {
		return fmt.Errorf("node: recording that moves are enabled: %w", err)
	}
	return nil
}

func readMovesEnabled(path string, identity Identity) (bool, error) {
	if identity.Group == CoordinatorGroup {
		return false, nil
	}
	_, err := os.Stat(formatPath(path, FormatMoves))
	if errors.Is(err, fs.ErrNotExist) {
		return identity.Format == FormatMoves, nil
	}
	return err == nil, err
}

func formatPath(directory string, format uint32) string {
	return filepath.Join(directory, formatPrefix+strconv.FormatUint(uint64(format), 10))
}

func (d *Directory) statLock() (fs.FileInfo, error) {
	status, err := d.lock.Stat()
	if err == nil {
		d.lastLock.Store(&status)
	}
	return status, err
}

// IsDeleted reports whether the open directory has been deleted. Its open files still accept writes, which are lost.
func (d *Directory) IsDeleted() bool {
	status, err := d.statLock()
	return err == nil && fsutil.IsUnlinked(status) && !Exists(d.path, identityFile)
}

// Close unlocks the directory. Closing twice is harmless.
func (d *Directory) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	defer d.pin.Close()
	_, _ = d.statLock() // someone may have touched it; after an error, the last status stays
	return d.lock.Close()
}

// Create assigns a directory to a replica. It creates the directory if necessary, accessible only to its owner, and writes
// IDENTITY. Repeating it with the same identity changes nothing, not even the format. Errors are *IdentityError if the
// directory belongs to another replica, ErrNotEmpty, ErrInUse, ErrIdentity, and file system errors.
func Create(path string, identity Identity) error {
	if err := identity.validate(); err != nil {
		return err
	}
	if err := fsutil.MkdirAll(path); err != nil {
		return fmt.Errorf("node: creating a data directory: %w", err)
	}
	have, err := ReadIdentity(path)
	if err == nil {
		return have.checkMatches(path, identity, true)
	}
	if !errors.Is(err, ErrNotInitialized) {
		return err
	}
	lock, err := lockDirectory(path)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // the lock ends with the file descriptor, whatever Close returns
	// Another process may have written it before this one got the lock.
	if have, err = ReadIdentity(path); err == nil {
		return have.checkMatches(path, identity, true)
	}
	if err := checkEmpty(path); err != nil {
		return err
	}
	if err := os.Chmod(path, 0o700); err != nil { // it may have existed before
		return fmt.Errorf("node: restricting access to a data directory: %w", err)
	}
	if err := writeIdentity(path, identity); err != nil {
		return err
	}
	if err := fsutil.SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("node: writing an identity: %w", err)
	}
	return nil
}

// Open locks a directory and checks that it belongs to the expected replica. An Incarnation of 0 in want matches any. Errors
// are ErrNotInitialized, *IdentityError, ErrInUse, ErrIdentity, and file system errors.
func Open(path string, want Identity) (*Directory, error) { return NewPlace(path, path).Open(want) }

// openPinned is Open for a pinned directory. The result owns pin.
func openPinned(pin *dirpin.Dir, want Identity) (*Directory, error) {
	path := pin.Path()
	if _, err := ReadIdentity(path); err != nil {
		return nil, err
	}
	lock, err := lockDirectory(path)
	if err != nil {
		return nil, err
	}
	have, err := ReadIdentity(path)
	if err == nil {
		err = have.checkMatches(path, want, want.Incarnation != 0)
	}
	directory := &Directory{pin: pin, path: path, identity: have, lock: lock}
	if err == nil {
		directory.moves, err = readMovesEnabled(path, have)
	}
	if format := recordedFormat(path, have); err == nil && format > have.Format {
		err = directory.RaiseFormat(format)
	}
	if err != nil {
		_ = lock.Close() // report the first error
		return nil, err
	}
	return directory, nil
}

// checkMatches returns an *IdentityError for the first field that is not as expected.
func (i Identity) checkMatches(path string, want Identity, incarnationToo bool) error {
	hexadecimal := func(cluster [16]byte) string { return hex.EncodeToString(cluster[:]) }
	for _, field := range []struct{ name, want, have string }{
		{"cluster", hexadecimal(want.Cluster), hexadecimal(i.Cluster)},
		{"group", strconv.FormatUint(uint64(want.Group), 10), strconv.FormatUint(uint64(i.Group), 10)},
		{"replica", strconv.FormatUint(uint64(want.Replica), 10), strconv.FormatUint(uint64(i.Replica), 10)},
		{"incarnation", strconv.FormatUint(want.Incarnation, 10), strconv.FormatUint(i.Incarnation, 10)},
	} {
		if field.want != field.have && (field.name != "incarnation" || incarnationToo) {
			return &IdentityError{Directory: path, Field: field.name, Want: field.want, Have: field.have}
		}
	}
	return nil
}

// lockDirectory locks the directory until the returned file is closed.
func lockDirectory(path string) (*fsutil.LockedFile, error) {
	file, err := os.OpenFile(filepath.Join(path, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("node: locking a data directory: %w", err)
	}
	lock, err := fsutil.Lock(file)
	if err == nil {
		return lock, nil
	}
	if errors.Is(err, fsutil.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrInUse, path)
	}
	return nil, fmt.Errorf("node: locking %s: %w", path, err)
}

// ReadIdentity returns a directory's identity without locking it. Errors are as for Open.
func ReadIdentity(path string) (Identity, error) {
	name := filepath.Join(path, identityFile)
	file, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, fmt.Errorf("%w: %s does not exist", ErrNotInitialized, name)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("node: reading an identity: %w", err)
	}
	defer func() { _ = file.Close() }() // it was only read
	data, err := io.ReadAll(io.LimitReader(file, identityBytesMax+1))
	if err != nil {
		return Identity{}, fmt.Errorf("node: reading %s: %w", name, err)
	}
	identity, err := decodeIdentity(data)
	if err != nil && !hasValidChecksum(data) {
		return Identity{}, fmt.Errorf("%s: %w: %w", name, ErrIdentity, ErrDamaged)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("%s: %w", name, err)
	}
	return identity, nil
}

// checkEmpty returns ErrNotEmpty if a directory without an identity contains files that may be data.
func checkEmpty(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return fmt.Errorf("node: reading a data directory: %w", err)
	}
	for _, entry := range entries {
		switch entry.Name() {
		case lockFile, temporaryFile, lostAndFound:
		default:
			return fmt.Errorf("%w: %s", ErrNotEmpty, filepath.Join(path, entry.Name()))
		}
	}
	return nil
}

// writeIdentity atomically replaces the identity file, and syncs the directory.
func writeIdentity(path string, identity Identity) error {
	err := fsutil.WriteFile(filepath.Join(path, identityFile), filepath.Join(path, temporaryFile), identity.encode(), 0o600)
	if err != nil {
		return fmt.Errorf("node: writing an identity: %w", err)
	}
	return nil
}

// Errors of Create and Open.
var (
	// ErrNotInitialized means that the directory has no IDENTITY. Only an operator may initialize it: a node that did so itself
	// after losing its disk would vote again without the log and the view that it had acknowledged.
	ErrNotInitialized = errors.New("node: data directory is not initialized")
	// ErrNotEmpty means that the directory has files but no IDENTITY. It may belong to a replica whose IDENTITY was lost.
	ErrNotEmpty = errors.New("node: directory is not empty and has no IDENTITY file")
	// ErrInUse means that another process, or another part of this one, has locked the directory.
	ErrInUse = errors.New("node: directory is in use")
	// ErrIdentity matches every error about the content of an identity file.
	ErrIdentity = errors.New("node: invalid IDENTITY file")
	// ErrDamaged accompanies ErrIdentity if the file fails its checksum, unlike a file of a newer release.
	ErrDamaged = errors.New("the file is damaged")
)

// IdentityError means that a directory belongs to another replica.
type IdentityError struct {
	Directory  string
	Field      string // cluster, group, replica or incarnation
	Want, Have string
}

// Error includes the directory and both values.
func (e *IdentityError) Error() string {
	return fmt.Sprintf("node: directory %s belongs to %s %s, not %s", e.Directory, e.Field, e.Have, e.Want)
}
