// Package transit tells the receiver of a gRPC stream that a message is arriving slowly.
//
// gRPC reports only complete messages, so a slow link looks like a silent one. The sender cannot tell them apart
// either, because the buffers of kernels and proxies accept megabytes at once. A Meter therefore observes the reads of
// the receiver's connection.
package transit

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
)

const (
	// Interval is the time that a receiver spends on incomplete messages before each report.
	Interval = 50 * time.Millisecond
	// window is the period in which that time must add up, so that a link with spare capacity causes no reports.
	window = 5 * Interval
	// readBytesMin is the size of the smallest read that counts. It excludes pings and other control frames.
	readBytesMin = 256
)

// Meter observes the messages of one stream. A nil Meter does nothing.
type Meter struct {
	now    func() time.Time
	report func()
	// message increases before and after each Receive. So it is odd while the receiver waits for a message.
	message atomic.Uint64

	// Only the connection's reader uses the rest.
	lastMessage     uint64
	lastRead, since time.Time
	busy            time.Duration // between reads of the same message, after since
}

// Attach returns a Meter for the stream with this context, or nil if its connection is not from Wrap. It replaces the
// connection's previous Meter. The connection's reader calls report, which must not block.
func Attach(stream context.Context, now func() time.Time, report func()) *Meter {
	from, ok := peer.FromContext(stream)
	if !ok {
		return nil
	}
	local, ok := from.LocalAddr.(localAddr)
	if !ok {
		return nil
	}
	m := &Meter{now: now, report: report}
	local.conn.meter.Store(m)
	return m
}

// Receive calls a stream's Recv. The Meter reports only during that call: bytes for a receiver that hangs are no
// progress.
func Receive[T any](m *Meter, receive func() (T, error)) (T, error) {
	if m == nil {
		return receive()
	}
	m.message.Add(1)
	defer m.message.Add(1)
	return receive()
}

func (m *Meter) observeRead() {
	message := m.message.Load()
	if message%2 == 0 {
		return
	}
	now := m.now()
	if message == m.lastMessage {
		m.busy += now.Sub(m.lastRead)
	}
	m.lastMessage = message
	m.lastRead = now
	if m.busy >= Interval {
		m.report()
	}
	if m.busy >= Interval || now.Sub(m.since) > window {
		m.busy = 0
		m.since = now
	}
}

type conn struct {
	net.Conn
	meter atomic.Pointer[Meter]
}

// localAddr leads from a stream to its connection. gRPC exposes only the addresses, which also pass through TLS.
type localAddr struct {
	net.Addr
	conn *conn
}

// Wrap returns a connection that supports Attach. Use it below TLS, whose records take long on a slow link.
func Wrap(raw net.Conn) net.Conn {
	if _, wrapped := raw.(*conn); wrapped {
		return raw
	}
	return &conn{Conn: raw}
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// Read implements net.Conn.
func (c *conn) Read(data []byte) (int, error) {
	count, err := c.Conn.Read(data)
	if m := c.meter.Load(); m != nil && count >= readBytesMin {
		m.observeRead()
	}
	return count, err
}

// Listener wraps the connections that it accepts.
type Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Wrap(raw), nil
}

// Plaintext returns a client's credentials without TLS. They wrap the connections of any dialer.
func Plaintext() credentials.TransportCredentials { return plaintext{insecure.NewCredentials()} }

type plaintext struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (p plaintext) ClientHandshake(ctx context.Context, to string, c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return p.TransportCredentials.ClientHandshake(ctx, to, Wrap(c))
}

// Clone implements credentials.TransportCredentials.
func (p plaintext) Clone() credentials.TransportCredentials { return p }
