package fastio

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Wrap returns a connection that uses raw system calls. Any but a *net.TCPConn is returned unchanged.
//
// The kernel closes the connection if sent data stays unacknowledged for userTimeout. gRPC sets that option only on
// connections that are not wrapped.
func Wrap(conn net.Conn, userTimeout time.Duration) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	_ = socket.Control(func(fd uintptr) { // pings also detect a dead peer, only later
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
	if !enabled() {
		return conn
	}
	c := &rawConn{TCPConn: tcp}
	c.reads = transfer{name: "read", trap: unix.SYS_READ, poll: socket.Read, try: c.reads.call}
	c.writes = transfer{name: "write", trap: unix.SYS_WRITE, poll: socket.Write, try: c.writes.call}
	return c
}

// transferBytesMax bounds the time of a raw call, during which the scheduler cannot preempt its thread.
const transferBytesMax = 256 << 10

// rawConn reads and writes a non-blocking socket, and waits for it in the runtime's poller.
type rawConn struct {
	*net.TCPConn
	reads, writes transfer
}

// transfer is one direction of a connection. Its fields replace a closure, which each call would allocate.
type transfer struct {
	name string
	trap uintptr
	poll func(try func(fd uintptr) bool) error
	try  func(fd uintptr) bool

	mu    sync.Mutex // held during a Read or Write
	data  []byte
	count uintptr
	errno syscall.Errno
}

// call makes the system call, and returns false if the socket is not ready.
func (t *transfer) call(fd uintptr) bool {
	for t.errno = unix.EINTR; t.errno == unix.EINTR; {
		t.count, _, t.errno = unix.RawSyscall(t.trap, fd, uintptr(unsafe.Pointer(&t.data[0])), uintptr(len(t.data)))
	}
	return t.errno != unix.EAGAIN
}

// run transfers a prefix of data, which is not empty.
func (c *rawConn) run(t *transfer, data []byte) (int, error) {
	t.data = data[:min(len(data), transferBytesMax)]
	err := t.poll(t.try)
	t.data = nil
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		cause := os.NewSyscallError(t.name, t.errno)
		return 0, &net.OpError{Op: t.name, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: cause}
	case t.count == 0:
		return 0, io.EOF
	default:
		return int(t.count), nil
	}
}

// Read implements net.Conn.
func (c *rawConn) Read(data []byte) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	c.reads.mu.Lock()
	defer c.reads.mu.Unlock()
	return c.run(&c.reads, data)
}

// Write implements net.Conn.
func (c *rawConn) Write(data []byte) (written int, err error) {
	c.writes.mu.Lock()
	defer c.writes.mu.Unlock()
	for n := 0; written < len(data) && err == nil; written += n {
		n, err = c.run(&c.writes, data[written:])
	}
	return written, err
}
