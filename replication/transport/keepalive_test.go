package transport_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/replication/transport"
)

// TestIdleStreamsStayOpen checks that streams survive hours of idleness, so that the next frame arrives. A gRPC server
// closes connections whose clients ping too often.
func TestIdleStreamsStayOpen(t *testing.T) {
	often := grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: time.Second})
	for name, test := range map[string]struct {
		server []grpc.ServerOption
		dial   []grpc.DialOption
	}{
		"a server with gRPC's defaults":                     {},
		"a server with ServerOptions, which is asked often": {transport.Options{}.ServerOptions(), []grpc.DialOption{often}},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { idle(t, test.server, test.dial) }) })
	}
}

func idle(t *testing.T, serverOptions []grpc.ServerOption, dial []grpc.DialOption) {
	addresses := map[uint32]string{1: "one:1", 2: "two:1"}
	network := memnet.New()
	log, in := &logBuffer{}, &inbox{}
	dial = append(dial, network.DialOption(""))
	groups := map[uint32]*transport.Group{}
	for id, address := range addresses {
		node, err := transport.New(transport.Options{Cluster: cluster(1), Dial: dial, Logger: slog.New(slog.NewTextHandler(log, nil))})
		require.NoError(t, err)
		server := grpc.NewServer(serverOptions...)
		node.RegisterServer(server)
		listener, err := network.Listen(address)
		require.NoError(t, err)
		go func() { _ = server.Serve(listener) }() // until Stop
		defer server.Stop()
		defer func() { require.NoError(t, node.Close()) }()
		groups[id], err = node.Group(transport.Local{Group: 5, Replica: id}, addresses)
		require.NoError(t, err)
	}
	groups[2].Receive(in.receive)
	for len(in.all()) == 0 {
		groups[1].Send(2, []byte("hello"))
		time.Sleep(time.Second)
	}
	before := len(in.all())
	time.Sleep(3 * time.Hour)
	require.Zero(t, log.count("ended"), log.text.String())
	groups[1].Send(2, []byte("the next frame"))
	time.Sleep(time.Second)
	require.Len(t, in.all(), before+1)
}
