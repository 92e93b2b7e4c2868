//go:build unix

package platform

import (
	"syscall"
	"time"
)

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
