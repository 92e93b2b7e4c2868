package fsutil

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

func lock(file *os.File) error {
	// Windows enforces locks on reads and writes, so the locked byte lies beyond any content.
	at := &windows.Overlapped{Offset: math.MaxUint32, OffsetHigh: math.MaxInt32}
	err := windows.LockFileEx(windows.Handle(file.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

// PrepareClose does nothing: on Windows, no child process gets a copy of the file.
func PrepareClose(*os.File) error { return nil }

// LockDir is Lock for an existing directory. Windows cannot lock a directory, so it opens a file there that is
// not shared, and is deleted when it is closed.
func LockDir(path string) (io.Closer, error) {
	path = filepath.Join(path, ".lock")
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, err
	}
	handle, err := windows.CreateFile(name, windows.GENERIC_WRITE, 0, nil, windows.OPEN_ALWAYS, windows.FILE_FLAG_DELETE_ON_CLOSE, 0)
	if errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
		return nil, ErrLocked
	} else if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}

// SyncDir does nothing: Windows cannot sync a directory that is opened for reading.
func SyncDir(string) error { return nil }

// IsUnlinked reports whether an open file is known to have no name left. On Windows the status does not say.
func IsUnlinked(os.FileInfo) bool { return false }

// Inode returns 0: on Windows the status does not have the number of a file.
func Inode(os.FileInfo) uint64 { return 0 }
