package server

import (
	"context"
	"net"

	"google.golang.org/grpc"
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
