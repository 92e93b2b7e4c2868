//go:build !linux

package fsutil

import "os"

// Evict does nothing on this system.
func Evict(*os.File) {}
