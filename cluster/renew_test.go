package cluster_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// The group's very first membership change is the return of a member that has lost its disk. Until then, its new
// incarnation knows only which members of the first epoch to ask, and is not trusted about the membership.
func TestFirstChangeReplacesLostDisk(t *testing.T) { inVirtualTime(t, testFirstChangeReplacesLostDisk) }

func testFirstChangeReplacesLostDisk(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1})
	connected := clustertest.Clerk(t, c)
	put(t, connected, "a", "1")
	const lost = 1 // the one that would win a tie between epochs
	require.NoError(t, c.Kill(1, lost))
	require.NoError(t, c.RenewNode(within(t), 1, lost))
	require.NoError(t, c.ChangeMembers(within(t), 1, []uint32{lost}, []uint32{lost}))
	require.NoError(t, c.AwaitHealthy(within(t)))
	put(t, connected, "b", "2")
	for n, oid := range []string{"a", "b"} {
		requireValue(t, connected, oid, fmt.Sprint(n+1))
	}
	requireSameStates(t, c, 3)
}
