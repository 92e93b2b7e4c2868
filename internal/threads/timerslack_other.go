//go:build !linux

package threads

// Rest does nothing on this system.
func Rest() {}
