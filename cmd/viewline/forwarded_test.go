package main

import (
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// forwardedPort leads to a node, and nothing listens at closedPort.
const forwardedPort, closedPort = "127.0.0.1:17001", "127.0.0.1:9"

func startPlaintextStore(t *testing.T, on server.Network, address string) {
	store, err := server.OpenStore(t.Context(), server.StoreOptions{
		Directory: tempdir.New(t), Listen: address,
		Node: server.WithMemoryBudget(server.NodeOptions{Network: on}, 4<<30),
	})
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = store.Run(t.Context(), time.Second) })
	t.Cleanup(running.Wait)
}

func (n aliasNetwork) requireCommandsWork(t *testing.T, identity, address string, more ...string) {
	commands := []string{"put k v", "get k", "scan", "status", "member list", "shard list", "hot", "txns", "upgrade"}
	for _, command := range append(commands, more...) {
		got := n.execute(t, identity, command+" --coordinators "+address)
		require.Equal(t, cli.ExitOK, got.code, "%s: %s%s", command, got.out, got.err)
		require.NotRegexp(t, "refused|no answer|not respond", got.out+got.err, command)
	}
}

// On the client's machine, the advertised address belongs to another store.
func TestASingleNodeThroughAForwardedPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const advertised, other = "127.0.0.1:7001", "127.0.0.1:7002"
		network := memnet.New()
		startPlaintextStore(t, network, advertised)
		startPlaintextStore(t, network, other)
		n := aliasNetwork{network, map[string]string{forwardedPort: advertised, advertised: other}}
		n.requireCommandsWork(t, "", forwardedPort, "backup "+tempdir.New(t), "export -")

		options := clerk.Options{Coordinators: []string{forwardedPort}, DialOptions: server.DialThrough(n, "laptop")}
		k, err := clerk.Dial(t.Context(), options)
		require.NoError(t, err)
		defer k.Close()
		network.Partition("laptop", advertised)
		time.AfterFunc(10*time.Second, network.Heal)
		value, err := k.Get(t.Context(), "k")
		require.NoError(t, err, "the clerk waits for the port")
		require.Equal(t, "v", string(value))
	})
}

func TestAForwardedPortWithTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const advertised, named = "192.0.2.1:7001", "bastion:7001"
		network := memnet.New()
		admin := joinWithToken(t, network, cluster.BackendRaft, advertised)
		targets := map[string]string{forwardedPort: advertised, named: advertised, advertised: closedPort}
		n := aliasNetwork{network, targets}
		network.Partition("", closedPort) // the advertised address drops packets
		n.requireCommandsWork(t, admin, forwardedPort, "user list", "nodes")
		n.requireCommandsWork(t, admin, named)

		trust := tempdir.New(t)
		bundle, err := os.ReadFile(filepath.Join(admin, certs.AuthoritiesFile))
		require.NoError(t, err)
		require.NoError(t, certs.WriteTrusted(trust, bundle))
		require.Contains(t, n.execute(t, trust, "get k --coordinators "+named).err, certs.ErrPeerAlias.Error())
	})
}

// The name may be a load balancer, whose next connection leads to a node without replicas.
func TestAReachableAdvertisedAddressIsPreferredToAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const advertised, named = "127.0.0.1:7001", "db:7001"
		n := aliasNetwork{memnet.New(), map[string]string{named: advertised}}
		startPlaintextStore(t, n.Network, advertised)
		options := clerk.Options{Coordinators: []string{named}, Insecure: true, DialOptions: server.DialThrough(n, "")}
		k, err := clerk.Dial(t.Context(), options)
		require.NoError(t, err)
		defer k.Close()
		synctest.Wait()
		n.targets[named] = closedPort
		time.AfterFunc(time.Minute, func() { k.Close() })
		require.NoError(t, k.Put(t.Context(), "k", nil))
	})
}

func TestAClusterThroughAForwardedPortNamesTheAdvertisedAddress(t *testing.T) {
	options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		n := aliasNetwork{c.Network(), map[string]string{forwardedPort: c.Endpoints()[0]}}
		for _, group := range c.Groups() {
			n.targets[group.Members[0].Address] = closedPort
		}
		for _, command := range []string{"get k", "put k v", "scan", "status", "shard list", "nodes", "user list"} {
			got := n.execute(t, "", command+" --timeout 3s --coordinators "+forwardedPort)
			assert.Equal(t, cli.ExitUnavailable, got.code, command)
			assert.Regexp(t, `advertised address \(?`+c.Endpoints()[0], got.out+got.err, command)
			assert.NotContains(t, got.out, "start replica")
		}
	})
}

func TestAnHTTPPortIsNoCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := aliasNetwork{Network: memnet.New()}
		listener, err := n.Listen("127.0.0.1:8080")
		require.NoError(t, err)
		web := http.Server{Handler: http.NotFoundHandler()}
		go web.Serve(listener)
		defer web.Close()
		began := time.Now()
		for _, command := range []string{"get k", "status"} {
			got := n.execute(t, "", command+" --coordinators 127.0.0.1:8080")
			require.Equal(t, cli.ExitUnavailable, got.code)
			require.Contains(t, got.err, "127.0.0.1:8080 is an HTTP port")
		}
		require.Less(t, time.Since(began), time.Second)
	})
}
