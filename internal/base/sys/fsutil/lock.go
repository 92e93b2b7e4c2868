package fsutil

import (
	"errors"
	"os"
)

// ErrLocked means that another process, or another descriptor in this process, holds the lock.
var ErrLocked = errors.New("locked by another process")

// LockedFile is an open file with an exclusive lock. Close or the end of the process releases the lock.
type LockedFile struct{ *os.File }

// Lock locks an open file, or returns ErrLocked without waiting. After an error, it closes the file.
func Lock(file *os.File) (*LockedFile, error) {
	if err := lock(file); err != nil {
		_ = file.Close() // the error of the lock says more
		return nil, err
	}
	return &LockedFile{file}, nil
}

// Close releases the lock, and closes the file.
func (f *LockedFile) Close() error { return errors.Join(PrepareClose(f.File), f.File.Close()) }
