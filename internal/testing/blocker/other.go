//go:build !linux || !amd64

package blocker

// Main does nothing on this platform.
func Main() {}
