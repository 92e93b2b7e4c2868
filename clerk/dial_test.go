package clerk_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// TestDialAShard: if the address of a shard's node is given as the coordinator's, the error says so immediately.
func TestDialAShard(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1}, testDialAShard)
}

func testDialAShard(t *testing.T, c *cluster.Cluster) {
	for _, replica := range c.Survey(within(t)) {
		if replica.Group == cluster.CoordinatorGroup {
			continue
		}
		began := time.Now()
		_, err := clerk.Dial(within(t), clerk.Options{DialOptions: c.DialOptions(), Coordinators: []string{replica.Address}})
		require.ErrorIs(t, err, clerk.ErrNoCoordinator)
		require.ErrorContains(t, err, replica.Address+" is a node of shard 1, not a coordinator")
		require.Less(t, time.Since(began), 5*time.Second)
	}
}
