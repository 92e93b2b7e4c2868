//go:build !linux

package metrics

// diskSpace is implemented only on Linux.
func diskSpace(string) (free, total uint64, known bool) { return 0, 0, false }
