package memnet

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// windowBytes limits the unread data in one direction of a connection. Write blocks while it is full.
const windowBytes = 4 << 20

// segment is the data of one Write, or the end of the stream if data is nil.
type segment struct {
	data    []byte
	arrives time.Time
}

// conn is one end of a connection. The network's mutex guards it.
type conn struct {
	network  *Network
	endpoint string
	addr     net.Addr
	peer     *conn

	inbox  []segment // written by the peer and not yet read
	unread int       // the bytes in inbox, and in the peer's outbox
	outbox [][]byte  // written, and waiting for a link

	readable, writable          sync.Cond
	readDeadline, writeDeadline time.Time
	writing                     bool // a Write is in progress; others wait, so that their data does not interleave
	closed, reset               bool
	closeArrives                time.Time // when the peer learns of Close
}

func (n *Network) newConn(endpoint string, addr net.Addr) *conn {
	c := &conn{network: n, endpoint: endpoint, addr: addr}
	c.readable.L, c.writable.L = &n.mu, &n.mu
	n.conns[c] = struct{}{}
	return c
}

// Read returns the data that has arrived, and waits if there is none.
func (c *conn) Read(into []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		now, wake := time.Now(), c.readDeadline
		if err := c.failure("read", c.readDeadline, now); err != nil || len(into) == 0 {
			return 0, err
		}
		if len(c.inbox) > 0 && !c.blocked() {
			switch next := c.inbox[0]; {
			case !next.arrives.After(now) && next.data == nil:
				return 0, io.EOF
			case !next.arrives.After(now):
				return c.take(into, now), nil
			case wake.IsZero() || next.arrives.Before(wake):
				wake = next.arrives
			}
		}
		wait(&c.readable, wake)
	}
}

// blocked reports whether a partition or pause blocks the peer's data.
func (c *conn) blocked() bool {
	n := c.network
	return n.paused[c.endpoint] || n.paused[c.peer.endpoint] || n.cut[[2]string{c.peer.endpoint, c.endpoint}]
}

// take moves data that has arrived out of the inbox.
func (c *conn) take(into []byte, now time.Time) (taken int) {
	for taken < len(into) && len(c.inbox) > 0 && c.inbox[0].data != nil && !c.inbox[0].arrives.After(now) {
		next := &c.inbox[0]
		copied := copy(into[taken:], next.data)
		taken += copied
		if next.data = next.data[copied:]; len(next.data) == 0 {
			next.data, c.inbox = nil, c.inbox[1:]
		}
	}
	c.unread -= taken
	c.peer.writable.Broadcast()
	return taken
}

// Write sends data, and waits while the peer's window is full.
func (c *conn) Write(data []byte) (written int, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for c.writing {
		c.writable.Wait() // the other Write has the same deadline
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.writable.Broadcast()
	}()
	for {
		now := time.Now()
		if err := c.failure("write", c.writeDeadline, now); err != nil {
			return written, err
		}
		if c.peer.closed && !c.blocked() && !c.peer.closeArrives.After(now) {
			return written, opError("write", c.peer.addr, syscall.EPIPE)
		}
		if size := min(len(data)-written, windowBytes-c.peer.unread); size > 0 {
			c.send(bytes.Clone(data[written:written+size]), now)
			written += size
		}
		if written == len(data) {
			return written, nil
		}
		wake := c.writeDeadline
		if arrives := c.peer.closeArrives; arrives.After(now) && (wake.IsZero() || arrives.Before(wake)) {
			wake = arrives
		}
		wait(&c.writable, wake)
	}
}

// send passes data, or the end of the stream, to the peer.
func (c *conn) send(data []byte, now time.Time) {
	c.peer.unread += len(data)
	if l := cmp.Or(c.network.uplinks[c.endpoint], c.network.downlinks[c.peer.endpoint]); l != nil {
		l.enqueue(c, data)
		return
	}
	c.deliver(data, now)
}

// deliver appends a segment to the peer's inbox.
func (c *conn) deliver(data []byte, now time.Time) {
	arrives := now.Add(c.network.latency)
	if extra := c.network.delays[c.endpoint]; extra != nil {
		arrives = arrives.Add(extra())
	}
	c.peer.inbox = append(c.peer.inbox, segment{data: data, arrives: arrives})
	if len(c.peer.inbox) == 1 {
		c.peer.readable.Broadcast()
	}
}

// failure returns the error for a connection that is closed or reset, or past a deadline.
func (c *conn) failure(op string, deadline, now time.Time) error {
	switch {
	case c.closed:
		return &net.OpError{Op: op, Net: "tcp", Addr: c.peer.addr, Err: net.ErrClosed}
	case c.reset:
		return opError(op, c.peer.addr, syscall.ECONNRESET)
	case !deadline.IsZero() && !deadline.After(now):
		return &net.OpError{Op: op, Net: "tcp", Addr: c.peer.addr, Err: os.ErrDeadlineExceeded}
	}
	return nil
}

// wait waits for a broadcast, but not past until, unless that is zero.
func wait(cond *sync.Cond, until time.Time) {
	if !until.IsZero() {
		timer := time.AfterFunc(time.Until(until), func() {
			cond.L.Lock()
			defer cond.L.Unlock()
			cond.Broadcast()
		})
		defer timer.Stop()
	}
	cond.Wait()
}

// Close closes this end. The peer reads the remaining data, and then io.EOF.
func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.closed {
		return c.failure("close", time.Time{}, time.Time{})
	}
	c.close()
	return nil
}

func (c *conn) close() {
	now := time.Now()
	c.closed, c.closeArrives = true, now.Add(c.network.latency)
	c.send(nil, now)
	delete(c.network.conns, c)
	c.readable.Broadcast()
	c.writable.Broadcast()
	c.peer.writable.Broadcast()
}

// LocalAddr returns the address of this end.
func (c *conn) LocalAddr() net.Addr { return c.addr }

// RemoteAddr returns the address of the other end.
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr }

// SetDeadline sets the deadline for reads and writes.
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline sets the deadline for current and future reads.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.readDeadline = t
	c.readable.Broadcast()
	return nil
}

// SetWriteDeadline sets the deadline for current and future writes.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.writeDeadline = t
	c.writable.Broadcast()
	return nil
}
