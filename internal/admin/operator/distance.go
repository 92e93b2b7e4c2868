package operator

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/health/counters"
)

// distantRoundTripMin is more than a round trip within a region takes.
const distantRoundTripMin = 5 * time.Millisecond

// DistantShard is a shard whose commits wait for timestamps from a coordinator's primary in another region.
type DistantShard struct {
	Shard uint32 `json:"shard"`
	// Address is that of the shard's primary, and Coordinator that of the coordinator's.
	Address          string  `json:"address"`
	Coordinator      string  `json:"coordinator"`
	RoundTripSeconds float64 `json:"round_trip_seconds"`
}

// DistantShards returns the shards whose primaries are far from the coordinator's.
func DistantShards(replicas []Replica) (distant []DistantShard) {
	at := slices.IndexFunc(replicas, func(r Replica) bool { return r.Group == coordinatorGroup && r.Serving })
	if at < 0 {
		return nil
	}
	coordinator := replicas[at].Address
	near, _, _ := net.SplitHostPort(coordinator)
	for i := range replicas {
		r := &replicas[i]
		host, _, _ := net.SplitHostPort(r.Address)
		trip := counters.OfNode(r.NodeCounters).CoordinatorRoundTrip
		if r.Serving && host != near && trip >= distantRoundTripMin {
			distant = append(distant, DistantShard{r.Group, r.Address, coordinator, trip.Seconds()})
		}
	}
	return distant
}

// DistantCoordinatorWarning describes the DistantShards, or returns "".
func DistantCoordinatorWarning(replicas []Replica) string {
	distant := DistantShards(replicas)
	if len(distant) == 0 {
		return ""
	}
	var shards []string
	for _, d := range distant[:min(len(distant), namedMax)] {
		shards = append(shards, fmt.Sprintf("shard %d (%.0f ms)", d.Shard, 1000*d.RoundTripSeconds))
	}
	if more := len(distant) - len(shards); more > 0 {
		shards = append(shards, fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("Commits wait for timestamps from a distant coordinator at %s: %s. "+
		"Move these primaries and the coordinator's to the clients' region: viewline transfer GROUP REPLICA.",
		distant[0].Coordinator, strings.Join(shards, ", "))
}
