package platform

import (
	"time"

	"golang.org/x/sys/windows"
)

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
