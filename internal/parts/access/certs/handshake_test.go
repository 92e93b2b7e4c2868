package certs

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func idOf(t *testing.T, cluster string) [16]byte {
	t.Helper()
	id, err := hex.DecodeString(cluster)
	require.NoError(t, err)
	return [16]byte(id)
}

func open(t *testing.T, directory string) *Source {
	t.Helper()
	source, err := Open(directory, nil)
	require.NoError(t, err)
	return source
}

// recordingServer is a server that records the identity of its last client.
type recordingServer struct {
	address string
	mu      sync.Mutex
	who     access.Identity
}

func serve(t *testing.T, listener net.Listener, options ...grpc.ServerOption) *recordingServer {
	t.Helper()
	h := &recordingServer{address: listener.Addr().String()}
	server := grpc.NewServer(append(options, grpc.UnaryInterceptor(
		func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.who = access.Of(ctx); h.who.Kind == access.Stranger {
				return nil, status.Error(codes.Unauthenticated, h.who.Refusal)
			}
			return handle(ctx, request)
		}))...)
	healthpb.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(listener) }() // until Stop
	t.Cleanup(server.Stop)
	return h
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return listener
}

// call makes one call, and returns its error.
func call(t *testing.T, address string, with credentials.TransportCredentials, options ...grpc.CallOption) error {
	t.Helper()
	connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(with), grpc.WithNoProxy())
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	_, err = healthpb.NewHealthClient(connection).Check(ctx, &healthpb.HealthCheckRequest{}, options...)
	return err
}

func TestServerAuthenticatesClients(t *testing.T) {
	a, b := newAuthority(t, ours), newAuthority(t, theirs)
	listener := listen(t)
	node := open(t, issue(t, a, Names{Addresses: []string{listener.Addr().String()}}))
	server := serve(t, listener, grpc.Creds(node.Server(ServerOptions{Cluster: idOf(t, ours)})))
	// The invalid clients trust this server, so that the rejection comes from the server.
	trusting := func(directory string) *Source {
		require.NoError(t, os.WriteFile(filepath.Join(directory, AuthoritiesFile), append(bytes.Clone(a.bundle), b.bundle...), 0o600))
		return open(t, directory)
	}
	alone := t.TempDir()
	expired := open(t, issue(t, a, Names{User: "ann"}))
	old, err := a.sign(&x509.Certificate{
		SerialNumber: a.certificate.SerialNumber, URIs: Names{Cluster: ours, User: "ann"}.uris(), NotBefore: date(2000), NotAfter: date(2001),
	}, expired.current.certificate.Leaf.PublicKey)
	require.NoError(t, err)
	expired.current.certificate.Certificate[0] = old.Raw
	for _, test := range []struct {
		what string
		with credentials.TransportCredentials
		want access.Identity
	}{
		{"a user", open(t, issue(t, a, Names{User: "ann"})).Client(ClientOptions{}), access.Identity{Kind: access.User, Name: "ann"}},
		{"a node", open(t, issue(t, a, Names{Addresses: []string{"x:1"}})).Client(ClientOptions{Exact: true}), access.Identity{Kind: access.Node, Addresses: []string{"x:1"}}},
		{"nobody", trusting(alone).Client(ClientOptions{}), access.Identity{Refusal: "the client presented no certificate"}},
		{"plaintext", insecure.NewCredentials(), access.Identity{Refusal: "this node requires TLS"}},
		{"an expired one", expired.Client(ClientOptions{}), access.Identity{Refusal: "the certificate has expired (valid until 2001"}},
		{
			"another cluster's", trusting(issue(t, b, Names{User: "ann"})).Client(ClientOptions{Cluster: idOf(t, ours)}),
			access.Identity{Refusal: "the certificate of user ann, cluster " + theirs + ", was not signed by a CA in ca.crt"},
		},
	} {
		t.Run(test.what, func(t *testing.T) {
			err := call(t, server.address, test.with)
			if test.want.Refusal == "" {
				require.NoError(t, err)
				require.Equal(t, test.want, server.who)
				return
			}
			require.Equal(t, codes.Unauthenticated, status.Code(err), "%v", err)
			require.ErrorContains(t, err, test.want.Refusal)
		})
	}
}

func TestCASharedByClusters(t *testing.T) {
	a := newAuthority(t, ours)
	directory := t.TempDir()
	require.NoError(t, a.Issue(directory, Names{Cluster: theirs, User: "ann"}, false))
	who, _ := open(t, issue(t, a, Names{Addresses: []string{"x:1"}})).Identity().authenticate([]*x509.Certificate{open(t, directory).current.certificate.Leaf}, idOf(t, ours))
	require.Equal(t, access.Stranger, who.Kind)
	require.Contains(t, who.Refusal, "is for cluster "+theirs)
}

func TestClientTrustsOnlyTheRightNode(t *testing.T) {
	a := newAuthority(t, ours)
	for what, test := range map[string]struct {
		names   Names // of the server; its port is added
		options ClientOptions
		want    string
	}{
		"its host":         {Names{Addresses: []string{"127.0.0.1:1"}}, ClientOptions{}, ""},
		"its address":      {Names{Addresses: []string{"127.0.0.1:1"}}, ClientOptions{Exact: true}, "presents the certificate of node 127.0.0.1:1"},
		"over loopback":    {Names{Addresses: []string{"10.0.0.1:1"}}, ClientOptions{}, ""},
		"a user":           {Names{User: "ann"}, ClientOptions{}, "has the wrong extended key usage"},
		"of which cluster": {Names{Addresses: []string{"127.0.0.1:1"}}, ClientOptions{Cluster: idOf(t, theirs)}, "belongs to cluster " + ours},
	} {
		t.Run(what, func(t *testing.T) {
			server := serve(t, listen(t), grpc.Creds(open(t, issue(t, a, test.names)).Server(ServerOptions{Cluster: idOf(t, ours)})))
			err := call(t, server.address, open(t, issue(t, a, Names{User: "ann"})).Client(test.options))
			if test.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, ErrPeer.Error())
			require.ErrorContains(t, err, test.want)
		})
	}
}

func TestPreferAcceptsTLSAndPlaintext(t *testing.T) {
	a := newAuthority(t, ours)
	client := open(t, issue(t, a, Names{Addresses: []string{"x:1"}}))
	plain := serve(t, listen(t))
	require.ErrorContains(t, call(t, plain.address, client.Client(ClientOptions{})), "does not use TLS")
	with := client.Client(ClientOptions{Prefer: true})
	require.NoError(t, call(t, plain.address, with, grpc.WaitForReady(true)), "the second attempt is in plaintext")
	require.Equal(t, access.Unchecked, plain.who.Kind)

	both := serve(t, listen(t), grpc.Creds(open(t, issue(t, a, Names{Addresses: []string{"127.0.0.1:1"}})).Server(ServerOptions{Cluster: idOf(t, ours), Prefer: true})))
	require.NoError(t, call(t, both.address, insecure.NewCredentials()))
	require.Equal(t, access.Unchecked, both.who.Kind)
	require.NoError(t, call(t, both.address, with))
	require.Equal(t, access.Node, both.who.Kind)
}

func TestHandshakeEndsWithItsContext(t *testing.T) {
	mute, other := net.Pipe()
	defer other.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, _ = other.Read(make([]byte, 1)) // the handshake has begun
		cancel()
	}()
	_, _, err := open(t, issue(t, newAuthority(t, ours), Names{User: "ann"})).Client(ClientOptions{}).ClientHandshake(ctx, "x:1", mute)
	require.ErrorIs(t, err, context.Canceled)
}

func TestReloadWaitsForConsistentFiles(t *testing.T) {
	a := newAuthority(t, ours)
	directory, next := issue(t, a, Names{User: "ann"}), issue(t, a, Names{User: "ann"})
	var log bytes.Buffer
	source, err := Open(directory, slog.New(slog.NewTextHandler(&log, nil)))
	require.NoError(t, err)
	look := func() *Identity {
		source.checkedAt = time.Time{}
		return source.Identity()
	}
	first := source.Identity()
	put := func(name string, data []byte) {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), data, 0o600))
	}
	put(KeyFile, content(t, next, KeyFile))
	require.Same(t, first, source.Identity(), "it was looked at just now")
	require.Same(t, first, look())
	require.Same(t, first, look())
	require.Equal(t, 1, strings.Count(log.String(), "are invalid"), log.String())
	put(CertificateFile, content(t, next, CertificateFile))
	require.NotSame(t, first, look())
	require.Same(t, look(), look())
	put(CertificateFile, content(t, issue(t, a, Names{User: "bob"}), CertificateFile))
	require.Equal(t, "ann", look().User)
}

// All other nodes would reject a node that presented it.
func TestReloadRejectsAnotherNodesCertificate(t *testing.T) {
	a := newAuthority(t, ours)
	directory, other := issue(t, a, Names{Addresses: []string{"a:1"}}), issue(t, a, Names{Addresses: []string{"b:1"}})
	source := open(t, directory)
	require.NoError(t, source.CheckNode(idOf(t, ours), "a:1"))
	take := func(from string) []string {
		for _, name := range []string{CertificateFile, KeyFile} {
			require.NoError(t, os.WriteFile(filepath.Join(directory, name), content(t, from, name), 0o600))
		}
		source.checkedAt = time.Time{}
		return source.Identity().Addresses
	}
	require.Equal(t, []string{"a:1"}, take(other))
	moves := []string{"c:1", "a:1"}
	require.Equal(t, moves, take(issue(t, a, Names{Addresses: moves})), "before the node changes its address")
}

// Otherwise a client could keep the user's rights indefinitely by keeping the connection open.
func TestUserConnectionExpiresWithCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAuthority(t, ours)
		for _, test := range []struct {
			names Names
			want  error
		}{{Names{User: "ann"}, errReconnect}, {Names{Addresses: []string{"b:1"}}, nil}} {
			near, far := net.Pipe()
			node := open(t, issue(t, a, Names{Addresses: []string{"a:1"}}))
			client := open(t, issue(t, a, test.names))
			go func() {
				connection, _, err := client.Client(ClientOptions{}).ClientHandshake(t.Context(), "a:1", near)
				if err == nil {
					_, err = connection.Write([]byte("1"))
				}
				time.Sleep(time.Until(client.Identity().Expires.Add(time.Second)))
				if err == nil {
					_, _ = connection.Write([]byte("2"))
				}
			}()
			connection, _, err := node.Server(ServerOptions{Cluster: idOf(t, ours)}).ServerHandshake(far)
			require.NoError(t, err)
			got := make([]byte, 1)
			_, err = connection.Read(got)
			require.NoError(t, err)
			_, err = connection.Read(got)
			require.ErrorIs(t, err, test.want)
			require.NoError(t, near.Close())
		}
	})
}
