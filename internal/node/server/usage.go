package server

import "github.com/viewline/viewline/internal/base/sys/diskspace"

// diskSpace measures the file system of the node's data. Manually placed replicas may use several; it then reports the
// one with the least free space.
func (n *RunningNode) diskSpace() (free, total uint64, known bool) {
	if n.home != nil {
		return diskspace.Of(n.storePin().Path(), n.options.test.diskSpace)
	}
	for _, r := range n.local() {
		if left, size, ok := diskspace.Of(r.data.Probable(), r.options.test.diskSpace); ok && (!known || left < free) {
			free, total, known = left, size, true
		}
	}
	return free, total, known
}
