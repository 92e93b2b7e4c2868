package operator

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

// connectTimeout limits a pool's attempt to connect, which includes a name lookup. The attempt outlives a call that
// times out, so the next call can use the connection.
const connectTimeout = 10 * time.Second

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
			MinConnectTimeout: connectTimeout,
		}))
}

// withPool returns dial with a Pool, and the function that closes it. A Pool that dial has already takes precedence.
func withPool(dial []grpc.DialOption) (pooled []grpc.DialOption, release func()) {
	pool := &Pool{}
	return append(slices.Clone(dial), pool), func() { _ = pool.Close() } // it fails only for a closed connection
}

// RetryTimeouts calls try with a Pool, and repeats it while it may have failed because connecting is slow: the attempt
// was not quick, and connectTimeout has not passed.
func RetryTimeouts(ctx context.Context, dial []grpc.DialOption, try func(dial []grpc.DialOption) error) error {
	dial, release := withPool(dial)
	defer release()
	for first := time.Now(); ; {
		began := time.Now()
		err := try(dial)
		if err == nil || ctx.Err() != nil || time.Since(began) < probeTimeout || time.Since(first) >= connectTimeout {
			return err
		}
	}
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
