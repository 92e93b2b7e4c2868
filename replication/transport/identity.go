package transport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/access/certs"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// openIdentity opens the Identity directory, and checks that its certificate is for this node.
func (o Options) openIdentity() (*certs.Source, error) {
	source, err := certs.Open(o.Identity, o.Logger)
	if err == nil && o.Address != "" {
		err = source.CheckNode(o.Cluster, o.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: Identity: %w", ErrOptions, err)
	}
	return source, nil
}

// credentials returns the server's credentials. If Identity is invalid, they reject every connection, and New reports
// the error.
func (o Options) credentials() credentials.TransportCredentials {
	source, err := o.openIdentity()
	if err != nil {
		return certs.Unusable(err)
	}
	return source.Server(certs.ServerOptions{Cluster: o.Cluster})
}

// dialIdentity returns the option for connections to peers.
func (o Options) dialIdentity() ([]grpc.DialOption, error) {
	if o.Identity == "" {
		return nil, nil
	}
	source, err := o.openIdentity()
	if err != nil {
		return nil, err
	}
	return []grpc.DialOption{source.DialNodes(o.Cluster, false)}, nil
}

// peerIdentity is the identity in the certificate of a stream's client.
type peerIdentity struct {
	checked   bool     // certificates are required
	addresses []string // the node's addresses in the certificate
}

// peerIdentityOf returns the client's identity, or an error if the client is not a node.
func peerIdentityOf(ctx context.Context) (peerIdentity, error) {
	switch who := access.Of(ctx); who.Kind {
	case access.Unchecked:
		return peerIdentity{}, nil
	case access.Node:
		return peerIdentity{checked: true, addresses: who.Addresses}, nil
	case access.User:
		return peerIdentity{}, refuse(refusedIdentity, "only nodes may replicate, and this is the certificate of user %s", who.Name)
	default:
		return peerIdentity{}, refuse(refusedIdentity, "%s", who.Refusal)
	}
}

// covers reports whether the certificate is for an address.
func (p peerIdentity) covers(address string) bool {
	return !p.checked || slices.ContainsFunc(p.addresses, func(own string) bool { return strings.EqualFold(own, address) })
}

// expectedAddress returns the address that a certificate must cover to send as an incarnation of a replica. That is the
// member's address, or for a learner or a later incarnation the address in its own handshake. If it is empty, the
// replica may not send.
func (g *Group) expectedAddress(replica uint32, incarnation uint64, own string) string {
	known, tracked := (*g.incarnations.Load())[replica]
	if member := (*g.members.Load())[replica]; member != "" && (!tracked || incarnation <= known) {
		return member
	}
	return own
}

// authorizeHandshake rejects a handshake if the certificate covers none of its replicas' addresses. If it covers only
// some, the frames of the other replicas are dropped.
func (t *Transport) authorizeHandshake(from *inboundStream, hello *pb.PeerHello) error {
	if !from.identity.checked {
		return nil
	}
	if address := hello.GetAddress(); address != "" && !from.identity.covers(address) {
		return refuse(refusedIdentity, "the certificate is for %s, not for %s", strings.Join(from.identity.addresses, ", "), address)
	}
	var problem error
	for name, g := range t.registry.Load().groups {
		for _, replica := range hello.GetReplicas() {
			if replica.GetGroup() != name.group {
				continue
			}
			expected := g.expectedAddress(replica.GetReplica(), replica.GetIncarnation(), hello.GetAddress())
			if expected != "" && from.identity.covers(expected) {
				return nil
			}
			problem = refuse(refusedIdentity, "the certificate is for %s, but replica %d of group %d is at %q",
				strings.Join(from.identity.addresses, ", "), replica.GetReplica(), name.group, expected)
		}
	}
	return problem
}

// authorized reports whether a stream's certificate and, after Locate, its address allow it to send as a replica.
func (g *Group) authorized(from *inboundStream, replica uint32) bool {
	located := g.located.Load() && from.address != ""
	if !from.identity.checked && !located {
		return true
	}
	expected := g.expectedAddress(replica, from.replicas[replicaKey{g.local.Group, replica}].incarnation, from.address)
	return expected != "" && from.identity.covers(expected) && (!located || strings.EqualFold(expected, from.address))
}

// authorizeFetch rejects a checkpoint request unless the certificate covers the replica's address as a member, or the
// address in its handshake.
func (g *Group) authorizeFetch(ctx context.Context, replica uint32) error {
	identity, err := peerIdentityOf(ctx)
	if err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	addresses := []string{(*g.members.Load())[replica]}
	if later := (*g.rejoined.Load())[replica]; later != nil {
		addresses = append(addresses, later.address)
	}
	g.routesMu.Lock()
	if s := g.routes.unknown[replica]; s != nil {
		addresses = append(addresses, s.address)
	}
	g.routesMu.Unlock()
	if !slices.ContainsFunc(addresses, identity.covers) {
		return status.Errorf(codes.PermissionDenied, "the certificate is for %s, and not for replica %d of group %d",
			strings.Join(identity.addresses, ", "), replica, g.local.Group)
	}
	return nil
}
