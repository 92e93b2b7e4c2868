package platform

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// SetUserTimeout makes the kernel close a TCP connection whose sent data stays unacknowledged for this long. gRPC sets
// the option only on a *net.TCPConn, so code that wraps one must call this. Errors are ignored: pings also detect a
// dead peer, only later.
func SetUserTimeout(connection net.Conn, timeout time.Duration) {
	tcp, ok := connection.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
		})
	}
}
