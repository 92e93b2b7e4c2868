package transport_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/replication/transport"
)

// trustCAOf adds the CAs of one identity directory to those of another.
func trustCAOf(t *testing.T, directory, other string) {
	t.Helper()
	own, err := os.ReadFile(filepath.Join(directory, certs.AuthoritiesFile))
	require.NoError(t, err)
	more, err := os.ReadFile(filepath.Join(other, certs.AuthoritiesFile))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(directory, certs.AuthoritiesFile), slices.Concat(own, more), 0o600))
}

// A peer whose certificate was rejected is accepted once the files on either side are corrected, without a restart.
func TestARejectedPeerIsVerifiedAgain(t *testing.T) {
	for _, test := range []struct {
		name       string
		otherCA    bool
		certifies  string // the address in the sender's first certificate
		atReceiver bool   // where the files are corrected
	}{
		{"the receiver learns the CA", true, "a:1", true},
		{"the sender returns to the known CA", true, "a:1", false},
		{"the sender gets a certificate for its address", false, "c:1", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				known := newIdentities(t)
				signer := known
				if test.otherCA {
					signer = newIdentities(t)
				}
				from, to := signer.issue(t, certs.Names{Addresses: []string{test.certifies}}), known.issue(t, certs.Names{Addresses: []string{"b:1"}})
				trustCAOf(t, from, to)
				listener := bufconn.Listen(1 << 16)
				dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
				open := func(identity string) *testNode {
					options := transport.Options{Cluster: cluster(1), Identity: identity, Dial: []grpc.DialOption{dial}}
					opened, err := transport.New(options)
					require.NoError(t, err)
					s := &testNode{Transport: opened, server: grpc.NewServer(options.ServerOptions()...), log: &logBuffer{}}
					s.RegisterServer(s.server)
					t.Cleanup(func() { s.stop(t) })
					return s
				}
				sender, receiver := open(from), open(to)
				go func() { _ = receiver.server.Serve(listener) }()
				peers := map[uint32]string{1: "a:1", 2: "b:1"}
				one := sender.join(t, 5, 1, peers)
				var in inbox
				receiver.join(t, 5, 2, peers).Receive(in.receive)
				arrives := func() bool {
					for range 100 {
						one.Send(2, []byte("frame"))
						time.Sleep(100 * time.Millisecond)
					}
					return in.has("frame")
				}
				require.False(t, arrives())

				if test.atReceiver {
					trustCAOf(t, to, from)
				} else {
					require.NoError(t, known.Issue(from, certs.Names{Cluster: known.Cluster, Addresses: []string{"a:1"}}, true))
				}
				require.True(t, arrives())
			})
		})
	}
}
