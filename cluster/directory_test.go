package cluster_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/pathtest"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestClusterRestartsNodesInItsOwnDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		testutil.RunVirtual(t, string(change), func(t *testing.T) {
			path := pathtest.New(t)
			c, err := cluster.Start(t.Context(), cluster.Options{
				Directory: path.Name, Network: memnet.New(), Coordinators: 1, Shards: 1, Replicas: 1,
			})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			bubble.Settle()
			path.Divert(change)
			require.NoError(t, c.Kill(1, 1))
			require.NoError(t, c.Restart(1, 1))
			require.NoError(t, c.AwaitHealthy(t.Context()))
		})
	}
}
