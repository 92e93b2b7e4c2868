// Package access identifies the peer of a connection. Its subpackages decide what the peer may do.
package access

import (
	"context"

	"google.golang.org/grpc/peer"
)

// Kind is the type of an Identity.
type Kind int

// The kinds of identities.
const (
	// Unchecked: the connection is plaintext, which this node allows. The caller has full access.
	Unchecked Kind = iota
	// Stranger: the caller has presented no valid certificate. It may still have a token.
	Stranger
	// Node: a node of this cluster.
	Node
	// User: a user of this cluster, who may do what its grants say.
	User
)

// Identity is the authenticated peer of a connection.
type Identity struct {
	Kind Kind
	// Name is that of a User.
	Name string
	// Addresses are those at which a Node may be reached, each HOST:PORT.
	Addresses []string
	// Refusal is why a Stranger's certificate was rejected.
	Refusal string
}

// identifier is the AuthInfo of a connection whose caller is known.
type identifier interface{ Identity() Identity }

// Of returns the identity of the caller of a gRPC method. The connection's credentials have determined it.
func Of(ctx context.Context) Identity {
	caller, ok := peer.FromContext(ctx)
	if !ok {
		return Identity{}
	}
	if info, ok := caller.AuthInfo.(identifier); ok {
		return info.Identity()
	}
	return Identity{}
}

// rejecter is the AuthInfo of a connection that can be ended.
type rejecter interface{ Reject() }

// Reject ends the caller's connection shortly, because its certificate does not name what the caller claims to be. The caller then
// reconnects, with a corrected certificate if it has one by now.
func Reject(ctx context.Context) {
	if caller, ok := peer.FromContext(ctx); ok {
		if info, ok := caller.AuthInfo.(rejecter); ok {
			info.Reject()
		}
	}
}
