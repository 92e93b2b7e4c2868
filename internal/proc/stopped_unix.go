//go:build unix && !linux

package proc

// Stopped always returns true, because the state is not available on this system. Callers must wait for other
// effects of the signal.
func Stopped(int) (bool, error) { return true, nil }
