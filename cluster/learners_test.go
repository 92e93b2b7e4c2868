package cluster_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestTwoLearners: two new replicas that are set up on one machine get different numbers. If two got the same
// number on different machines, both are reported when one of them should become a member.
func TestTwoLearners(t *testing.T) { inVirtualTime(t, testTwoLearners) }

func testTwoLearners(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1})
	join := func(parent string) (*cluster.JoinResult, string) {
		address := freeAddress(t)
		joined, err := cluster.Join(within(t), cluster.JoinOptions{Dial: onNetwork, Groups: c.Groups(), Group: 1, Address: address, Parent: parent})
		require.NoError(t, err)
		return joined, address
	}
	here := tempdir.New(t)
	first, one := join(here)
	second, _ := join(here)
	require.Equal(t, []uint32{4, 5}, []uint32{first.Replica, second.Replica})
	twin, other := join(tempdir.New(t))
	require.Equal(t, first.Replica, twin.Replica)
	for _, joined := range []*cluster.JoinResult{first, twin} {
		config, err := cluster.ReadNodeConfig(joined.Node)
		require.NoError(t, err)
		node, err := cluster.StartNode(config, cluster.NodeOptions{Network: network})
		require.NoError(t, err, filepath.Dir(joined.Node))
		defer func() { require.NoError(t, node.Close()) }()
	}
	testutil.Within(t, func() bool {
		// If only one of them answers, it may become a member; the test only asks for a dry run.
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		for _, address := range []string{one, other} {
			_, err := operator.ChangeMembers(ctx, c.Groups()[1], operator.Change{Add: []string{address}}, operator.ChangeOptions{Dial: onNetwork, DryRun: true})
			if err != nil && contains(err, one, other, "were all created as replica 4") {
				return true
			}
		}
		return false
	}, testTimeout, 10*time.Millisecond)
}

func contains(err error, parts ...string) bool {
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			return false
		}
	}
	return true
}
