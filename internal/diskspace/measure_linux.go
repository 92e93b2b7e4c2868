package diskspace

import (
	"os"
	"syscall"
)

// Measure returns how much space this process may still use in a directory's file system, and the total space.
func Measure(directory string) (free, total uint64, known bool) {
	var status syscall.Statfs_t
	if err := syscall.Statfs(directory, &status); err != nil {
		return 0, 0, false
	}
	blocks := status.Bavail
	if os.Geteuid() == 0 {
		blocks = status.Bfree
	}
	return blocks * uint64(status.Bsize), status.Blocks * uint64(status.Bsize), status.Blocks > 0
}
