// Package memnet is an in-memory network for tests, with latency, limited bandwidth, partitions and pauses.
//
// Its connections block only on channels, timers and condition variables, so they work in a testing/synctest bubble, where
// a socket would stop the virtual clock. Both ends of a connection must be in one bubble.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
)

const (
	// DefaultLatency is the one-way delay of a new Network. Without latency a closed-loop load never blocks, and a virtual clock
	// never advances.
	DefaultLatency = time.Millisecond
	// Port 0 is replaced by a port from this range. Linux and local clusters do not assign these ports, so a client that dials
	// the real network by mistake is refused.
	portMin, portMax = 61_000, 65_535
	// backlogMax limits the connections that wait for Accept.
	backlogMax = 4096
)

// Network connects listeners and dialers by address. It is safe for concurrent use.
//
// Faults apply to endpoints. The endpoint of an accepted connection is the listener's address, and that of a dialed connection
// is the name passed to Dial. A server that dials with its own address is thus one endpoint.
type Network struct {
	mu        sync.Mutex // also guards all listeners and connections
	latency   time.Duration
	lookup    time.Duration
	ports     int // the number of ports assigned so far
	dials     int // the number of connections so far
	listeners map[string]*listener
	conns     map[*conn]struct{} // the ends that are not closed
	cut       map[[2]string]bool // by sender and receiver
	delays    map[string]func() time.Duration
	paused    map[string]bool
	changed   chan struct{} // closed and replaced when a fault ends

	uplinks, downlinks map[string]*link // by endpoint; see SetBandwidth
}

// New returns an empty network with DefaultLatency.
func New() *Network {
	return &Network{
		latency: DefaultLatency, listeners: map[string]*listener{}, conns: map[*conn]struct{}{},
		cut: map[[2]string]bool{}, delays: map[string]func() time.Duration{},
		paused: map[string]bool{}, changed: make(chan struct{}),
		uplinks: map[string]*link{}, downlinks: map[string]*link{},
	}
}

// SetLatency sets the one-way delay of data that is written from now on.
func (n *Network) SetLatency(latency time.Duration) { n.change(func() { n.latency = latency }) }

// SetLookupTime makes every later Dial begin with a name lookup of this duration. If the context ends meanwhile, the
// error is a *net.DNSError.
func (n *Network) SetLookupTime(duration time.Duration) { n.change(func() { n.lookup = duration }) }

// Delay adds to the latency of the data that an endpoint writes from now on. With equal latencies, no message overtakes another.
func (n *Network) Delay(endpoint string, extra time.Duration) {
	n.DelayEach(endpoint, func() time.Duration { return extra })
}

// DelayEach is Delay with a function that is called for each write. It must not use the network. The data of one
// connection stays in order.
func (n *Network) DelayEach(endpoint string, extra func() time.Duration) {
	n.change(func() { n.delays[endpoint] = extra })
}

// Partition holds all data and connection attempts between two endpoints until Heal, as TCP does when packets are dropped.
func (n *Network) Partition(a, b string) {
	n.change(func() { n.cut[[2]string{a, b}], n.cut[[2]string{b, a}] = true, true })
}

// Cut is Partition for one direction.
func (n *Network) Cut(from, to string) { n.change(func() { n.cut[[2]string{from, to}] = true }) }

// Heal ends all partitions, and delivers the data that they held.
func (n *Network) Heal() { n.change(func() { clear(n.cut) }) }

// Pause holds all data from and to an endpoint until Resume. New connections still succeed, as they do to a stopped process.
func (n *Network) Pause(endpoint string) { n.change(func() { n.paused[endpoint] = true }) }

// Resume ends a Pause.
func (n *Network) Resume(endpoint string) { n.change(func() { delete(n.paused, endpoint) }) }

// Reset breaks all connections of an endpoint, and discards their data in flight.
func (n *Network) Reset(endpoint string) {
	n.change(func() {
		for c := range n.conns {
			if c.endpoint == endpoint || c.peer.endpoint == endpoint {
				c.reset = true
			}
		}
	})
}

// change applies a change, and makes every blocked call check its condition again.
func (n *Network) change(apply func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	apply()
	close(n.changed)
	n.changed = make(chan struct{})
	for c := range n.conns {
		c.readable.Broadcast()
		c.writable.Broadcast()
	}
}

// Listen listens on HOST:PORT, or on any other name. Port 0 selects a port that was not assigned before. If the address is in use, the error matches
// syscall.EADDRINUSE.
func (n *Network) Listen(address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if host, port, err := net.SplitHostPort(address); err == nil && port == "0" {
		address = n.freeAddress(host)
	}
	if n.listeners[address] != nil {
		return nil, opError("listen", addrOf(address), syscall.EADDRINUSE)
	}
	l := &listener{network: n, address: address}
	l.acceptable.L = &n.mu
	n.listeners[address] = l
	return l, nil
}

// Dial connects the endpoint from, which may be any name, to an address. It takes one round trip. If nothing listens there, the
// error matches syscall.ECONNREFUSED.
func (n *Network) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	if err := n.lookUp(ctx, to); err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if err := n.roundTrip(ctx, from, to); err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: addrOf(to), Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to]
	if l == nil || len(l.backlog) >= backlogMax {
		return nil, opError("dial", addrOf(to), syscall.ECONNREFUSED)
	}
	client, server := n.newConn(from, n.clientAddr()), n.newConn(to, l.Addr())
	client.peer, server.peer = server, client
	l.backlog = append(l.backlog, server)
	l.acceptable.Signal()
	return client, nil
}

// DialOption makes a gRPC client connect through the network, as the endpoint from.
func (n *Network) DialOption(from string) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return n.Dial(ctx, from, to) })
}

// lookUp waits for the time of SetLookupTime.
func (n *Network) lookUp(ctx context.Context, address string) error {
	n.mu.Lock()
	duration := n.lookup
	n.mu.Unlock()
	if duration == 0 {
		return nil
	}
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		host, _, _ := net.SplitHostPort(address) // it is only for the message
		return &net.DNSError{UnwrapErr: ctx.Err(), Err: "i/o timeout", Name: host, IsTimeout: true}
	}
}

// roundTrip waits until two endpoints are not partitioned, and then for twice the latency.
func (n *Network) roundTrip(ctx context.Context, from, to string) error {
	for ctx.Err() == nil {
		var done <-chan time.Time
		n.mu.Lock()
		changed := n.changed
		if !n.cut[[2]string{from, to}] {
			done, changed = time.After(2*n.latency), nil
		}
		n.mu.Unlock()
		select {
		case <-done:
			return nil
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

type listener struct {
	network    *Network
	address    string
	acceptable sync.Cond
	backlog    []*conn
	closed     bool
}

// Accept returns the next connection.
func (l *listener) Accept() (net.Conn, error) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
		}
		l.acceptable.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close frees the address, and closes the connections that were not accepted.
func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	for _, c := range l.backlog {
		c.close()
	}
	l.closed, l.backlog = true, nil
	delete(l.network.listeners, l.address)
	l.acceptable.Broadcast()
	return nil
}

// Addr returns the address.
func (l *listener) Addr() net.Addr { return addrOf(l.address) }

// freeAddress assigns the next port without a listener.
func (n *Network) freeAddress(host string) (address string) {
	for range portMax - portMin {
		address = net.JoinHostPort(host, strconv.Itoa(portMin+n.ports%(portMax-portMin)))
		n.ports++
		if n.listeners[address] == nil {
			break
		}
	}
	return address
}

// clientAddr returns a loopback address for the dialing end of a connection.
func (n *Network) clientAddr() net.Addr {
	n.dials++
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: portMin - 1 - n.dials%(portMin/2)}
}

// addrOf returns a *net.TCPAddr if the host is an IP address, so that checks for loopback work as they do with sockets.
func addrOf(address string) net.Addr {
	if parsed, err := netip.ParseAddrPort(address); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return namedAddr(address)
}

// namedAddr is an address with a host name.
type namedAddr string

func (namedAddr) Network() string  { return "tcp" }
func (a namedAddr) String() string { return string(a) }

// opError returns the error that package net returns for a failed system call.
func opError(op string, address net.Addr, errno syscall.Errno) error {
	call := op
	switch op {
	case "dial":
		call = "connect"
	case "listen":
		call = "bind"
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: address, Err: os.NewSyscallError(call, errno)}
}
