package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/viewline/viewline/internal/base/sys/transit"
	"github.com/viewline/viewline/internal/parts/access"
)

const (
	// plaintextFallback is how long a client with Prefer uses plaintext for an address that did not respond with TLS.
	plaintextFallback = 3 * time.Second
	// plaintextAddressesMax limits the number of such addresses.
	plaintextAddressesMax = 8192
)

// ErrPeer means that the other end of a connection has no valid certificate for its address.
var ErrPeer = errors.New("the node is not trusted")

// Causes of an ErrPeer. Others are ErrUnknownCA and ErrNotYetValid.
var (
	// ErrPeerExpired: the node's certificate, or a CA above it, has expired.
	ErrPeerExpired = errors.New("the node's certificate needs to be renewed")
	// ErrPeerCluster: a trusted CA has certified the node for another cluster.
	ErrPeerCluster = errors.New("the certificate is for another cluster")
	// ErrPeerAddress: the certificate is valid, but does not name the dialed address.
	ErrPeerAddress = errors.New("the certificate is for another address")
	// ErrPeerAlias is the ErrPeerAddress of a client that has AnyAddress, but does not know its cluster.
	ErrPeerAlias = fmt.Errorf("%w, and ca.crt alone does not identify the cluster", ErrPeerAddress)
	// ErrPeerPlaintext: the server has responded without TLS.
	ErrPeerPlaintext = errors.New("does not use TLS")
	// ErrPeerProtocol: the server has a node's certificate, but does not serve gRPC.
	ErrPeerProtocol = errors.New("does not support HTTP/2")
)

// HasCause is errors.Is for the error of a handshake, of which gRPC keeps only the text.
func HasCause(err, cause error) bool {
	return err != nil && strings.Contains(err.Error(), cause.Error())
}

// ClientOptions control which servers a client trusts.
type ClientOptions struct {
	// Cluster is the cluster that the nodes must belong to. The default is the cluster of the client's certificate. Without a
	// certificate, any cluster signed by a trusted CA is accepted.
	Cluster [16]byte
	// Exact requires the node's certificate to name the dialed HOST:PORT. Otherwise the host is enough.
	Exact bool
	// AnyAddress accepts every node of the cluster, whichever address was dialed. It has no effect unless the client
	// knows its cluster. The id in a CA's certificate does not count, because several clusters may share the CA.
	AnyAddress bool
	// Prefer falls back to plaintext for the next attempts if a node does not use TLS. It is for migrating a cluster to TLS.
	Prefer bool
	// Anonymous presents no certificate, for a client that authenticates with a token.
	Anonymous bool
}

// client implements the client side of credentials.TransportCredentials. gRPC passes the dialed address as the authority.
type client struct {
	source  *Source
	options ClientOptions

	mu             sync.Mutex           // guards plain
	plaintextUntil map[string]time.Time // when the plaintext fallback for an address ends
}

// Client returns the credentials of a gRPC client. They may be used for any number of connections and addresses.
func (s *Source) Client(options ClientOptions) credentials.TransportCredentials {
	return &client{source: s, options: options, plaintextUntil: map[string]time.Time{}}
}

// dialOption has a client's credentials, and their replacement for AllowAlias.
type dialOption struct {
	grpc.DialOption
	anyAddress grpc.DialOption
}

// DialOption returns the credentials of Client as an option that AllowAlias recognizes.
func (s *Source) DialOption(options ClientOptions) grpc.DialOption {
	strict := grpc.WithTransportCredentials(s.Client(options))
	options.AnyAddress = true
	return dialOption{strict, grpc.WithTransportCredentials(s.Client(options))}
}

// AllowAlias returns a copy of dial in which the credentials from DialOption have AnyAddress. It is only for finding
// the cluster: a request for a particular node must not follow an outdated name to another one.
func AllowAlias(dial []grpc.DialOption) []grpc.DialOption {
	dial = slices.Clone(dial)
	for i, option := range dial {
		if own, is := option.(dialOption); is {
			dial[i] = own.anyAddress
		}
	}
	return dial
}

// DialNodes returns the option for a node's connections to the other nodes of its cluster.
func (s *Source) DialNodes(cluster [16]byte, prefer bool) grpc.DialOption {
	return grpc.WithTransportCredentials(s.Client(ClientOptions{Cluster: cluster, Exact: true, Prefer: prefer}))
}

// ClientHandshake runs the TLS handshake until ctx ends. It closes the connection on failure.
func (c *client) ClientHandshake(ctx context.Context, address string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	raw = transit.Wrap(raw)
	if c.options.Prefer && c.usesPlaintext(address) {
		return raw, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.NoSecurity}, access.Identity{}, nil}, nil
	}
	connection := tls.Client(raw, c.source.Identity().clientConfig(address, &c.options, protocol))
	err := connection.HandshakeContext(ctx)
	if err == nil && connection.ConnectionState().NegotiatedProtocol != protocol {
		err = fmt.Errorf("%w: %s %w", ErrPeer, address, ErrPeerProtocol)
	}
	if err == nil {
		return connection, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, access.Identity{Kind: access.Node}, nil}, nil
	}
	if plaintext := (tls.RecordHeaderError{}); errors.As(err, &plaintext) {
		c.fallBackToPlaintext(address)
		err = fmt.Errorf("%w: %s %w", ErrPeer, address, ErrPeerPlaintext)
	}
	return nil, nil, errors.Join(err, connection.Close())
}

func (c *client) usesPlaintext(address string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.plaintextUntil[address])
}

func (c *client) fallBackToPlaintext(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.plaintextUntil) >= plaintextAddressesMax {
		clear(c.plaintextUntil) // the next handshake detects each of them again
	}
	c.plaintextUntil[address] = time.Now().Add(plaintextFallback)
}

// clientConfig replaces the standard verification of the server, which requires a host name, with checkServer, which uses the
// URI names.
func (i *Identity) clientConfig(address string, options *ClientOptions, protocols ...string) *tls.Config {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, ServerName: host, DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it
		VerifyConnection: func(state tls.ConnectionState) error {
			return i.checkServer(state.PeerCertificates, address, host, options)
		},
	}
	if i.certificate != nil && !options.Anonymous { // present it whichever CAs the server lists, so that the server can say what is wrong
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return i.certificate, nil }
	}
	return config
}

func (i *Identity) checkServer(chain []*x509.Certificate, address, host string, options *ClientOptions) error {
	names, _, err := i.verify(chain, x509.ExtKeyUsageServerAuth, time.Now())
	if errors.Is(err, ErrExpired) {
		err = fmt.Errorf("%w: %w", ErrPeerExpired, err)
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrPeer, address, err)
	}
	cluster := i.Cluster
	if options.Cluster != [16]byte{} {
		cluster = hex.EncodeToString(options.Cluster[:])
	}
	switch {
	case names.User != "":
		return fmt.Errorf("%w: %s presents the certificate of user %s", ErrPeer, address, names.User)
	case cluster != "" && names.Cluster != cluster:
		return fmt.Errorf("%w: %s belongs to cluster %s, not %s: %w",
			ErrPeer, address, names.Cluster, cluster, ErrPeerCluster)
	case names.HasAddress(address), !options.Exact && chain[0].VerifyHostname(host) == nil:
		return nil
	case options.AnyAddress && cluster == "":
		return fmt.Errorf("%w: %s: %w; use %s if that is a node of your cluster",
			ErrPeer, address, ErrPeerAlias, names.Addresses[0])
	case options.AnyAddress:
		return nil
	}
	return fmt.Errorf("%w: %s presents the certificate of %v: %w", ErrPeer, address, names, ErrPeerAddress)
}

// ServerHandshake always fails.
func (c *client) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errWrongSide
}

// Info describes the credentials to gRPC.
func (c *client) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns c itself, so that all connections share the plaintext fallbacks.
func (c *client) Clone() credentials.TransportCredentials { return c }

// OverrideServerName is not supported.
func (c *client) OverrideServerName(string) error { return errWrongSide }
