package clustertest_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func TestStart(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	connected := clustertest.Clerk(t, c)
	require.NoError(t, connected.Put(t.Context(), "greeting", []byte("hello")))
	value, err := connected.Get(t.Context(), "greeting")
	require.NoError(t, err)
	require.Equal(t, "hello", string(value))
}

func TestRunUsesVirtualTimeAndNoPorts(t *testing.T) {
	for _, options := range []cluster.Options{{Backend: cluster.BackendVR, TLS: true, Admin: true}, {Backend: cluster.BackendRaft}} {
		t.Run(options.Backend, func(t *testing.T) {
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				require.Equal(t, 2000, time.Now().UTC().Year())
				_, err := c.Network().Listen(c.Endpoints()[0])
				require.ErrorIs(t, err, syscall.EADDRINUSE)

				connected := clustertest.Clerk(t, c)
				require.NoError(t, connected.Put(t.Context(), "greeting", []byte("hello")))
				shard := connected.ShardOf("greeting")
				primary, err := c.Primary(t.Context(), shard)
				require.NoError(t, err)
				require.NoError(t, c.Kill(shard, primary))
				added, err := c.AddNode(t.Context(), shard)
				require.NoError(t, err)
				require.NoError(t, c.ChangeMembers(t.Context(), shard, []uint32{added}, []uint32{primary}))
				value, err := connected.Get(t.Context(), "greeting")
				require.NoError(t, err)
				require.Equal(t, "hello", string(value))
			})
		})
	}
}
