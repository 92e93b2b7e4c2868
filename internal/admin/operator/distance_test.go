package operator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDistantShards(t *testing.T) {
	replica := func(group uint32, address string, serving bool, micros uint64) Replica {
		measured := map[string]uint64{"coordinator_round_trip_microseconds": micros}
		return Replica{Group: group, Address: address, Serving: serving, NodeCounters: measured}
	}
	replicas := []Replica{
		replica(0, "eu:1", true, 0),
		replica(1, "us:1", true, 80_000),
		replica(1, "asia:1", false, 160_000), // a backup
		replica(2, "eu2:1", true, 900),       // in the same region
		replica(3, "eu:2", true, 20_000),     // on the same machine, which is busy
	}
	require.Equal(t, []DistantShard{{1, "us:1", "eu:1", 0.08}}, DistantShards(replicas))
	require.Contains(t, Warnings(replicas, Assessment{}, time.Time{}),
		"Commits wait for timestamps from a distant coordinator at eu:1: shard 1 (80 ms). "+
			"Move these primaries and the coordinator's to the clients' region: viewline transfer GROUP REPLICA.")
	require.Empty(t, DistantCoordinatorWarning(replicas[1:]), "the coordinator has no primary")
}
