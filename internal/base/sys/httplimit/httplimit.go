// Package httplimit limits the connections of an HTTP server. At the limit, a new connection replaces the one that has
// been idle the longest, so that idle connections cannot lock out clients and health checks.
package httplimit

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// grace is the time that a connection has to send a request before it can be replaced. It is below the default timeout
// of a Kubernetes probe.
const grace = 500 * time.Millisecond

// Listener returns a listener that gives a server at most limit connections. Pass it directly to the server's Serve.
// It extends the server's ConnState.
func Listener(server *http.Server, inner net.Listener, limit int) net.Listener {
	l := &listener{Listener: inner, limit: limit, open: map[net.Conn]*list.Element{}, changed: make(chan struct{}, 1)}
	next := server.ConnState
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		l.track(conn, state)
		if next != nil {
			next(conn, state)
		}
	}
	return l
}

type listener struct {
	net.Listener
	limit   int
	changed chan struct{} // wakes Accept

	mu     sync.Mutex
	open   map[net.Conn]*list.Element // the element of idle, or nil during a request
	idle   list.List                  // of idleConn, oldest first
	closed bool
}

type idleConn struct {
	conn  net.Conn
	since time.Time
}

// Accept returns the next connection once there is room for it.
func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for {
		wait, err := l.admit(conn)
		if err != nil {
			drop(conn)
			return nil, err
		}
		if wait == 0 {
			return conn, nil
		}
		select {
		case <-l.changed:
		case <-time.After(wait):
		}
	}
}

// admit makes room for a connection and counts it, or returns the least time until one can be replaced.
func (l *listener) admit(conn net.Conn) (wait time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0, net.ErrClosed
	}
	if len(l.open) >= l.limit {
		if l.idle.Len() == 0 {
			return grace, nil
		}
		oldest, _ := l.idle.Front().Value.(idleConn)
		if left := grace - time.Since(oldest.since); left > 0 {
			return left, nil
		}
		l.idle.Remove(l.idle.Front())
		delete(l.open, oldest.conn)
		drop(oldest.conn)
	}
	l.open[conn] = nil
	return 0, nil
}

func (l *listener) track(conn net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	element, isOpen := l.open[conn]
	if !isOpen {
		return
	}
	if element != nil {
		l.idle.Remove(element)
	}
	switch state {
	case http.StateNew, http.StateIdle:
		l.open[conn] = l.idle.PushBack(idleConn{conn: conn, since: time.Now()})
	case http.StateActive:
		l.open[conn] = nil
	case http.StateClosed, http.StateHijacked:
		delete(l.open, conn)
		l.wake()
	}
}

// Close also ends a wait for room.
func (l *listener) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.wake()
	return l.Listener.Close()
}

func (l *listener) wake() {
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// drop closes a connection without TLS's closing message, which blocks if the peer does not read.
func drop(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	_ = conn.Close()
}
