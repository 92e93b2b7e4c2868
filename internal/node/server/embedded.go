package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
)

const (
	// placeholderAddress is the address in the shard map of an embedded store that has no port. Nothing listens there.
	placeholderAddress = "127.0.0.1:7000"
	anyLoopbackPort    = "127.0.0.1:0"
	// pipeBytes is the buffer of each direction of an in-process connection.
	pipeBytes = 256 << 10
)

// embeddedNetwork is the Network of a store inside another program, and the listener of its node. Connections to the
// store's own address stay in the process, so the store needs a port only for other processes.
type embeddedNetwork struct {
	outer Network // nil is TCP
	// deferred is set if the store was opened without a port. address is the one with which it was opened.
	deferred bool
	address  net.Addr
	pipe     *bufconn.Listener

	accepted  chan acceptResult
	closed    chan struct{}
	accepting sync.WaitGroup

	mu   sync.Mutex
	port net.Listener // nil until it is open
	own  []string     // the store's addresses
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// newEmbeddedNetwork installs the network in the options.
func newEmbeddedNetwork(o *StoreOptions) *embeddedNetwork {
	record, _ := provision.ReadRecord(o.Directory) // Store.open reports an error
	e := &embeddedNetwork{
		outer: o.Node.Network, deferred: o.Listen == "" && record == nil, // other nodes must reach a managed one
		pipe: bufconn.Listen(pipeBytes), accepted: make(chan acceptResult), closed: make(chan struct{}),
	}
	o.Listen, o.Node.Network = cmp.Or(o.Listen, anyLoopbackPort), e
	return e
}

// Listen implements Network. The first call is for the node's own address, and returns e.
func (e *embeddedNetwork) Listen(address string) (net.Listener, error) {
	if e.address != nil {
		return e.listenOutside(address)
	}
	if e.deferred {
		e.address, e.own = net.TCPAddrFromAddrPort(netip.MustParseAddrPort(placeholderAddress)),
			[]string{placeholderAddress}
	} else {
		var err error
		if e.address, err = e.openPort(address); err != nil {
			return nil, err
		}
	}
	e.accepting.Go(func() { e.acceptFrom(e.pipe) })
	return e, nil
}

func (e *embeddedNetwork) listenOutside(address string) (net.Listener, error) {
	if e.outer != nil {
		return e.outer.Listen(address)
	}
	return rpc.Listen(address, false)
}

// openPort opens the store's port unless it is open, and returns its address.
func (e *embeddedNetwork) openPort(address string) (net.Addr, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.closed:
		return nil, net.ErrClosed
	default:
	}
	if e.port == nil {
		port, err := e.listenOutside(address)
		if err != nil {
			return nil, err
		}
		host, _, _ := net.SplitHostPort(address) // it has been checked
		e.port, e.own = port, append(e.own, net.JoinHostPort(host, portOf(port.Addr().String())), port.Addr().String())
		e.accepting.Go(func() { e.acceptFrom(port) })
	}
	return e.port.Addr(), nil
}

// acceptFrom passes the results of a listener to Accept, whose caller decides which errors are temporary.
func (e *embeddedNetwork) acceptFrom(source net.Listener) {
	for {
		conn, err := source.Accept()
		select {
		case e.accepted <- acceptResult{conn, err}:
		case <-e.closed:
			if conn != nil {
				_ = conn.Close() // it was never used
			}
			return
		}
	}
}

// Dial implements Network.
func (e *embeddedNetwork) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	e.mu.Lock()
	own := slices.Contains(e.own, to)
	e.mu.Unlock()
	switch {
	case own:
		return e.pipe.DialContext(ctx)
	case e.outer != nil:
		return e.outer.Dial(ctx, from, to)
	default:
		return new(net.Dialer).DialContext(ctx, "tcp", to)
	}
}

// Accept implements net.Listener.
func (e *embeddedNetwork) Accept() (net.Conn, error) {
	select {
	case result := <-e.accepted:
		return result.conn, result.err
	case <-e.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (e *embeddedNetwork) Addr() net.Addr { return e.address }

// Close implements net.Listener.
func (e *embeddedNetwork) Close() (err error) {
	defer e.accepting.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.closed:
		return nil
	default:
	}
	close(e.closed)
	if e.port != nil {
		err = e.port.Close()
	}
	return errors.Join(err, e.pipe.Close())
}

// DialOptions returns the options with which a client connects to an embedded store inside the process.
func (s *Store) DialOptions() []grpc.DialOption { return DialThrough(s.embedded, "") }

// Network returns the network on which DialOptions connect.
func (s *Store) Network() Network { return s.embedded }

// Listen returns the address at which other processes reach an embedded store. If the store has none, it opens a free
// loopback port and moves the store to it. Calls must not overlap with each other, or with the end of Run.
func (s *Store) Listen(ctx context.Context) (address string, err error) {
	defer s.directory.pin.ExplainResult(&err)
	if !s.embedded.deferred {
		return s.Address, nil
	}
	bound, err := s.embedded.openPort(anyLoopbackPort)
	if err != nil {
		return "", fmt.Errorf("cluster: %w", err)
	}
	var stored []string
	for _, file := range provision.StandaloneFiles(s.options.Directory) {
		cfg, err := config.ReadNodeConfig(file)
		if err != nil {
			return "", err
		}
		stored = append(stored, cfg.Address())
	}
	if err := s.moveTo(ctx, bound.String(), stored); err != nil {
		return "", err
	}
	return bound.String(), nil
}
