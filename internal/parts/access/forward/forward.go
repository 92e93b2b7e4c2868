// Package forward lets a client use a single node through a forwarded port, as with ssh -L or docker -p. The map has
// the node's advertised address, which such a client cannot reach.
package forward

import (
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/access/certs"
)

// Port is a dial option that replaces one advertised address. A router that has the option sets it, and all
// connections with the same options follow it. It is safe for concurrent use.
type Port struct {
	grpc.EmptyDialOption
	current atomic.Pointer[addresses]
}

type addresses struct{ advertised, forwarded string }

// Allow returns dial with a Port. It is for clients: nodes must reach each other at their advertised addresses.
func Allow(dial []grpc.DialOption) []grpc.DialOption {
	if PortOf(dial) != nil {
		return dial
	}
	return append(slices.Clone(dial), &Port{})
}

// PortOf returns the Port among some options, or nil.
func PortOf(dial []grpc.DialOption) *Port {
	for _, option := range dial {
		if port, is := option.(*Port); is {
			return port
		}
	}
	return nil
}

// Set makes new connections to the advertised address use the forwarded one.
func (p *Port) Set(advertised, forwarded string) { p.current.Store(&addresses{advertised, forwarded}) }

// Clear undoes Set.
func (p *Port) Clear() { p.current.Store(nil) }

// Resolve returns the address and the options with which to connect to a node. Its certificate need not name a
// forwarded address, if the client can verify its cluster.
func Resolve(address string, dial []grpc.DialOption) (string, []grpc.DialOption) {
	if port := PortOf(dial); port != nil {
		if current := port.current.Load(); current != nil && current.advertised == address {
			return current.forwarded, certs.AllowAlias(dial)
		}
	}
	return address, dial
}
