package fsutil

import (
	"os"

	"golang.org/x/sys/unix"
)

// Evict asks the system to drop a synced file from the page cache, so that the next read reaches the disk.
func Evict(file *os.File) { _ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) } // it is only advice
