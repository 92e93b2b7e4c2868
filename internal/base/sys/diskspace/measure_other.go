//go:build !linux

package diskspace

// Measure reports that the free space is unknown on this platform. A full disk is detected when a write fails.
func Measure(string) (free, total uint64, known bool) { return 0, 0, false }
