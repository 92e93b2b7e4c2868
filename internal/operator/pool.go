package operator

import (
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

// Pool keeps the connections to nodes open between calls. Pass it to this package's functions as one of the dial options, always
// with the same others. The zero value is ready for use, and safe for concurrent use.
type Pool struct {
	grpc.EmptyDialOption
	mu          sync.Mutex
	connections map[string]*grpc.ClientConn
}

// longLived returns dial with the options for a connection that notices a vanished node, and soon finds a restarted one.
func longLived(dial []grpc.DialOption) []grpc.DialOption {
	return append(slices.Clone(dial),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 5 * time.Second,
		}))
}

// connect returns a connection to a node, and the function to call after its use.
func connect(address string, dial []grpc.DialOption) (connection *grpc.ClientConn, release func() error, err error) {
	for _, option := range dial {
		if pool, is := option.(*Pool); is {
			connection, err = pool.get(address, dial)
			return connection, func() error { return nil }, err
		}
	}
	connection, err = newConnection(address, dial)
	return connection, connection.Close, err
}

func (p *Pool) get(address string, dial []grpc.DialOption) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if connection := p.connections[address]; connection != nil {
		return connection, nil
	}
	connection, err := newConnection(address, longLived(dial))
	if err != nil {
		return nil, err
	}
	if p.connections == nil {
		p.connections = map[string]*grpc.ClientConn{}
	}
	p.connections[address] = connection
	return connection, nil
}

// Retain closes the connections to all nodes that have no member of groups.
func (p *Pool) Retain(groups []Group) (err error) {
	wanted := AddressesOf(groups)
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, connection := range p.connections {
		if _, is := wanted[address]; !is {
			delete(p.connections, address)
			err = errors.Join(err, connection.Close())
		}
	}
	return err
}

// Close closes all connections.
func (p *Pool) Close() error { return p.Retain(nil) }

// AddressesOf maps the address of each member's node to its Group.Cluster.
func AddressesOf(groups []Group) map[string]string {
	addresses := map[string]string{}
	for _, group := range groups {
		for _, member := range group.Members {
			addresses[member.Address] = group.Cluster
		}
	}
	return addresses
}
