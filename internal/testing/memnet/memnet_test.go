package memnet_test

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"

	"github.com/viewline/viewline/internal/testing/memnet"
)

const address = "127.0.0.1:7001"

// connect returns both ends of a connection from the endpoint "client" to address.
func connect(t *testing.T, network *memnet.Network) (client, server net.Conn) {
	t.Helper()
	listener, err := network.Listen(address)
	require.NoError(t, err)
	defer listener.Close()
	client, err = network.Dial(t.Context(), "client", address)
	require.NoError(t, err)
	server, err = listener.Accept()
	require.NoError(t, err)
	return client, server
}

func TestImplementsNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		network := memnet.New()
		network.SetLatency(0)
		client, server := connect(t, network)
		return client, server, func() { client.Close(); server.Close() }, nil
	})
}

func TestDataAndCloseArriveAfterTheLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, began := memnet.New(), time.Now()
		network.SetLatency(time.Second)
		client, server := connect(t, network)
		require.Equal(t, 2*time.Second, time.Since(began))
		network.Delay("client", time.Second)
		client.Write([]byte("hello"))
		require.NoError(t, client.Close())
		data, err := io.ReadAll(server)
		require.NoError(t, err)
		require.Equal(t, "hello", string(data))
		require.Equal(t, 4*time.Second, time.Since(began))
		_, err = server.Write(data)
		require.ErrorIs(t, err, syscall.EPIPE)
	})
}

func TestFaultsHoldDataUntilTheyEnd(t *testing.T) {
	for name, fault := range map[string]struct{ begin, end func(*memnet.Network) }{
		"partition": {func(n *memnet.Network) { n.Partition(address, "client") }, (*memnet.Network).Heal},
		"pause":     {func(n *memnet.Network) { n.Pause(address) }, func(n *memnet.Network) { n.Resume(address) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New()
				client, server := connect(t, network)
				for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
					fault.begin(network)
					began := time.Now()
					time.AfterFunc(time.Hour, func() { fault.end(network) })
					ends[0].Write([]byte("x"))
					_, err := ends[1].Read(make([]byte, 1))
					require.NoError(t, err)
					require.Equal(t, time.Hour, time.Since(began))
				}
			})
		})
	}
}

func TestErrorsMatchThoseOfSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		client, _ := connect(t, network)
		_, err := network.Dial(t.Context(), "client", address)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)

		listener, err := network.Listen("127.0.0.1:0")
		require.NoError(t, err)
		_, err = network.Listen(listener.Addr().String())
		require.ErrorIs(t, err, syscall.EADDRINUSE)

		network.Partition("client", listener.Addr().String())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = network.Dial(ctx, "client", listener.Addr().String())
		require.ErrorIs(t, err, context.DeadlineExceeded)

		client.SetWriteDeadline(time.Now().Add(time.Minute))
		_, err = client.Write(make([]byte, 5<<20))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the window is full")

		network.Reset(address)
		_, err = client.Read(make([]byte, 1))
		require.ErrorIs(t, err, syscall.ECONNRESET)
	})
}
