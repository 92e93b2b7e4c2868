package cluster_test

import (
	"testing"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// TestCoordinatorsCompareClocks: each coordinator finds out the clock readings of the others' machines.
// Otherwise it could not know that its own clock is wrong.
func TestCoordinatorsCompareClocks(t *testing.T) {
	inVirtualTime(t, testCoordinatorsCompareClocks)
}

func testCoordinatorsCompareClocks(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 3, Shards: 1, Replicas: 1})
	testutil.Within(t, func() bool {
		heard := 0
		for _, replica := range c.Survey(within(t)) {
			if replica.Group == cluster.CoordinatorGroup && replica.Counters["clocks"] == 2 {
				heard++
			}
		}
		return heard == 3
	}, testTimeout, 100*time.Millisecond)
}
