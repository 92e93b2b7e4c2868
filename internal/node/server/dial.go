package server

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/sys/fastio"
)

// Network replaces TCP, for tests.
type Network interface {
	// Listen listens on HOST:PORT. Port 0 selects a free port.
	Listen(address string) (net.Listener, error)
	// Dial connects to an address. from is the address of the node that dials, or "" for a client.
	Dial(ctx context.Context, from, to string) (net.Conn, error)
}

// DialThrough returns the options for gRPC connections through a network. A nil network is TCP, which needs none.
func DialThrough(network Network, from string) []grpc.DialOption {
	if network == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
		return network.Dial(ctx, from, to)
	})}
}

// redirector lets requests, which name a node by its stored address, reach it at its current one. The zero value
// redirects nothing.
type redirector struct {
	mu      sync.Mutex
	targets map[string]string
	open    map[*redirectedConn]struct{}
}

// redirectedConn is a connection to target that was dialed for address.
type redirectedConn struct {
	net.Conn
	owner           *redirector
	address, target string
}

// Close implements net.Conn.
func (c *redirectedConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.open, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

// set replaces the targets by address, and closes the connections that now lead to the wrong node.
func (r *redirector) set(targets map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.targets = targets
	for c := range r.open {
		if cmp.Or(targets[c.address], c.address) != c.target {
			delete(r.open, c)
			_ = c.Conn.Close() // its user dials again
		}
	}
}

func (r *redirector) target(address string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.targets[address], address)
}

func (r *redirector) track(conn net.Conn, address, target string) net.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = map[*redirectedConn]struct{}{}
	}
	c := &redirectedConn{conn, r, address, target}
	r.open[c] = struct{}{}
	return c
}

// dialOptions returns the options for the node's requests, apart from TLS.
func (n *RunningNode) dialOptions() []grpc.DialOption {
	if n.home == nil {
		return DialThrough(n.options.Network, n.process.Address)
	}
	return []grpc.DialOption{grpc.WithContextDialer(n.dialMoved)}
}

// directDialOptions returns all options for requests to an address that is current, and must not be redirected.
func (n *RunningNode) directDialOptions() []grpc.DialOption {
	if n.home == nil {
		return n.dial
	}
	return append(slices.Clone(n.dial), grpc.WithContextDialer(n.dialDirect))
}

func (n *RunningNode) dialDirect(ctx context.Context, address string) (net.Conn, error) {
	if n.options.Network != nil {
		return n.options.Network.Dial(ctx, n.process.Address, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// dialMoved connects to the node that has, or had, an address.
func (n *RunningNode) dialMoved(ctx context.Context, address string) (net.Conn, error) {
	target := n.redirects.target(address)
	conn, err := n.dialDirect(ctx, target)
	if err != nil {
		return nil, err
	}
	return n.redirects.track(fastio.Wrap(conn, unacknowledgedTimeout), address, target), nil
}

// dialListener connects to the node itself. Redirects do not apply, because the listener may be at an address that the
// node advertised earlier.
func (n *RunningNode) dialListener(ctx context.Context) (net.Conn, error) {
	conn, err := n.dialDirect(ctx, n.Addr())
	if err != nil {
		return nil, err
	}
	return fastio.Wrap(conn, unacknowledgedTimeout), nil
}

// unacknowledgedTimeout is what gRPC sets for a router's connection, unless that is wrapped.
const unacknowledgedTimeout = 3 * time.Second
