//go:build unix

package fsutil

import (
	"errors"
	"io"
	"os"
	"syscall"
)

func lock(file *os.File) error {
	err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// PrepareClose makes sure that a file's lock ends when the file is closed. Otherwise the lock would last while a child
// process has a copy of the descriptor, as each does between its fork and its exec.
func PrepareClose(file *os.File) error { return syscall.Flock(int(file.Fd()), syscall.LOCK_UN) }

// LockDir is Lock for an existing directory. It leaves no file behind.
func LockDir(path string) (io.Closer, error) {
	directory, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	locked, err := Lock(directory)
	if err != nil {
		return nil, err
	}
	return locked, nil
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
