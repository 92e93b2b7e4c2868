//go:build unix

package fsutil

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// Lock takes an exclusive lock on an open file, or returns ErrLocked without waiting. Closing the file or
// exiting releases the lock. Child processes do not inherit it.
func Lock(file *os.File) error {
	err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// LockDir is Lock for an existing directory. It leaves no file behind.
func LockDir(path string) (io.Closer, error) {
	directory, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := Lock(directory); err != nil {
		_ = directory.Close() // it was only opened
		return nil, err
	}
	return directory, nil
}

// SyncDir makes the entries of a directory durable.
func SyncDir(path string) error {
	directory, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}

// IsUnlinked reports whether an open file is known to have no name left.
func IsUnlinked(status os.FileInfo) bool {
	stat, ok := status.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}

// Inode returns the number of a file within its file system, or 0 if that is unknown.
func Inode(status os.FileInfo) uint64 {
	if stat, ok := status.Sys().(*syscall.Stat_t); ok {
		return stat.Ino
	}
	return 0
}
