package diskspace

import "syscall"

// Measure returns the available and the total space of a directory's file system, as df does. Reserved blocks do not
// count, because even root may be denied them, as in a container.
func Measure(directory string) (free, total uint64, known bool) {
	var status syscall.Statfs_t
	if err := syscall.Statfs(directory, &status); err != nil {
		return 0, 0, false
	}
	return status.Bavail * uint64(status.Bsize), status.Blocks * uint64(status.Bsize), status.Blocks > 0
}
