package main

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// aliasNetwork connects some addresses to others.
type aliasNetwork struct {
	server.Network
	targets map[string]string
}

func (n aliasNetwork) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	return n.Network.Dial(ctx, from, cmp.Or(n.targets[to], to))
}

func (n aliasNetwork) execute(t *testing.T, identity, line string) result {
	var out, errs bytes.Buffer
	arguments := append(strings.Fields(line), "--identity", identity)
	code := run(t.Context(), arguments, cli.Streams{Out: &out, Err: &errs, Network: n})
	return result{code, out.String(), errs.String()}
}

// joinWithToken runs a node at each address, and returns the administrator's identity.
func joinWithToken(t *testing.T, on server.Network, backend string, addresses ...string) (identity string) {
	_, key := enroll.NewToken()
	for i, address := range addresses {
		store, err := server.OpenStore(t.Context(), server.StoreOptions{
			Directory: tempdir.New(t), Listen: address, Join: addresses[:i], Token: &key,
			Layout: provision.StoreLayout{Backend: backend},
			Node:   server.WithMemoryBudget(server.NodeOptions{Network: on}, 4<<30),
		})
		require.NoError(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = store.Run(t.Context(), time.Second) })
		t.Cleanup(running.Wait)
		identity = cmp.Or(identity, store.AdminIdentity)
	}
	return identity
}

func TestFirstContactThroughAnAlias(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) { testAliases(t, backend) })
	}
}

func testAliases(t *testing.T, backend string) {
	const founder, empty = "192.0.2.1:7001", "192.0.2.2:7001"
	n := aliasNetwork{memnet.New(), map[string]string{"db-0:7001": founder, "db:7001": empty}}
	admin := joinWithToken(t, n.Network, backend, founder, empty)
	for _, aliases := range []string{"db-0:7001", "db:7001", "db:7001,db-0:7001"} {
		for _, command := range []string{"put k v", "nodes", "member list", "user list"} {
			got := n.execute(t, admin, command+" --coordinators "+aliases)
			require.Equal(t, cli.ExitOK, got.code, got.err)
		}
	}
	surveyed := grpc.WithUnaryInterceptor(func(
		ctx context.Context, method string, in, out any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, in, out, c, o...)
		assert.NoError(t, err, "the router would keep asking an alias for its cluster id")
		return err
	})
	manager, err := manage.Dial(t.Context(), manage.Options{
		Coordinators: []string{"db:7001", "db-0:7001"}, Identity: admin,
		RefusedTimeout: time.Second, DialOptions: append(server.DialThrough(n, ""), surveyed),
	})
	require.NoError(t, err)
	defer manager.Close()
	status, err := manager.Status(t.Context())
	require.NoError(t, err)
	require.Zero(t, status.Node(empty).Replicas)

	trust := tempdir.New(t)
	bundle, err := os.ReadFile(filepath.Join(admin, certs.AuthoritiesFile))
	require.NoError(t, err)
	require.NoError(t, certs.WriteTrusted(trust, bundle))
	got := n.execute(t, trust, "get k --coordinators db:7001")
	require.Equal(t, cli.ExitUnavailable, got.code)
	require.Regexp(t, "use "+empty+".*\n.*advertised address", got.err)

	const stop = "nodes stop " + empty + " --coordinators " + empty
	outdated := aliasNetwork{n.Network, map[string]string{empty: founder}}
	require.Contains(t, outdated.execute(t, admin, stop).err, "presents the certificate of node "+founder)
	got = n.execute(t, admin, stop)
	require.Regexp(t, "has stopped.\n.*may restart it", got.out, got.err)
}
