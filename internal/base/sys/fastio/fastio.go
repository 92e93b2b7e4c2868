// Package fastio does the I/O of a commit without blocking a thread or waking the Go runtime's monitor.
//
// An ordinary system call has two costs. If it blocks, as fdatasync does, its thread keeps a Go processor until the
// monitor notices, and a node often has only one. And in a process that was idle, any such call wakes the monitor,
// which then polls for a while. Sockets and files must both avoid these calls to save the second cost.
//
// On Linux, sockets use raw system calls, which cannot block, and files use io_uring unless writes arrive one at a time.
// Other systems, kernels before 5.17 and sandboxes that forbid io_uring get the standard library's calls, with the same
// results.
package fastio

import (
	"context"
	"net"
	"os"
	"strconv"
	"time"
)

// PortableVariable is the environment variable that selects the ordinary calls.
const PortableVariable = "VIEWLINE_PORTABLE_IO"

// enabled reports whether a new file or connection may use the fast path. The race detector needs the ordinary calls,
// from which it learns what the kernel reads and writes, and that a write precedes its read.
func enabled() bool {
	value := os.Getenv(PortableVariable)
	portable, err := strconv.ParseBool(value)
	return !raceDetector && (value == "" || err == nil && !portable)
}

// Dial opens a TCP connection, and wraps it as Wrap does.
func Dial(ctx context.Context, address string, userTimeout time.Duration) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return Wrap(conn, userTimeout), nil
}
