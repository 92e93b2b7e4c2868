package main

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// refusingTransport is a network without a server.
type refusingTransport struct{}

func (refusingTransport) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
}

func TestRefusedConnectionsFailFast(t *testing.T) {
	for _, command := range []string{"get a", "put a 1", "delete a"} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := settings{web: []string{"a:1", "b:1", "c:1"}, command: strings.Fields(command)}
			err := runClient(t.Context(), s, refusingTransport{}, &bytes.Buffer{})
			require.ErrorContains(t, err, "no server is running", command)
			require.ErrorIs(t, err, syscall.ECONNREFUSED, command)
			require.Less(t, time.Since(began), refusedTimeout+2*time.Second, command)
		})
	}
}

// TestHelpSucceeds: asking for help is no error. The example also runs while the cluster of
// examples/cluster.toml is running.
func TestHelpSucceeds(t *testing.T) {
	var out bytes.Buffer
	require.NoError(t, run(context.Background(), []string{"--help"}, &out))
	require.Contains(t, out.String(), "-peers")
	s, err := parse(nil, &out)
	require.NoError(t, err)
	taken, err := os.ReadFile("../cluster.toml")
	require.NoError(t, err)
	for _, address := range append(s.peers, s.web...) {
		require.NotContains(t, string(taken), address)
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
