package env

import "runtime"

// stackBytes leaves room for a few frames in a stack of 16 KiB, the largest that the runtime caches.
const stackBytes = 12 << 10

// GrowStack enlarges the stack of a new goroutine that is on the path of a commit. The runtime would otherwise do that
// several times, and each time adjust a deep stack frame by frame.
//
//go:noinline
func GrowStack() {
	var frame [stackBytes]byte
	runtime.KeepAlive(&frame)
}
