//go:build unix

package platform

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// Lock takes an exclusive lock on an open file, or returns ErrLocked without waiting. The lock ends when the file is
// closed, at the latest with the process. Child processes do not inherit it.
func Lock(file *os.File) error {
	err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// LockDirectory is Lock for an existing directory. It leaves no file behind.
func LockDirectory(path string) (io.Closer, error) {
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

// SyncDirectory makes the names in a directory durable.
func SyncDirectory(path string) error {
	directory, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}

// CPUTime returns the CPU time that the process has used, in user and kernel mode.
func CPUTime() (time.Duration, error) {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), err
}

// OpenFilesMax returns how many files the process may have open.
func OpenFilesMax() (uint64, error) {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return uint64(limit.Cur), err //nolint:unconvert // it is signed on FreeBSD
}
