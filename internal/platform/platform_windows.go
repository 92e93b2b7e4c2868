package platform

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/windows"
)

// Lock takes an exclusive lock on an open file, or returns ErrLocked without waiting. The lock ends when the file is
// closed, at the latest with the process.
func Lock(file *os.File) error {
	// Windows enforces locks on reads and writes, so the locked byte lies beyond any content.
	at := &windows.Overlapped{Offset: math.MaxUint32, OffsetHigh: math.MaxInt32}
	err := windows.LockFileEx(windows.Handle(file.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return ErrLocked
	}
	return err
}

// LockDirectory is Lock for an existing directory. Windows cannot lock a directory, so it opens a file there that is
// not shared, and is deleted when it is closed.
func LockDirectory(path string) (io.Closer, error) {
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

// SyncDirectory does nothing: Windows cannot sync a directory that is opened for reading.
func SyncDirectory(string) error { return nil }

// CPUTime returns the CPU time that the process has used, in user and kernel mode.
func CPUTime() (time.Duration, error) {
	var created, exited, kernel, user windows.Filetime
	err := windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &kernel, &user)
	duration := func(t windows.Filetime) time.Duration {
		return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100 * time.Nanosecond
	}
	return duration(kernel) + duration(user), err
}

// OpenFilesMax returns how many files the process may have open: Windows allows 2^24 handles.
func OpenFilesMax() (uint64, error) { return 1 << 24, nil }
