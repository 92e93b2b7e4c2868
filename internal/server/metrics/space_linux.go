package metrics

import "syscall"

// diskSpace returns the free and the total bytes of a directory's file system, as `df` shows them.
func diskSpace(directory string) (free, total uint64, known bool) {
	var status syscall.Statfs_t
	if err := syscall.Statfs(directory, &status); err != nil {
		return 0, 0, false
	}
	return status.Bavail * uint64(status.Bsize), status.Blocks * uint64(status.Bsize), true
}
