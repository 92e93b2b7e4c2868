package gateway

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/memnet"
)

func TestAGatewayIsReadyWhileItReachesANode(t *testing.T) {
	for backend, secure := range map[string]bool{cluster.BackendVR: true, cluster.BackendRaft: false} {
		options := cluster.Options{Backend: backend, TLS: secure, Coordinators: 3, Shards: 1, Replicas: 1}
		t.Run(backend, func(t *testing.T) { clustertest.Run(t, options, testReadiness) })
	}
}

func testReadiness(t *testing.T, c *cluster.Cluster) {
	network, options := c.Network().(*memnet.Network), c.ClerkOptions()
	options.DialOptions = append(options.DialOptions, network.DialOption("gateway"))
	f := serve(t, c, Options{Clerk: options})
	ready := func() response {
		began := time.Now()
		defer func() { require.Less(t, time.Since(began), time.Second) }()
		return f.try("GET", "/readyz", "")
	}
	for _, address := range options.Coordinators {
		require.Equal(t, "ok\n", ready().body)
		network.Partition("gateway", address)
	}
	cutOff := ready()
	require.Equal(t, 503, cutOff.status)
	require.Contains(t, cutOff.field("message"), options.Coordinators[0])
	f.do(200, "GET", "/healthz", "")
	network.Heal()
	require.Equal(t, 200, ready().status)

	aliased := c.ClerkOptions()
	aliased.Coordinators, aliased.Insecure = []string{"service:7001"}, true
	aliased.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return network.Dial(ctx, "", options.Coordinators[0])
	})}
	f = serve(t, c, Options{Clerk: aliased})
	require.Equal(t, "ok\n", ready().body)

	network.SetLookupTime(5 * time.Second)
	f = serve(t, c, Options{Clerk: options})
	require.Equal(t, 503, ready().status)
	time.Sleep(5 * time.Second)
	require.Equal(t, 200, ready().status, "the attempt to connect has continued")
}
