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
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/viewline/viewline/internal/access"
)

// protocol is what gRPC speaks over TLS.
const protocol = "h2"

// tlsHandshake is the first byte that a TLS client sends. One that speaks HTTP/2 in plaintext begins with the letter P.
const tlsHandshake = 22

// errWrongSide means that credentials were used at the wrong end of a connection.
var errWrongSide = errors.New("certs: these credentials are for the other end of a connection")

// Caller is what credentials say about the other end of a connection.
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

// Identity returns who it is; see access.Of.
func (c Caller) Identity() access.Identity { return c.identity }

// Reject ends the connection soon; see access.Reject.
func (c Caller) Reject() {
	if c.connection != nil {
		c.connection.reject()
	}
}

// ServerOptions say whom a server takes.
type ServerOptions struct {
	Cluster [16]byte
	// Prefer: plaintext is taken too, and its callers may do everything. It is for a cluster that is being switched over.
	Prefer bool
}

// server is the credentials of a server.
type server struct {
	source  *Source
	options ServerOptions
}

// Server returns the credentials of a gRPC server. It completes the handshake with every caller, so that a call that is refused
// gets an answer; access.Of says who it is.
func (s *Source) Server(options ServerOptions) credentials.TransportCredentials {
	return &server{source: s, options: options}
}

// Unusable returns credentials with which every handshake of a server fails.
func Unusable(why error) credentials.TransportCredentials { return &unusable{why: why} }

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

// tlsRequiredMessage is what a caller without TLS is told.
const tlsRequiredMessage = "this node requires TLS: give the client an identity directory (viewline --identity, clerk.Options.Identity)"

// ServerHandshake finds out who is calling. gRPC has set a deadline on the connection.
func (s *server) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	begun, err := peek(raw)
	if err != nil {
		return nil, nil, err
	}
	if begun.first[0] != tlsHandshake {
		who := access.Identity{Kind: access.Unchecked}
		if !s.options.Prefer {
			who = access.Identity{Kind: access.Stranger, Refusal: tlsRequiredMessage}
		}
		return begun, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.NoSecurity}, who, nil}, nil
	}
	identity := s.source.Identity()
	connection := tls.Server(begun, identity.serverConfig(protocol))
	if err := connection.Handshake(); err != nil {
		return nil, nil, errors.Join(err, connection.Close())
	}
	state := connection.ConnectionState()
	if state.NegotiatedProtocol != protocol {
		return nil, nil, errors.Join(errors.New("certs: the client does not support HTTP/2"), connection.Close())
	}
	who, validity := identity.authenticate(state.PeerCertificates, s.options.Cluster)
	ending := &expiringConn{Conn: connection}
	switch {
	case who.Kind == access.User:
		ending.expiry.Store(&validity.Expires)
	case who.Kind == access.Stranger && len(state.PeerCertificates) > 0:
		ending.reject()
	}
	return ending, Caller{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, who, ending}, nil
}

// rejectionGrace is how long a connection with a rejected certificate stays open, so that its calls can be told the reason.
const rejectionGrace = 3 * time.Second

// errReconnect ends a connection whose certificate has expired or was rejected.
var errReconnect = errors.New("certs: the client's certificate must be verified again")

// expiringConn is a connection that may have an end, after which the client reconnects with its current certificate. Certificates are
// verified once per connection, so a user's connection ends when its certificate expires, and a rejected one ends soon: the files
// on either side may have been corrected. An accepted node's connection has no end, so that replication survives a missed renewal.
type expiringConn struct {
	net.Conn
	expiry atomic.Pointer[time.Time] // nil: never
}

func (c *expiringConn) reject() {
	ends := time.Now().Add(rejectionGrace)
	c.expiry.CompareAndSwap(nil, &ends)
}

// Read fails after the connection's end. Even an idle client answers a ping every few seconds.
func (c *expiringConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if ends := c.expiry.Load(); ends != nil && time.Now().After(*ends) {
		return 0, errReconnect
	}
	return n, err
}

// serverConfig lets everybody in who speaks TLS 1.3. A session is never resumed, so every connection shows its certificate.
func (i *Identity) serverConfig(protocols ...string) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{*i.certificate}, MinVersion: tls.VersionTLS13, NextProtos: protocols,
		ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

// HTTP returns the configuration of an HTTPS server that takes every caller; Judge says who it is.
func (s *Source) HTTP() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.Identity().serverConfig("http/1.1"), nil
	}}
}

// Authenticate says who is at the other end of an HTTPS connection to a node of a cluster.
func (s *Source) Authenticate(state *tls.ConnectionState, cluster [16]byte) access.Identity {
	who, _ := s.Identity().authenticate(state.PeerCertificates, cluster)
	return who
}

// authenticate says whom a client's certificates make it. TLS has checked that it has the key of the first.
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

// ClientHandshake is for clients.
func (s *server) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errWrongSide
}

// Info describes the credentials to gRPC.
func (s *server) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns the credentials, which never change.
func (s *server) Clone() credentials.TransportCredentials { return s }

// OverrideServerName is for clients.
func (s *server) OverrideServerName(string) error { return errWrongSide }

// peekedConn is a connection whose first byte has been read.
type peekedConn struct {
	net.Conn
	first    [1]byte
	consumed bool // the first byte was passed on
}

func peek(raw net.Conn) (*peekedConn, error) {
	c := &peekedConn{Conn: raw}
	if _, err := io.ReadFull(raw, c.first[:]); err != nil {
		return nil, err // io.EOF itself, which gRPC does not log: something has looked whether the port is open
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
