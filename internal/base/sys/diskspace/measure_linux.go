package diskspace

import (
	"cmp"
	"syscall"
)

// Measure returns the available and the total space of a directory's file system, as df does. Reserved blocks do not
// count, because even root may be denied them, as in a container.
func Measure(directory string) (free, total uint64, known bool) {
	var status syscall.Statfs_t
	if err := syscall.Statfs(directory, &status); err != nil {
		return 0, 0, false
	}
	return sizesOf(&status)
}

// sizesOf converts the counts of blocks, which are in units of the fragment size. Bsize is the preferred size of a
// transfer, and is much larger on virtiofs.
func sizesOf(status *syscall.Statfs_t) (free, total uint64, known bool) {
	unit := uint64(cmp.Or(status.Frsize, status.Bsize))
	return status.Bavail * unit, status.Blocks * unit, status.Blocks > 0
}
