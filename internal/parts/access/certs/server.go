package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/viewline/viewline/internal/parts/access"
)

// protocol is the ALPN name of HTTP/2, which gRPC requires.
const protocol = "h2"

// tlsHandshake is the first byte from a TLS client. A plaintext HTTP/2 client starts with the letter P.
const tlsHandshake = 22

// errWrongSide means that client credentials were used by a server, or the reverse.
var errWrongSide = errors.New("certs: these credentials are for the other end of a connection")

// Caller is the credentials.AuthInfo of a connection: the identity of its peer.
type Caller struct {
	credentials.CommonAuthInfo
	identity   access.Identity
	connection *expiringConn // nil unless a server has accepted it with TLS
}

// AuthType returns "tls" or "plaintext".
func (c Caller) AuthType() string {
	if c.SecurityLevel == credentials.PrivacyAndIntegrity {
		return "tls"
	}
	return "plaintext"
}

// Identity returns the peer's identity; see access.Of.
func (c Caller) Identity() access.Identity { return c.identity }

// Reject ends the connection soon; see access.Reject.
func (c Caller) Reject() {
	if c.connection != nil {
		c.connection.reject()
	}
}

// ServerOptions control which clients a server accepts.
type ServerOptions struct {
	Cluster [16]byte
	// Prefer also accepts plaintext clients, with full access. It is for migrating a cluster to TLS.
	Prefer bool
	// Enroll, if set, serves the connections that negotiate EnrollProtocol, which are closed when it returns.
	Enroll func(*tls.Conn)
}

// server implements the server side of credentials.TransportCredentials.
type server struct {
	source  *Source
	options ServerOptions
}

// Server returns the credentials of a gRPC server. They complete the handshake with every client, so that a rejected call gets
// an error message. access.Of returns the client's identity.
func (s *Source) Server(options ServerOptions) credentials.TransportCredentials {
	return &server{source: s, options: options}
}

// Unusable returns credentials with which every handshake of a server fails.
func Unusable(reason error) credentials.TransportCredentials { return &unusable{why: reason} }

type unusable struct {
	server
	why error
}

// ServerHandshake returns the reason.
func (u *unusable) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, u.why
}

// Clone returns the credentials, which never change.
func (u *unusable) Clone() credentials.TransportCredentials { return u }

const (
	// tlsRequired is part of the protocol: a refusal has no code for it.
	tlsRequired = "this node requires TLS"
	// tlsRequiredMessage is the error for a plaintext client.
	tlsRequiredMessage = tlsRequired + ": give the client an identity directory (viewline --identity, clerk.Options.Identity)"
)

// IsTLSRequired reports whether a node has denied a call because the connection is plaintext.
func IsTLSRequired(denial error) bool { return strings.Contains(denial.Error(), tlsRequired) }

// ServerHandshake authenticates the client. gRPC has set a deadline on the connection.
func (s *server) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	peeked, err := peek(raw)
	if err != nil {
		return nil, nil, err
	}
	if peeked.first[0] != tlsHandshake {
		who := access.Identity{Kind: access.Unchecked}
		if !s.options.Prefer {
			who = access.Identity{Kind: access.Stranger, Refusal: tlsRequiredMessage}
		}
		return peeked, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.NoSecurity}, who, nil}, nil
	}
	identity := s.source.Identity()
	connection := tls.Server(peeked, identity.serverConfig(s.protocols()...))
	if err := connection.Handshake(); err != nil {
		return nil, nil, errors.Join(err, connection.Close())
	}
	state := connection.ConnectionState()
	switch state.NegotiatedProtocol {
	case "":
		return nil, nil, errors.Join(errors.New("certs: the client does not support HTTP/2"), connection.Close())
	case EnrollProtocol:
		s.options.Enroll(connection)
	case authoritiesProtocol:
		_, _ = connection.Write(encodeCertificates(identity.authorities...)) // the file may have other PEM blocks
	}
	if state.NegotiatedProtocol != protocol {
		_ = connection.Close()  // the client notices a lost response
		return nil, nil, io.EOF // which gRPC does not log
	}
	who, validity := identity.authenticate(state.PeerCertificates, s.options.Cluster)
	guarded := &expiringConn{Conn: connection}
	switch {
	case who.Kind == access.User:
		guarded.expiry.Store(&validity.Expires)
	case who.Kind == access.Stranger && len(state.PeerCertificates) > 0:
		guarded.reject()
	}
	return guarded, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, who, guarded}, nil
}

// rejectionGrace is how long a connection with a rejected certificate stays open, so that its calls can be told the reason.
const rejectionGrace = 3 * time.Second

// errReconnect ends a connection whose certificate has expired or was rejected.
var errReconnect = errors.New("certs: the client's certificate must be verified again")

// expiringConn is a connection with an optional expiry, after which the client reconnects with its current certificate.
// Certificates are verified once per connection, so a user's connection expires with its certificate, and a rejected connection
// expires soon, in case the files on either side have been corrected. A node's connection never expires, so that replication
// survives a missed renewal.
type expiringConn struct {
	net.Conn
	expiry atomic.Pointer[time.Time] // nil: never
}

func (c *expiringConn) reject() {
	expiry := time.Now().Add(rejectionGrace)
	c.expiry.CompareAndSwap(nil, &expiry)
}

// Read fails after the expiry. It is called even for an idle client, which responds to a ping every few seconds.
func (c *expiringConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if expiry := c.expiry.Load(); expiry != nil && time.Now().After(*expiry) {
		return 0, errReconnect
	}
	return n, err
}

// serverConfig accepts any TLS 1.3 client. Session resumption is disabled, so every connection presents its certificate.
func (i *Identity) serverConfig(protocols ...string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{*i.certificate}, MinVersion: tls.VersionTLS13, NextProtos: protocols,
		ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

// HTTP returns the configuration of an HTTPS server that accepts every client. Use Authenticate to identify it.
func (s *Source) HTTP() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.Identity().serverConfig("http/1.1"), nil
	}}
}

// Authenticate returns the identity of an HTTPS client of a node in the given cluster.
func (s *Source) Authenticate(state *tls.ConnectionState, cluster [16]byte) access.Identity {
	who, _ := s.Identity().authenticate(state.PeerCertificates, cluster)
	return who
}

// authenticate returns the identity that a client's chain proves. TLS has checked that the client holds the leaf's private key.
func (i *Identity) authenticate(chain []*x509.Certificate, cluster [16]byte) (access.Identity, Validity) {
	if len(chain) == 0 {
		return access.Identity{Kind: access.Stranger, Refusal: "the client presented no certificate"}, Validity{}
	}
	names, validity, err := i.verify(chain, x509.ExtKeyUsageClientAuth, time.Now())
	if err == nil && names.Cluster != hex.EncodeToString(cluster[:]) {
		err = fmt.Errorf("the certificate of %v is for cluster %s, and this is %x", names, names.Cluster, cluster)
	}
	switch {
	case err != nil:
		return access.Identity{Kind: access.Stranger, Refusal: err.Error()}, Validity{}
	case names.User != "":
		return access.Identity{Kind: access.User, Name: names.User}, validity
	default:
		return access.Identity{Kind: access.Node, Addresses: names.Addresses}, validity
	}
}

// ClientHandshake always fails.
func (s *server) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errWrongSide
}

// Info describes the credentials to gRPC.
func (s *server) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns the credentials, which never change.
func (s *server) Clone() credentials.TransportCredentials { return s }

// OverrideServerName is not supported.
func (s *server) OverrideServerName(string) error { return errWrongSide }

// peekedConn is a connection whose first byte has been read ahead.
type peekedConn struct {
	net.Conn
	first    [1]byte
	consumed bool // Read has returned the first byte
}

func peek(raw net.Conn) (*peekedConn, error) {
	c := &peekedConn{Conn: raw}
	if _, err := io.ReadFull(raw, c.first[:]); err != nil {
		return nil, err // unwrapped, because gRPC does not log io.EOF, which every TCP health probe causes
	}
	return c, nil
}

// Read returns the first byte, and then what follows.
func (c *peekedConn) Read(p []byte) (int, error) {
	if c.consumed || len(p) == 0 {
		return c.Conn.Read(p)
	}
	c.consumed = true
	return copy(p, c.first[:]), nil
}
